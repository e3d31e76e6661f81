/** `pico admin transfer`: moves a stream, or one segment of a topic, to another node. */

import { NODE_ID_MAX, NODE_ID_MIN, TRANSFER_TIMEOUT_MS } from "../../domain/limits.ts";
import { sleep } from "../../lib/clock.ts";
import type { TransferResponse } from "../../node/admin/schemas/transfer.ts";
import { type CommandCall, type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { requireNumber } from "../framework/flag-values.ts";
import { ADMIN_POLL_MS, AdminClient } from "./client.ts";
import { printReply, printWarning } from "./output.ts";
import { readSegment, SEGMENT_FLAG } from "./segment-flag.ts";

export const ADMIN_TRANSFER_COMMAND: CommandDefinition = {
  name: "transfer",
  summary: "move a stream to another node",
  description: [
    "The owner uploads the stream's pending records and releases it. The target node then takes over, and clients are routed to it. " +
      'Prints "transfer accepted" on stderr, and with --wait also "transfer complete". A transfer that does not complete within 30 s is ' +
      "abandoned, and the stream stays with its owner. A topic moves one segment or partition at a time, with --segment.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--to-node", "NUMBER", "id of the target node (required)", null),
    SEGMENT_FLAG,
    defineCallFlag("--wait", null, "wait up to 30 s for the transfer to complete", null),
  ],
  isClient: false,
  examples: [
    { line: "pico admin transfer /logs/app --to-node 2 --wait", description: "move the stream to node 2 and wait for it" },
    { line: "pico admin transfer /orders --segment 3 --to-node 2", description: "move one segment of a topic" },
  ],
  async run(call) {
    const [name = ""] = call.operands;
    const { values, self } = call;
    const toNode = requireNumber(values, "--to-node", NODE_ID_MIN, NODE_ID_MAX);
    const segment = readSegment(values);
    const client = await AdminClient.of(call);
    const reply = await client.transfer(segment === null ? { stream: name, toNode } : { stream: name, segment, toNode });
    const { stream, streamId } = reply.body;
    self.errors.write(`transfer accepted stream=${stream}${segment === null ? "" : ` segment=${segment}`} id=${streamId} to=${toNode}\n`);
    printWarning(call, reply);
    if (values.isOn("--wait")) {
      const failure = await awaitTransfer(call, client, reply.body);
      const label = segment === null ? `stream ${stream}` : `segment ${segment} of ${stream}`;
      self.errors.write(failure === null ? "transfer complete\n" : `pico: ${label} ${failure}; see pico admin stream\n`);
      if (failure !== null) return 1;
    }
    await printReply(call, reply, () => []);
    return 0;
  },
};

/** Polls until the transfer ends or times out. Returns null on success, and otherwise a description of the failure. */
async function awaitTransfer({ self }: CommandCall, client: AdminClient, transfer: typeof TransferResponse.static): Promise<string | null> {
  const { stream, segment = null, toNode } = transfer;
  const deadlineMs = self.clock.monotonicMs() + TRANSFER_TIMEOUT_MS;
  for (;;) {
    // Sleep before the first poll too: a load balancer may send it to a node that has not applied the transfer yet.
    await sleep(self.clock, ADMIN_POLL_MS);
    const { pendingTransfer, nodeId } = (await client.stream(stream, segment)).body;
    if (pendingTransfer?.toNode !== toNode) {
      return nodeId === toNode ? null : `is not on node ${toNode}: the transfer was abandoned, or the stream has moved again`;
    }
    if (self.clock.monotonicMs() >= deadlineMs) return `is not on node ${toNode} after ${TRANSFER_TIMEOUT_MS / 1000} s`;
  }
}
