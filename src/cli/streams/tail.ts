/** `pico tail`: prints new records. */
import { RETRY_FLAG } from "../connection/client-flags.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { PART_FLAGS } from "./part-flags.ts";
import { printRecords } from "./print-records.ts";
import { FOLLOW_FLAG, FORMAT_FLAGS, LAST_FLAG, POSITION_FLAG, SINCE_FLAG } from "./read-flags.ts";

export const TAIL_COMMAND: CommandDetails = {
  description: [
    "Waits for records after the current end of the stream, prints the first ones to arrive in the format of pico read, and exits. " +
      "The wait is limited by the server's long-poll timeout (25 s by default).",
    "With --last, --since or --position, prints the records from there to the end of the stream instead, and does not wait.",
    "With --follow, continues until the stream is closed, and resumes after a server restart without gaps or duplicates.",
  ],
  operands: [STREAM_OPERAND],
  flags: [FOLLOW_FLAG, { ...LAST_FLAG, short: "-n" }, SINCE_FLAG, POSITION_FLAG, ...PART_FLAGS, ...FORMAT_FLAGS, RETRY_FLAG],
  isClient: true,
  examples: [
    { line: "pico tail -f /logs/app", description: "print records as they are appended" },
    { line: "pico tail -f /logs/app --retry-sec 1h", description: "the same, and wait up to an hour for the server" },
    { line: "pico tail -n 10 -f /logs/app", description: "print the last ten records, then new ones" },
  ],
  run: (call) => printRecords(call, "tail"),
};
