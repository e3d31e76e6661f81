/** Lets a cluster that comes from a backup write to its files root. */
import { Elysia } from "elysia";
import { jsonBody } from "../http/json-body.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, invalidBody, unavailable } from "../openapi/error-responses.ts";
import { FilesClaimRequest, FilesClaimResponse } from "../schemas/files.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

export function filesRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).post("/admin/files", () => source.claimFilesRoot(), {
    ...requires("update_node_slots"),
    ...jsonBody(FilesClaimRequest, {
      description: "The confirmation",
      example: { claim: true },
      ifEmpty: { send: '{"claim": true}' },
    }),
    response: {
      200: response(FilesClaimResponse, "The cluster may write there", { root: "s3://lake/pico", isNew: true }),
      400: invalidBody("claim: Expected true"),
      413: BODY_TOO_LARGE,
      503: unavailable("This node is not serving, or the database does not respond"),
    },
    detail: {
      summary: "Claim the files root",
      description:
        "A cluster that comes from a backup exports nothing to a `--files` that may be its original's, until this confirms that no other cluster writes there. " +
        "It then takes the tables there back to the backup.",
    },
  });
}
