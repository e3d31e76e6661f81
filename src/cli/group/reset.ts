/** `pico group reset`: moves a consumer group to the start, the end or a time. */
import type { GroupStart } from "../../client/group/options.ts";
import { PicoError } from "../../lib/errors.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { printLines } from "../output/stream-lines.ts";
import { parseTime } from "../streams/read-flags.ts";
import { GROUP_OPERAND, openGroupOperand } from "./group-operand.ts";

const TARGETS = "start, end, a duration ago such as 5m, or a time such as 2030-01-31T09:00:00Z";

export const GROUP_RESET_COMMAND: CommandDefinition = {
  name: "reset",
  summary: "move a group to the start, the end or a time",
  description: [
    'Prints the new position of each stream, partition or segment, for example "/orders?segment=3 position=120". Fails while the ' +
      "group has members. With STREAM, it creates the group if needed, which sets where a new group starts.",
  ],
  operands: [
    GROUP_OPERAND,
    { name: "STREAM", help: "the stream or topic to reset; by default, all for which the group has offsets", isOptional: true },
  ],
  flags: [defineCallFlag("--to", "TARGET", `where the group continues (required): ${TARGETS}`, null)],
  isClient: true,
  examples: [
    { line: "pico group reset billing --to 1h", description: "read the last hour again" },
    { line: "pico group reset billing /orders --to end", description: "skip the existing records of /orders" },
  ],
  async run(call) {
    const { operands, values, self } = call;
    const to = readTarget(values, self.clock.nowMs());
    const scope = operands[1] === undefined ? {} : { names: [parseStreamOperand(operands[1])] };
    const positions = await (await openGroupOperand(call)).reset({ to, ...scope });
    const lines = Object.entries(positions).map(([unit, position]) => `${unit} position=${position}`);
    await printLines(self, lines);
    return 0;
  },
};

function readTarget(values: FlagValues, nowMs: number): GroupStart {
  const given = values.text("--to");
  if (given === null) throw new PicoError("settings", `--to is required; use ${TARGETS}`, { flag: "--to" });
  if (given.text === "start") return "start";
  if (given.text === "end") return "tail";
  if (!/\d/.test(given.text)) throw invalidFlagValue(given, `is not valid; use ${TARGETS}`);
  return { since: parseTime(given, nowMs) };
}
