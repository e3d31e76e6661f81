/** `pico admin remove-node`: takes a node out of the cluster for good. */

import { type CommandDefinition, NODE_OPERAND, readNodeOperand } from "../framework/command-definition.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_REMOVE_NODE_COMMAND: CommandDefinition = {
  name: "remove-node",
  summary: "remove a node that is gone from the cluster",
  description: [
    "For a node that was stopped, or that died and was recovered: it is not listed any more. One that is live, or not recovered yet, is refused. " +
      "A node that is started with the id again is a member again.",
  ],
  operands: [NODE_OPERAND],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin remove-node 3", does: "node 3 is not coming back" }],
  async run(call) {
    const nodeId = readNodeOperand(call);
    const reply = await AdminClient.of(call.values).removeNode(nodeId);
    call.self.errors.write(`removed node=${nodeId}\n`);
    await printReply(call, reply, () => []);
    return 0;
  },
};
