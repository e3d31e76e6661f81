/** Shows the outbox's relay, and the rows that wait or have failed. */
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { unavailable } from "../openapi/error-responses.ts";
import { OutboxResponse, type OutboxStatus } from "../schemas/outbox.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";
import { describeOutbox, RETRY_SQL } from "../service/outbox.ts";

const EXAMPLE: OutboxStatus = {
  configured: true,
  database: "postgres://db:5432/shop",
  schema: "public",
  relayNodeId: 1,
  problem: null,
  nodesWithoutOutbox: [],
  waiting: {
    count: 3,
    complete: true,
    oldestAgeMs: 41,
    streams: [{ stream: "/emails", count: 3, oldestAgeMs: 41, reason: null }],
    streamCount: 1,
  },
  failed: { count: 0, complete: true, errors: [], errorCount: 0, retrySql: RETRY_SQL },
};

export function outboxRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/outbox",
    async ({ request }) => describeOutbox(await source.outbox(), grantOf(request)),
    {
      ...requires("cluster_read"),
      response: {
        200: response(OutboxResponse, "The state of the outbox", EXAMPLE),
        503: unavailable("This node is starting"),
      },
      detail: {
        summary: "Show the outbox",
        description:
          "Any node responds for the whole cluster, after reading a bounded number of rows from the application's database. " +
          "A token that is limited to some streams sees and counts only their rows.",
      },
    },
  );
}
