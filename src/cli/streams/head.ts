/** `pico head`: where a stream starts and ends. */
import { isStreamError } from "../../client/core/stream-error.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { toOutputLines } from "../framework/terminal-text.ts";

export const HEAD_COMMAND: CommandDefinition = {
  name: "head",
  summary: "print where a stream starts and ends",
  description: [
    'Prints one line, for example "start=0 next=3 closed=false type=text/plain". start is the first readable position, and next is ' +
      'the position that the next record will get. If the stream does not exist, prints "not found" and exits with 1.',
  ],
  operands: [STREAM_OPERAND],
  flags: [],
  isClient: true,
  examples: [{ line: "pico head /logs/app", description: "show the stream's positions and content type" }],
  async run({ operands: [name = ""], values, self }) {
    try {
      const { start, next, isClosed, contentType } = await openStream(readClientSettings(values), name, null).head();
      const type = contentType === "" ? "-" : contentType;
      const line = utf8Encoder.encode(`start=${start} next=${next} closed=${isClosed} type=${type}\n`);
      await self.output.write(toOutputLines(line, self.isOutputTerminal));
      return 0;
    } catch (error) {
      if (!isStreamError(error, "not_found")) throw error;
      self.errors.write("not found\n");
      return 1;
    }
  },
};
