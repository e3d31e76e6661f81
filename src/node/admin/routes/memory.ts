/** Shows the node's memory level, and what it holds. */
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { unavailable } from "../openapi/error-responses.ts";
import { MemoryResponse, type MemoryUse } from "../schemas/memory.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const EXAMPLE: MemoryUse = {
  level: "short",
  usedBytes: 157_286_400,
  limitBytes: 268_435_456,
  streams: { count: 1200, open: 40 },
  queues: { count: 2, jobs: 90_000, ids: 50_000, largest: [{ name: "emails", jobs: 90_000, ids: 50_000 }], tooLarge: [] },
  groups: { count: 3, members: 12 },
  subscriptions: 1,
  wakes: { bytes: 33_280, waiting: 0 },
  transactionalIds: 25,
  producers: { count: 200, bytes: 70_000 },
  liveReads: 10,
  kafkaConnections: 14,
  cachedBytes: 9_437_184,
};

export function memoryRoutes(source: AdminService) {
  return new Elysia({ tags: ["Node"] }).get("/admin/memory", ({ request }) => source.memory(grantOf(request)), {
    ...requires("cluster_read"),
    response: {
      200: response(MemoryResponse, "The level, and what is in memory", EXAMPLE),
      503: unavailable("This node is starting, or too many of these requests are waiting"),
    },
    detail: {
      summary: "Show what this node holds in memory",
      description:
        "It counts only the queues and groups that are loaded, and loads no others. " +
        "A token that is limited to some streams gets its own queues and subscriptions, and 0 for the other counts.",
    },
  });
}
