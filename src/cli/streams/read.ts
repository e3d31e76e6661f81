/** `pico read`: prints the records of a stream up to its tail. */
import { RETRY_FLAG, readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { toOutputLines } from "../framework/terminal-text.ts";

export const READ_COMMAND: CommandDefinition = {
  name: "read",
  summary: "print the records of a stream",
  description: [
    "Prints one line per record: its position, a tab, and its text, or <N bytes> if it is not UTF-8. Stops at the end of the stream. " +
      "Over Durable Streams, each line holds one server response, and its position is the offset after that data.",
    "If the server restarts, the command resumes after the last record it printed.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--from", "POSITION", "where to start: a sequence number, or an offset over Durable Streams", "the oldest record"),
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "pico read /logs/app", description: "print all records" },
    { line: "pico read /logs/app --from 100 | head -5", description: "print five records starting at sequence number 100" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const settings = readClientSettings(values);
    const from = values.text("--from");
    const stream = openStream(settings, name, new OutageNotice(self, readRetryMs(values)));
    for await (const lines of stream.read(from)) await self.output.write(toOutputLines(lines, self.isOutputTerminal));
    return 0;
  },
};
