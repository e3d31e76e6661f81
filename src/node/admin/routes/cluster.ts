/** The cluster state that this node has applied, served from memory. */
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { ClusterResponse } from "../schemas/cluster.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const CLUSTER_EXAMPLE: typeof ClusterResponse.static = {
  clusterId: "picomq",
  clusterIdentity: "5f0c2f6f0b7b4f0e9d1c8a7e63b2d491",
  nodeId: 1,
  nodeEpoch: 1_760_000_000_000,
  advertisedAddress: "http://127.0.0.1:4437",
  registered: true,
  appliedIndex: 12,
  streamCount: 1,
  plainStreamCount: 1,
  jobOutputCount: 0,
  topicCount: 0,
  segmentCount: 0,
  objectCount: 3,
  streamSetObjectCount: 2,
  streamObjectCount: 1,
  preparedObjectCount: 0,
  kvEntryCount: 0,
  kvBytes: 0,
  levels: [
    { level: 0, objects: 2, bytes: 4096 },
    { level: 1, objects: 1, bytes: 1_048_576 },
  ],
  gc: {
    backlog: 0,
    oldestSeq: null,
    nextSeq: 12,
    heldUntilMs: null,
    refused: 0,
    refusedSegments: 0,
    refusedSinceMs: null,
    lastRefusal: null,
  },
  destroyedObjectBacklog: 0,
  snapshot: { lastAppliedIndex: 0, lastBytes: 0, lastDurationMs: 0, lastAtMs: 0, taken: 0, failed: 0 },
  mirror: { coveredIndex: 12, behindRows: 0, snapshotIndex: 0, snapshotBytes: 0 },
  scrub: { endedAtMs: 1_760_000_004_000, outcome: "sound", missing: 0, damaged: 0, orphans: 1, unexplained: 0 },
  leaseHolder: true,
  pendingTransfers: [],
  failovers: [
    {
      nodeId: 2,
      nodeEpoch: 1_759_000_000_000,
      streamCount: 120,
      fencedByNode: 1,
      fencedAtMs: 1_760_000_100_000,
      recoveredAtMs: 1_760_000_102_100,
      heirNode: 1,
    },
  ],
  moves: [{ fromNode: 1, toNode: 2, streamCount: 60, firstAtMs: 1_760_000_200_000, lastAtMs: 1_760_000_201_300 }],
  busiestStreams: [{ name: "/orders", streamId: 7, topic: null, nodeId: 1, appendRecordsPerSec: 1024, appendBytesPerSec: 262_144 }],
};

export function clusterRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get("/admin/cluster", ({ request }) => source.cluster(grantOf(request)), {
    ...requires("cluster_read"),
    response: { 200: response(ClusterResponse, "The state as of `appliedIndex`", CLUSTER_EXAMPLE) },
    detail: {
      summary: "Get the cluster state as this node sees it",
      description: "Returns counts from the metadata that this node has applied, its snapshot statistics, and whether it holds the lease.",
    },
  });
}
