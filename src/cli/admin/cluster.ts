/** `pico admin cluster`: the cluster as one node sees it. */

import { ADMIN_ITEMS_MAX } from "../../domain/limits.ts";
import type { ClusterResponse } from "../../node/admin/schemas/cluster.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { timeOrDash } from "../output/stream-lines.ts";
import { textOrDash } from "../output/text-or-dash.ts";
import { AdminClient } from "./client.ts";
import { describeHold, printReply } from "./output.ts";

export const ADMIN_CLUSTER_COMMAND: CommandDefinition = {
  name: "cluster",
  summary: "show the cluster's status",
  description: [
    "Prints the cluster as one node sees it. The first line identifies the cluster and the node. The second counts streams, data " +
      "objects and objects awaiting garbage collection (GC), and shows whether this node holds the maintenance lease and whether GC is " +
      "on hold. One line follows for each stream that is being transferred.",
  ],
  operands: [],
  flags: [defineCallFlag("--long", null, "also show recent failovers and stream moves since the node started", null)],
  isClient: false,
  examples: [
    { line: "pico admin cluster", description: "query the node on this machine" },
    { line: "pico admin cluster --json", description: "print the full response" },
  ],
  async run(call) {
    const isLong = call.values.isOn("--long");
    const reply = await (await AdminClient.of(call)).cluster();
    await printReply(call, reply, (body) => (isLong ? [...describe(body), ...describeHistory(body)] : describe(body)));
    if (reply.body.pendingTransfers.length === ADMIN_ITEMS_MAX) {
      printNote(call.self, `the list ends at ${ADMIN_ITEMS_MAX} transfers, so there may be more`);
    }
    return 0;
  },
};

function describe(body: typeof ClusterResponse.static): readonly string[] {
  const { clusterId, nodeId, nodeEpoch, advertisedAddress, registered, appliedIndex, pendingTransfers, gc } = body;
  return [
    `cluster=${clusterId} node=${nodeId} epoch=${nodeEpoch} address=${textOrDash(advertisedAddress)} registered=${registered} appliedIndex=${appliedIndex}`,
    `streams=${body.streamCount} objects=${body.objectCount} gcBacklog=${gc.backlog} leaseHolder=${body.leaseHolder} held=${describeHold(gc.heldUntilMs)}`,
    ...pendingTransfers.map(({ streamId, fromNode, toNode }) => `transfer stream=${streamId} from=${fromNode} to=${toNode}`),
  ];
}

function describeHistory({ failovers, moves }: typeof ClusterResponse.static): readonly string[] {
  return [
    ...failovers.map(
      ({ nodeId, streamCount, fencedByNode, fencedAtMs, recoveredAtMs, heirNode }) =>
        `failover node=${nodeId} streams=${streamCount} by=${fencedByNode} at=${timeOrDash(fencedAtMs)} recovered=${timeOrDash(recoveredAtMs)} heir=${heirNode ?? "-"}`,
    ),
    ...moves.map(
      ({ fromNode, toNode, streamCount, lastAtMs }) =>
        `moved streams=${streamCount} from=${fromNode} to=${toNode} at=${timeOrDash(lastAtMs)}`,
    ),
  ];
}
