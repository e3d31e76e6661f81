/** `pico close`: closes a stream to appends. */
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { isTopicError } from "../connection/topic-detection.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";

export const CLOSE_COMMAND: CommandDetails = {
  description: [
    "The records remain readable, and readers that follow the stream stop at its end. Closing a closed stream succeeds. Prints the " +
      'position after the last record on stderr, for example "closed next=3". A topic is closed as a whole, and prints only "closed".',
  ],
  operands: [STREAM_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico close /logs/app", description: "reject all further appends" }],
  async run({ operands: [name = ""], values, self }) {
    const settings = await readClientSettings(values, self);
    try {
      self.errors.write(`closed next=${await openStream(settings, name, null).close()}\n`);
    } catch (error) {
      // The request has closed the topic, but its response has no position.
      if (!isTopicError(error)) throw error;
      self.errors.write("closed\n");
    }
    return 0;
  },
};
