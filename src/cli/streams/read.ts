/** `pico read`: prints the records of a stream up to its tail. */
import { RETRY_FLAG, readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printPages } from "../output/record-lines.ts";
import { FOLLOW_FLAG, FORMAT_FLAGS, LAST_FLAG, readRecordFormat, readStart, SINCE_FLAG } from "./read-flags.ts";

export const READ_COMMAND: CommandDefinition = {
  name: "read",
  summary: "print the records of a stream",
  description: [
    "Prints one line per record: its position, a tab, and its text, or <N bytes> if it is not UTF-8. Stops at the end of the stream, " +
      "unless --follow is given. --long and --json also show timestamps, keys, headers and binary bodies.",
    "Over Durable Streams, each line holds one server response, and its position is the offset after that data.",
    "If the server restarts, the command resumes after the last record it printed.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--from", "POSITION", "where to start: a sequence number, or an offset over Durable Streams", "the oldest record"),
    LAST_FLAG,
    SINCE_FLAG,
    FOLLOW_FLAG,
    ...FORMAT_FLAGS,
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "pico read /logs/app", description: "print all records" },
    { line: "pico read /logs/app --from 100 | head -5", description: "print five records starting at sequence number 100" },
    { line: "pico read /logs/app --since 5m -f", description: "print the last five minutes, then new records as they arrive" },
    { line: "pico read /orders --last 10 --long", description: "print the last ten records with their times, keys and headers" },
    { line: "pico read /orders --raw | jq .total", description: "pass only the bodies to another program" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const settings = readClientSettings(values);
    const start = readStart(values, self.clock.nowMs());
    const format = readRecordFormat(values, settings.protocol);
    const stream = openStream(settings, name, new OutageNotice(self, readRetryMs(values)));
    await printPages(self, stream.read(start, values.isOn("--follow")), format);
    return 0;
  },
};
