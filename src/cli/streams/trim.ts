/** `pico trim`: drops the oldest records of a stream. */

import { OFFSET_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic, parseStreamOperand } from "../connection/open-stream.ts";
import { requireTopic } from "../connection/topic-detection.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { PART_FLAGS, partRequired, readPart } from "./part-flags.ts";
import { checkNoUnfinishedJobs } from "./unfinished-jobs.ts";

export const TRIM_COMMAND: CommandDetails = {
  description: [
    'Prints the first remaining position on stderr, for example "trimmed start=1000". The start never moves backwards or past the end ' +
      "of the stream. A topic is trimmed one segment or partition at a time. Not available over Durable Streams.",
    "Refuses the source of a queue, and its stream of dead letters, while that queue has unfinished jobs.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--seq", "SEQUENCE", "sequence number of the first record to keep (required)", null),
    defineCallFlag("--force", null, "trim even if that may remove unfinished jobs", null),
    ...PART_FLAGS,
  ],
  isClient: true,
  examples: [
    { line: "pico trim /logs/app --seq 1000", description: "delete records 0 to 999" },
    { line: "pico trim /orders --partition 3 --seq 1000", description: "the same in one partition of a topic" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const seq = values.number("--seq", 0, OFFSET_MAX);
    if (seq === null)
      throw new PicoError("settings", "--seq is required; pass the sequence number of the first record to keep", { flag: "--seq" });
    const settings = await readClientSettings(values, self);
    const part = readPart(values);
    if (settings.protocol === "pico" && !values.isOn("--force")) await checkNoUnfinishedJobs(settings, parseStreamOperand(name));
    try {
      self.errors.write(`trimmed start=${await openStream(settings, name, null, part).trim(seq)}\n`);
    } catch (error) {
      if (part !== null) throw error;
      const topic = openTopic(settings, name);
      throw partRequired(topic.name, await requireTopic(error, topic), "--seq counts within one of them");
    }
    return 0;
  },
};
