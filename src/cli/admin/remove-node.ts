/** `pico admin remove-node`: removes a stopped node from the cluster. */

import { type CommandDefinition, NODE_OPERAND, readNodeOperand } from "../framework/command-definition.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_REMOVE_NODE_COMMAND: CommandDefinition = {
  name: "remove-node",
  summary: "remove a stopped node from the cluster",
  description: [
    "Removes a node that was stopped, or that died and was recovered, from the node list. Fails if the node is live or has not been " +
      "recovered yet. A node that starts with the same id later joins the cluster again.",
  ],
  operands: [NODE_OPERAND],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin remove-node 3", description: "remove node 3" }],
  async run(call) {
    const nodeId = readNodeOperand(call);
    const reply = await (await AdminClient.of(call)).removeNode(nodeId);
    call.self.errors.write(`removed node=${nodeId}\n`);
    await printReply(call, reply, () => []);
    return 0;
  },
};
