/** `pico admin cluster`: the cluster as one node sees it. */
import type { ClusterAnswer } from "../../admin/schemas/cluster.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { AdminClient } from "./client.ts";
import { describeHold, printReply, textOr } from "./output.ts";

export const ADMIN_CLUSTER_COMMAND: CommandDefinition = {
  name: "cluster",
  summary: "print the cluster as the node sees it",
  description: [
    "Prints cluster, node and registration; streams, data objects, those that wait for their removal from the store, whether the node runs maintenance, and until when an operator holds removal back; " +
      "and a line for each stream on its way to another node.",
    "With --long a line, too, for each of the last failovers and moves of streams since the node started.",
  ],
  operands: [],
  flags: [defineCallFlag("--long", null, "the last failovers and moves, too", null)],
  isClient: false,
  examples: [
    { line: "pico admin cluster", does: "of the node on this machine" },
    { line: "pico admin cluster --json", does: "all that the node tells" },
  ],
  async run(call) {
    const isLong = call.values.isOn("--long");
    await printReply(call, await AdminClient.of(call.values).cluster(), (answer) =>
      isLong ? [...describe(answer), ...describeHistory(answer)] : describe(answer),
    );
    return 0;
  },
};

function describe(answer: typeof ClusterAnswer.static): readonly string[] {
  const { clusterId, nodeId, nodeEpoch, advertisedAddress, registered, appliedIndex, pendingTransfers, gc } = answer;
  return [
    `cluster=${clusterId} node=${nodeId} epoch=${nodeEpoch} address=${textOr(advertisedAddress)} registered=${registered} appliedIndex=${appliedIndex}`,
    `streams=${answer.streamCount} objects=${answer.objectCount} gcBacklog=${gc.backlog} leaseHolder=${answer.leaseHolder} held=${describeHold(gc.heldUntilMs)}`,
    ...pendingTransfers.map(({ streamId, fromNode, toNode }) => `transfer stream=${streamId} from=${fromNode} to=${toNode}`),
  ];
}

function describeHistory({ failovers, moves }: typeof ClusterAnswer.static): readonly string[] {
  return [
    ...failovers.map(
      ({ nodeId, streamCount, fencedByNode, fencedAtMs, recoveredAtMs, heirNode }) =>
        `failover node=${nodeId} streams=${streamCount} by=${fencedByNode} at=${instant(fencedAtMs)} recovered=${instant(recoveredAtMs)} heir=${heirNode ?? "-"}`,
    ),
    ...moves.map(
      ({ fromNode, toNode, streamCount, lastAtMs }) => `moved streams=${streamCount} from=${fromNode} to=${toNode} at=${instant(lastAtMs)}`,
    ),
  ];
}

function instant(atMs: number | null): string {
  return atMs === null ? "-" : new Date(atMs).toISOString();
}
