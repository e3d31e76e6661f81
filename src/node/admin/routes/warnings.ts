/** The recent warnings and the current failures of all nodes. */
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { type Warnings, WarningsResponse } from "../schemas/warnings.ts";
import type { AdminService } from "../service/admin-service.ts";

const EXAMPLE: Warnings = {
  nodes: [
    {
      nodeId: 1,
      errors: [{ atMs: 1_760_000_004_000, level: "warn", message: "upload failed; retrying: no space left on device", count: 2 }],
      subscriptions: { count: 3, failingCount: 1, failing: [{ root: "", id: "indexer", error: "the webhook responded with status 500" }] },
      failingLoops: [],
      isStalled: false,
    },
  ],
  silentNodes: [2],
  misfits: [
    {
      stream: "/shop/orders",
      column: "price",
      count: 1200,
      lastAtMs: 1_760_000_002_000,
      message:
        "the column price (long) is null for values that did not fit it (numbers); their rows still have the whole body, in the column value",
    },
  ],
  isLimited: false,
};

export function warningRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get("/admin/warnings", ({ request }) => source.warnings(grantOf(request)), {
    ...requires("cluster_read"),
    response: { 200: response(WarningsResponse, "The warnings of each node", EXAMPLE), 503: unavailable("This node is starting") },
    detail: {
      summary: "List the warnings of all nodes",
      description:
        "Each node reports the latest warnings in its log, and its failing subscriptions and background loops. The typed columns that have lost values are listed once for the cluster.",
    },
  });
}
