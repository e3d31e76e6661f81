/** `pico read`: prints the records of a stream up to its tail. */

import { RETRY_FLAG } from "../connection/client-flags.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag, defineFlag } from "../framework/flag-definition.ts";
import { KEEP_NAMES_FLAG, SAVE_FLAG } from "../payload/save.ts";
import { PART_FLAGS } from "./part-flags.ts";
import { printGroupRecords } from "./print-group-records.ts";
import { FILTER_FLAGS, printMatches } from "./print-matches.ts";
import { printRecords } from "./print-records.ts";
import { FOLLOW_FLAG, FORMAT_FLAGS, LAST_FLAG, POSITION_FLAG, SINCE_FLAG } from "./read-flags.ts";

export const READ_COMMAND: CommandDetails = {
  description: [
    "Prints one line per record: its position, a tab, and its text, or <N bytes> if it is not UTF-8. Stops at the end of the stream, " +
      "unless --follow is given. --long and --json also show timestamps, event times, keys, headers and binary bodies.",
    'A topic is read as a whole, each key in order, with SEGMENT:SEQUENCE in the first column. At the end, or on Ctrl-C, "position=..." ' +
      "on stderr is the value for --position that continues the read. --segment or --partition reads one part like a stream.",
    "With --group, the command joins a consumer group, prints its share of the records that the group has not read, and commits what " +
      "it has written. With --follow too, it runs until it is interrupted.",
    "With --save, each payload is downloaded, verified and stored as SEQUENCE.EXTENSION, or SEGMENT-SEQUENCE.EXTENSION in a read of a " +
      "whole topic, before its record is printed. A file that is already complete is not downloaded again. With --keep-names, a " +
      "payload gets the name of the file that was appended, after its position if another file has that name.",
    "Over Durable Streams, each line holds one server response, and its position is the offset after that data.",
    "If the server restarts, the command resumes after the last record it printed.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--from", "POSITION", "where to start: a sequence number, or an offset over Durable Streams", "the oldest record"),
    LAST_FLAG,
    SINCE_FLAG,
    POSITION_FLAG,
    ...PART_FLAGS,
    ...FILTER_FLAGS,
    defineCallFlag("--group", "GROUP", "read as a member of this consumer group, from where the group stopped", null),
    defineFlag("--zone", "NAME", "with --group, prefer the partitions on nodes in this zone", null),
    FOLLOW_FLAG,
    ...FORMAT_FLAGS,
    SAVE_FLAG,
    KEEP_NAMES_FLAG,
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "pico read /logs/app", description: "print all records" },
    { line: "pico read /logs/app --from 100 | head -5", description: "print five records starting at sequence number 100" },
    { line: "pico read /logs/app --since 5m -f", description: "print the last five minutes, then new records as they arrive" },
    { line: "pico read /orders --last 10 --long", description: "print the last ten records with their times, keys and headers" },
    { line: "pico read /orders --raw | jq .total", description: "pass only the bodies to another program" },
    { line: "pico read /orders --partition 3 --from 100", description: "read one partition of a topic" },
    { line: "pico read /orders --where '.total > 100' --since 1h", description: "let the server search the last hour" },
    { line: "pico read /videos --save out", description: "download the payloads of the records too" },
    { line: "pico read /orders --group billing -f", description: "share the topic with the other members of a group" },
  ],
  run(call) {
    const filters = FILTER_FLAGS.map(({ flag }) => flag).filter((flag) => call.values.isGiven(flag));
    if (filters.length > 0) return printMatches(call, filters);
    const group = call.values.text("--group");
    return group === null ? printRecords(call, "start") : printGroupRecords(call, group);
  },
};
