/** `pico tail`: prints new records. */
import { RETRY_FLAG, readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { toOutputLines } from "../framework/terminal-text.ts";

export const TAIL_COMMAND: CommandDefinition = {
  name: "tail",
  summary: "print new records as they arrive",
  description: [
    "Waits for records after the current end of the stream, prints the first ones to arrive in the format of pico read, and exits. " +
      "The wait is limited by the server's long-poll timeout (25 s by default).",
    "With --follow, continues until the stream is closed, and resumes after a server restart without gaps or duplicates.",
  ],
  operands: [STREAM_OPERAND],
  flags: [{ ...defineCallFlag("--follow", null, "keep printing until the stream is closed", null), short: "-f" }, RETRY_FLAG],
  isClient: true,
  examples: [
    { line: "pico tail -f /logs/app", description: "print records as they are appended" },
    { line: "pico tail -f /logs/app --retry-sec 3600", description: "the same, and wait up to an hour for the server" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const settings = readClientSettings(values);
    const isFollowing = values.isOn("--follow");
    const stream = openStream(settings, name, new OutageNotice(self, readRetryMs(values)));
    for await (const lines of stream.tail(isFollowing)) await self.output.write(toOutputLines(lines, self.isOutputTerminal));
    return 0;
  },
};
