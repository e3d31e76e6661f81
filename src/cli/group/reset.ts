/** `pico group reset`: moves a consumer group to the start, the end, a time or an offset. */

import type { GroupTarget } from "../../client/group/options.ts";
import { parseUnit } from "../../client/group/unit-name.ts";
import type { GroupResetOptions } from "../../client/pico/group.ts";
import { PicoError } from "../../lib/errors.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import { PART_FLAGS, readPart } from "../streams/part-flags.ts";
import { parseTime } from "../streams/read-flags.ts";
import { GROUP_OPERAND, openGroupOperand } from "./group-operand.ts";

const TARGETS = "start, end, a duration ago such as 5m, or a time such as 2030-01-31T09:00:00Z";

export const GROUP_RESET_COMMAND: CommandDefinition = {
  name: "reset",
  summary: "move a group to the start, the end, a time or an offset",
  description: [
    'Prints the new position of each stream, partition or segment, for example "/orders?segment=3 position=120". Fails while the ' +
      "group has members. With STREAM, it creates the group if needed, which sets where a new group starts.",
    "To skip a record that the members cannot process, stop them, and use --offset with the position from pico group describe plus 1.",
  ],
  operands: [
    GROUP_OPERAND,
    { name: "STREAM", help: "the stream, topic or unit to reset; by default, all for which the group has offsets", isOptional: true },
  ],
  flags: [
    defineCallFlag("--to", "TARGET", `where the group continues: ${TARGETS}`, null),
    defineCallFlag("--offset", "NUMBER", "instead of --to: the next record to read in one stream, partition or segment", null),
    ...PART_FLAGS,
  ],
  isClient: true,
  examples: [
    { line: "pico group reset billing --to 1h", description: "read the last hour again" },
    { line: "pico group reset billing /orders --to end", description: "skip the existing records of /orders" },
    { line: "pico group reset billing /orders --partition 3 --offset 121", description: "continue after record 120 of partition 3" },
  ],
  async run(call) {
    const { operands, values, self } = call;
    const to = readTarget(values, self.clock.nowMs());
    const scope = readScope(operands[1], values);
    const group = await openGroupOperand(call);
    const previous = self.isErrorsTerminal ? await group.offsets() : {};
    const positions = await group.reset({ to, ...scope });
    const lines = Object.entries(positions).map(([unit, position]) => `${unit} position=${position}`);
    await printLines(self, lines);
    for (const [unit, { position }] of Object.entries(previous)) {
      if (unit in positions && positions[unit] !== position)
        printNote(self, `${unit} was at ${position}; --offset ${position} moves it back`);
    }
    return 0;
  },
};

function readScope(operand: string | undefined, values: FlagValues): Pick<GroupResetOptions, "names" | "units"> {
  const part = readPart(values);
  if (operand === undefined) {
    if (part === null) return {};
    throw new PicoError("settings", "--partition and --segment need a STREAM; add the topic's name after the group's", { flag: "STREAM" });
  }
  if (part !== null) {
    return { units: [`${parseStreamOperand(operand)}?${"partition" in part ? `partition=${part.partition}` : `segment=${part.segment}`}`] };
  }
  // A unit may be copied from the output of pico group describe.
  const { name, segment } = parseUnit(operand);
  return segment === null ? { names: [parseStreamOperand(name)] } : { units: [parseStreamOperand(name) + operand.slice(name.length)] };
}

function readTarget(values: FlagValues, nowMs: number): GroupTarget {
  values.assertAtMostOne(["--to", "--offset"]);
  const seq = values.number("--offset", 0, Number.MAX_SAFE_INTEGER);
  if (seq !== null) return { seq };
  const given = values.text("--to");
  if (given === null) throw new PicoError("settings", `--to is required; use ${TARGETS}, or give --offset`, { flag: "--to" });
  if (given.text === "start") return "start";
  if (given.text === "end") return "tail";
  if (!/\d/.test(given.text)) throw invalidFlagValue(given, `is not valid; use ${TARGETS}`);
  return { since: parseTime(given, nowMs) };
}
