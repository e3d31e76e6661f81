/** `pico admin transfer`: moves a stream to another node. */
import { sleep } from "../../lib/clock.ts";
import { NODE_ID_MAX, NODE_ID_MIN, TRANSFER_TIMEOUT_MS } from "../../lib/limits.ts";
import { type CommandCall, type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { requireNumber } from "../framework/flag-values.ts";
import { AdminClient } from "./client.ts";
import { ADMIN_FOLLOW_MS } from "./limits.ts";
import { printReply } from "./output.ts";

export const ADMIN_TRANSFER_COMMAND: CommandDefinition = {
  name: "transfer",
  summary: "move a stream to another node",
  description: [
    "The owner uploads what it has of the stream and lets go of it, and the other node takes it over; clients are sent there. " +
      "Says transfer accepted on stderr, and with --wait transfer complete once the stream is there. A transfer that does not happen within 30 s ends, and the stream stays.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--to-node", "NUMBER", "id of the node; must be given", null),
    defineCallFlag("--wait", null, "until the stream is there, at most 30 s", null),
  ],
  isClient: false,
  examples: [{ line: "pico admin transfer /logs/app --to-node 2 --wait", does: "move it, and wait until it is there" }],
  async run(call) {
    const [name = ""] = call.operands;
    const { values, self } = call;
    const toNode = requireNumber(values, "--to-node", NODE_ID_MIN, NODE_ID_MAX);
    const client = AdminClient.of(values);
    const reply = await client.transfer({ stream: name, toNode });
    const { stream, streamId } = reply.answer;
    self.errors.write(`transfer accepted stream=${stream} id=${streamId} to=${toNode}\n`);
    if (values.isOn("--wait")) {
      const failure = await awaitTransfer(call, client, stream, toNode);
      self.errors.write(failure === null ? "transfer complete\n" : `pico: stream ${stream} ${failure}; see pico admin stream\n`);
      if (failure !== null) return 1;
    }
    await printReply(call, reply, () => []);
    return 0;
  },
};

/** Waits until it is over, no longer than a transfer may take. Returns what is the matter with the stream; null: it is there. */
async function awaitTransfer({ self }: CommandCall, client: AdminClient, stream: string, toNode: number): Promise<string | null> {
  const giveUpAtMs = self.clock.monotonicMs() + TRANSFER_TIMEOUT_MS;
  for (;;) {
    // Also before the first look: a load balancer may send that to a node which has not heard of the transfer yet.
    await sleep(self.clock, ADMIN_FOLLOW_MS);
    const { pendingTransfer, nodeId } = (await client.stream(stream)).answer;
    if (pendingTransfer?.toNode !== toNode) {
      return nodeId === toNode ? null : `is not at node ${toNode}: the transfer was given up, or the stream has moved on`;
    }
    if (self.clock.monotonicMs() >= giveUpAtMs) return `is not at node ${toNode} after ${TRANSFER_TIMEOUT_MS / 1000} s`;
  }
}
