/** `pico group delete-offsets`: makes a consumer group forget one stream or topic. */
import { parseUnit } from "../../client/group/unit-name.ts";
import { PicoError } from "../../lib/errors.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { GROUP_OPERAND, openGroupOperand } from "./group-operand.ts";

export const GROUP_DELETE_OFFSETS_COMMAND: CommandDefinition = {
  name: "delete-offsets",
  summary: "delete a group's offsets in one stream or topic",
  description: [
    'Prints the number of deleted offsets on stderr, for example "deleted=3" for a topic with three partitions. The group keeps its ' +
      "other offsets, and has no more lag in STREAM. Fails while a member subscribes to STREAM. The records stay.",
  ],
  operands: [GROUP_OPERAND, { name: "STREAM", help: "the stream or topic that the group no longer reads" }],
  flags: [],
  isClient: true,
  examples: [{ line: "pico group delete-offsets billing /orders", description: "forget how far the group has read /orders" }],
  async run(call) {
    const operand = call.operands[1] ?? "";
    const { name, segment } = parseUnit(operand);
    if (segment !== null) {
      const message = `${JSON.stringify(operand)} is a part of a topic; name the whole topic, ${name}, or move the part with pico group reset`;
      throw new PicoError("settings", message, { flag: "STREAM" });
    }
    const stream = parseStreamOperand(operand);
    const group = await openGroupOperand(call);
    call.self.errors.write(`deleted=${await group.deleteOffsets(stream)}\n`);
    return 0;
  },
};
