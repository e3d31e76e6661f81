/** `pico close`: closes a stream to appends. */
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";

export const CLOSE_COMMAND: CommandDefinition = {
  name: "close",
  summary: "permanently close a stream to appends",
  description: [
    "The records remain readable, and readers that follow the stream stop at its end. Closing a closed stream succeeds. Prints the " +
      'position after the last record on stderr, for example "closed next=3".',
  ],
  operands: [STREAM_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico close /logs/app", description: "reject all further appends" }],
  async run({ operands: [name = ""], values, self }) {
    self.errors.write(`closed next=${await openStream(readClientSettings(values), name, null).close()}\n`);
    return 0;
  },
};
