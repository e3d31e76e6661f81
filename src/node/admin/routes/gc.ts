/** The GC hold, which pauses all deletion from the object store while an operator copies it, and what is kept after a loss. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { jsonBody } from "../http/json-body.ts";
import { audits } from "../http/route-audit.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, failure, invalidBody, unavailable } from "../openapi/error-responses.ts";
import { GcRequest, GcResponse, ReleasedResponse } from "../schemas/gc.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const RELEASED_EXAMPLE: typeof ReleasedResponse.static = {
  name: "wal-1@1760000000000",
  kind: "wal",
  keptAtMs: 1_760_000_600_000,
  description: "the WAL of 1@1760000000000, which was written to local disk at /var/lib/pico/wal",
  toDelete: "pico admin gc release wal-1@1760000000000",
  effect: "the nodes delete it within ten minutes if it is in their --wal; otherwise delete it by hand",
};

const KeptParams = t.Object({
  name: t.String({ description: "A name from `gc.kept` in `/admin/cluster`.", examples: [RELEASED_EXAMPLE.name] }),
});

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
    })
    .delete("/admin/gc/kept/:name", async ({ params }) => source.releaseKept(params.name), {
      ...requires("update_node_slots"),
      ...audits("release_kept", ({ params }: { params: { name: string } }) => params.name),
      params: KeptParams,
      response: {
        200: response(ReleasedResponse, "What was released", RELEASED_EXAMPLE),
        404: failure("Nothing is kept under this name", 'nothing is kept under the name "wal-1@5"; pico admin gc status lists the names'),
        503: unavailable("This node has not registered yet, or the database does not respond"),
      },
      detail: {
        summary: "Release what is kept after a loss",
        description:
          "After an accepted loss, the cluster keeps the affected write-ahead logs and the orphans, which may hold the only copy of some records. " +
          "It also keeps the orphans if a restore from the mirror finds any. " +
          "The nodes delete a released write-ahead log within ten minutes, if it is in their `--wal`. Released orphans are deleted by a scrub with `deleteOrphans`.",
      },
    });
}
