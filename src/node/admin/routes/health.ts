/** The liveness and readiness probes. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { requires } from "../http/route-permissions.ts";
import { ReadyResponse } from "../schemas/cluster.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const READY_EXAMPLE: typeof ReadyResponse.static = {
  ready: true,
  serving: true,
  registered: true,
  appliedIndex: 12,
  nodeId: 1,
  phase: "serving",
  stalled: false,
  recovery: null,
};

const NOT_READY_EXAMPLE: typeof ReadyResponse.static = {
  ...READY_EXAMPLE,
  ready: false,
  registered: false,
  phase: "recovering",
  recovery: { step: "replay", segments: 812, bytes: 104_857_600 },
};

export function healthRoutes(source: AdminService) {
  return new Elysia({ tags: ["Health"] })
    .get(
      "/health",
      ({ set }) => {
        set.headers["content-type"] = "text/plain; charset=utf-8";
        return "ok" as const;
      },
      {
        ...requires("open"),
        response: { 200: response(t.Literal("ok"), "The process is alive", "ok") },
        detail: {
          summary: "Check that the process is alive",
          description:
            "For liveness probes. It also succeeds during startup, recovery and graceful shutdown, because killing the node would not help with any of them. " +
            "A node whose event loop hangs does not respond.",
        },
      },
    )
    .get(
      "/ready",
      ({ status }) => {
        const readiness = source.ready();
        return readiness.ready ? readiness : status(503, readiness);
      },
      {
        ...requires("open"),
        response: {
          200: response(ReadyResponse, "The node is ready", READY_EXAMPLE),
          503: response(ReadyResponse, "The node is not ready; `phase` and `recovery` show its progress", NOT_READY_EXAMPLE),
        },
        detail: {
          summary: "Check that the node is ready for requests",
          description:
            "For readiness probes and load balancers. The node is not ready during startup and recovery, or once a graceful shutdown has begun. " +
            "It is not ready either while it cannot write to the object store and another node can (the phase `cut_off`). " +
            "An outage that all nodes share changes `stalled`, not the status, because reads continue as long as the database responds.",
        },
      },
    );
}
