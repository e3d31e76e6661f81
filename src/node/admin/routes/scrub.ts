/** Starts a scrub, which compares the object store with the metadata, and reports its progress and findings. */
import type { Static } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { SCRUB_AGE_SECONDS_DEFAULT } from "../../../domain/limits.ts";
import { grantOf } from "../http/api-request.ts";
import { jsonBody } from "../http/json-body.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, failure, invalidBody, unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { ScrubResponse, type ScrubRunResponse, StartScrubRequest } from "../schemas/scrub.ts";
import type { AdminService } from "../service/admin-service.ts";

const ALREADY_RUNNING = "a scrub is already running on this node; GET /admin/scrub shows its progress";

const NONE = { count: 0, items: [] };
const RUN_EXAMPLE: ScrubRunResponse = {
  by: "operator",
  verify: true,
  deleteOrphans: false,
  minAgeSeconds: SCRUB_AGE_SECONDS_DEFAULT,
  startedAtMs: 1_760_000_000_000,
  endedAtMs: 1_760_000_004_000,
  outcome: "sound",
  error: null,
  progress: { phase: "done", done: 0, total: null },
  keys: 5,
  bytes: 4_194_560,
  liveObjects: 3,
  verified: { count: 3, bytes: 4_194_304 },
  missing: NONE,
  wrongSize: NONE,
  damaged: NONE,
  orphans: {
    count: 1,
    items: [{ key: "picomq/data/9f1c0a7d52e4b386/7", bytes: 200, modifiedAtMs: 1_759_900_000_000, reason: "removed_object" }],
  },
  orphanBytes: 200,
  unexplained: NONE,
  deleted: { count: 0, bytes: 0 },
  tooYoung: 0,
  refused: NONE,
  nothingDeletedBecause: null,
};
const DONE_EXAMPLE: Static<typeof ScrubResponse> = { running: false, intervalSeconds: 86_400, run: RUN_EXAMPLE };
const STARTED_EXAMPLE: Static<typeof ScrubResponse> = {
  running: true,
  intervalSeconds: 86_400,
  run: {
    ...RUN_EXAMPLE,
    endedAtMs: null,
    outcome: "running",
    progress: { phase: "list", done: 0, total: null },
    keys: 0,
    bytes: 0,
    liveObjects: 0,
    verified: { count: 0, bytes: 0 },
    orphans: NONE,
    orphanBytes: 0,
  },
};

export function scrubRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] })
    .get("/admin/scrub", ({ request }) => source.scrub(grantOf(request)), {
      ...requires(["cluster_read", "update_node_slots"]),
      response: { 200: response(ScrubResponse, "The scrub; `run` is null if none has run", DONE_EXAMPLE) },
      detail: {
        summary: "Get this node's latest scrub",
        description:
          "Returns the progress of the scrub that is running on this node, or the findings of the last one. Each list has its first 100 items and the total count.",
      },
    })
    .post(
      "/admin/scrub",
      ({ body, status }) => {
        const scrub = source.startScrub(body);
        return scrub === null ? status(409, { error: ALREADY_RUNNING }) : status(202, scrub);
      },
      {
        ...requires("update_node_slots"),
        ...jsonBody(StartScrubRequest, {
          description: "What to do in addition to the comparison. An empty body is the same as `{}`.",
          example: { verify: true },
          ifEmpty: { default: {} },
        }),
        response: {
          202: response(ScrubResponse, "The scrub has started", STARTED_EXAMPLE),
          400: invalidBody("minAgeSeconds of the body is 5: Expected integer to be greater or equal to 1800"),
          409: failure("A scrub is already running on this node", ALREADY_RUNNING),
          413: BODY_TOO_LARGE,
          503: unavailable("This node is not serving yet, or no longer serving"),
        },
        detail: {
          summary: "Start a scrub",
          description:
            "Compares all keys under the cluster's prefix with the metadata, in the background on this node. With `verify` it reads every live data object, at up to 64 MiB per second. " +
            "It changes nothing unless `deleteOrphans` is set, which deletes the keys that are certainly unreferenced.",
        },
      },
    );
}
