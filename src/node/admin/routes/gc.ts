/** The GC hold, which pauses all deletion from the object store, for example while an operator copies the store. */
import { Elysia } from "elysia";
import { jsonBody } from "../http/json-body.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, invalidBody, unavailable } from "../openapi/error-responses.ts";
import { GcRequest, GcResponse } from "../schemas/gc.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

export function gcRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] })
    .get("/admin/gc", () => source.gcHold(), {
      ...requires(["cluster_read", "update_node_slots"]),
      response: { 200: response(GcResponse, "The current hold", { heldUntilMs: null }) },
      detail: {
        summary: "Get the garbage collection hold",
        description: "Returns the current hold as this node has applied it. `gc` in `/admin/cluster` shows what is waiting to be deleted.",
      },
    })
    .post("/admin/gc", async ({ body }) => source.setGcHold(body), {
      ...requires("update_node_slots"),
      ...jsonBody(GcRequest, {
        description: "The duration of the hold, or its release",
        example: { holdSeconds: 3600 },
        ifEmpty: { send: '{"holdSeconds": 3600} or {"release": true}' },
      }),
      response: {
        200: response(GcResponse, "The resulting hold", { heldUntilMs: 1_760_000_003_600 }),
        400: invalidBody("the body is an object: Expected union value"),
        413: BODY_TOO_LARGE,
        503: unavailable("This node is not serving, or the database does not respond"),
      },
      detail: {
        summary: "Hold or release garbage collection",
        description:
          "During a hold, no node of the cluster deletes anything from the object store, including the write-ahead log. A copy of the bucket then contains everything that its database refers to. " +
          "A hold expires by itself; `gc` in `/admin/cluster` shows when.",
      },
    });
}
