/** `pico admin set-slots`: the capacity weight of a node. */
import { SLOTS_MAX } from "../../lib/limits.ts";
import { type CommandDefinition, NODE_OPERAND, readNodeOperand } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { requireNumber } from "../framework/flag-values.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_SET_SLOTS_COMMAND: CommandDefinition = {
  name: "set-slots",
  summary: "set the share of the streams that a node gets",
  description: [
    "Streams are shared out by the nodes' slots, a few at a time. With --slots 0 all streams of the node move to the others, and none comes: " +
      "do that before a node is taken away, and wait until pico admin nodes shows opening=0. " +
      "Outlives restarts, until the node is started with another --slots than before.",
  ],
  operands: [NODE_OPERAND],
  flags: [defineCallFlag("--slots", "NUMBER", "new weight; must be given", null)],
  isClient: false,
  examples: [
    { line: "pico admin set-slots 2 --slots 4", does: "four times the streams of a node with one" },
    { line: "pico admin set-slots 2 --slots 0", does: "drain it" },
  ],
  async run(call) {
    const nodeId = readNodeOperand(call);
    const slots = requireNumber(call.values, "--slots", 0, SLOTS_MAX);
    const reply = await AdminClient.of(call.values).setSlots(nodeId, slots);
    call.self.errors.write(`node=${nodeId} slots=${reply.answer.slots}\n`);
    await printReply(call, reply, () => []);
    return 0;
  },
};
