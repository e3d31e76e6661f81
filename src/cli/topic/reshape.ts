/** `pico topic split` and `pico topic merge`: reshape an elastic topic by hand. */
import type { TopicLayout } from "../../client/topic/layout.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openTopic } from "../connection/open-stream.ts";
import { type CommandCall, type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";
import { printLines } from "../output/stream-lines.ts";
import { SEGMENT_ID_MAX } from "../streams/part-flags.ts";
import { layoutJson, segmentTable } from "./layout-lines.ts";

const JSON_FLAG = defineCallFlag("--json", null, "print the new layout as a JSON object", null);

export const TOPIC_SPLIT_COMMAND: CommandDefinition = {
  name: "split",
  summary: "split a segment in two",
  description: [
    "Seals the segment and continues its keys in two new ones, keeping each key in order. Prints the active segments when it is done.",
    "The topic must have been created with --segments, and be below its maximum. It merges idle segments again unless you raise its " +
      "minimum with pico topic set --segments.",
  ],
  operands: [STREAM_OPERAND, { name: "SEGMENT", help: "id of an active segment, from pico topic describe" }],
  flags: [JSON_FLAG],
  isClient: true,
  examples: [{ line: "pico topic split /orders 0", description: "split segment 0" }],
  async run(call) {
    const [name = "", text = ""] = call.operands;
    const segment = parseSegment(text, "SEGMENT");
    await printResult(call, "split", [segment], await openTopic(await readClientSettings(call.values, call.self), name).split(segment));
    return 0;
  },
};

export const TOPIC_MERGE_COMMAND: CommandDefinition = {
  name: "merge",
  summary: "merge two neighbouring segments",
  description: [
    "Seals both segments and continues their keys in a new one, keeping each key in order. Prints the active segments when it is done.",
    "Neighbours are on consecutive rows of pico topic describe. The topic must be above its minimum of segments.",
  ],
  operands: [
    STREAM_OPERAND,
    { name: "SEGMENT", help: "id of an active segment" },
    { name: "NEIGHBOUR", help: "id of the segment next to it" },
  ],
  flags: [JSON_FLAG],
  isClient: true,
  examples: [{ line: "pico topic merge /orders 1 2", description: "merge segments 1 and 2" }],
  async run(call) {
    const [name = "", firstText = "", secondText = ""] = call.operands;
    const parents = [parseSegment(firstText, "SEGMENT"), parseSegment(secondText, "NEIGHBOUR")] as const;
    await printResult(call, "merged", parents, await openTopic(await readClientSettings(call.values, call.self), name).merge(...parents));
    return 0;
  },
};

function parseSegment(text: string, origin: string): number {
  if (/^\d+$/.test(text) && Number(text) <= SEGMENT_ID_MAX) return Number(text);
  throw invalidFlagValue({ text, origin }, "is not a segment id; use a number from the first column of pico topic describe");
}

function printResult({ values, self }: CommandCall, verb: string, parents: readonly number[], layout: TopicLayout): Promise<void> {
  const children = layout.segments.filter((segment) => segment.parents.some((id) => parents.includes(id))).map(({ id }) => id);
  self.errors.write(`${verb} ${parents.join(",")} -> ${children.join(",")}\n`);
  const active = { ...layout, segments: layout.segments.filter(({ state }) => state === "active"), omittedSegments: 0 };
  return printLines(self, values.isOn("--json") ? [JSON.stringify(layoutJson(active))] : segmentTable(active, null));
}
