/** `pico admin set-slots`: sets a node's capacity weight. */
import { SLOTS_MAX } from "../../domain/limits.ts";
import { type CommandDefinition, NODE_OPERAND, readNodeOperand } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { requireNumber } from "../framework/flag-values.ts";
import { AdminClient } from "./client.ts";
import { printReply, printWarning } from "./output.ts";

export const ADMIN_SET_SLOTS_COMMAND: CommandDefinition = {
  name: "set-slots",
  summary: "set a node's share of the streams",
  description: [
    "Streams are distributed in proportion to the nodes' slots, and move a few at a time. --slots 0 drains the node: its streams move " +
      "to the other nodes and it gets no new ones. Before you take a node out of service, drain it and wait until pico admin nodes " +
      "shows opening=0. The value survives restarts, unless the node is started with a different --slots than before.",
  ],
  operands: [NODE_OPERAND],
  flags: [defineCallFlag("--slots", "NUMBER", "new capacity weight (required)", null)],
  isClient: false,
  examples: [
    { line: "pico admin set-slots 2 --slots 4", description: "give node 2 four times as many streams as a node with 1 slot" },
    { line: "pico admin set-slots 2 --slots 0", description: "drain node 2" },
  ],
  async run(call) {
    const nodeId = readNodeOperand(call);
    const slots = requireNumber(call.values, "--slots", 0, SLOTS_MAX);
    const reply = await (await AdminClient.of(call)).setSlots(nodeId, slots);
    call.self.errors.write(`node=${nodeId} slots=${reply.body.slots}\n`);
    printWarning(call, reply);
    await printReply(call, reply, () => []);
    return 0;
  },
};
