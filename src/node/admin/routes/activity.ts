/** The node's recent activity, for the dashboard's charts. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { OFFSET_MAX } from "../../../domain/limits.ts";
import { STRICT_U64_PATTERN } from "../../../wire/integers.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { failure, unavailable } from "../openapi/error-responses.ts";
import { type Activity, ActivityResponse } from "../schemas/activity.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const CACHE_EXAMPLE: Activity["caches"]["log"] = {
  bytes: 1_048_576,
  bytesMax: 209_715_200,
  entries: 2048,
  hits: 900,
  misses: 12,
  evictions: 0,
};

const ACTIVITY_EXAMPLE: Activity = {
  nowMs: 1_760_000_010_500,
  startedAtMs: 1_760_000_000_000,
  intervalMs: 2000,
  samples: [
    {
      atMs: 1_760_000_010_000,
      spanMs: 2000.4,
      appends: 512,
      appendRecords: 2048,
      appendBytes: 524_288,
      reads: 128,
      readRecords: 4096,
      readBytes: 1_048_576,
      refused: 0,
      failed: 0,
      storeReads: 0,
      storeWrites: 12,
      appendP50Ms: 1.25,
      appendP99Ms: 4.5,
      appendMaxMs: 9,
      readP50Ms: 0.0625,
      readP99Ms: 1.5,
      readMaxMs: 3,
      eventLoopDelayMs: 2.5,
    },
  ],
  backlog: {
    walBytes: 1_867_776,
    walBytesMax: 268_435_456,
    unuploadedBytes: 1_048_576,
    undurableBytes: 0,
    segmentsInFlight: 0,
    isStalled: false,
    oldestAgeMs: 8000,
  },
  uploads: { count: 3, failures: 0, objects: 3, bytes: 3_145_728 },
  log: { appliedIndex: 12, lastAppliedAtMs: 1_760_000_009_000, unapplied: 0, waitingCommands: 0, isLeaseHeld: true },
  loops: [
    {
      name: "heartbeat",
      intervalMs: 1000,
      lastSuccessAtMs: 1_760_000_010_000,
      lastFailureAtMs: null,
      lastError: null,
      failures: 0,
    },
  ],
  errors: [{ atMs: 1_760_000_004_000, level: "warn", message: "upload failed; retrying: no space left on device", count: 2 }],
  readers: { longPoll: 2, sse: 8, parked: 10 },
  kafka: { connections: 4, requests: 5120, errors: 2, receivedBytes: 8_388_608, sentBytes: 16_777_216 },
  subscriptions: { count: 3, failingCount: 1, failing: [{ root: "", id: "indexer", error: "the webhook responded with status 500" }] },
  streams: { count: 40, open: 12 },
  caches: { log: CACHE_EXAMPLE, block: { ...CACHE_EXAMPLE, bytesMax: 104_857_600 } },
  disks: [
    {
      path: "/var/lib/pico",
      totalBytes: 10_737_418_240,
      freeBytes: 8_589_934_592,
      reserveBytes: 16_777_216,
      availableBytes: 8_584_691_712,
      isRejectingAppends: false,
    },
  ],
  memory: { residentBytes: 134_217_728, limitBytes: 536_870_912, level: "ok" },
};

const ActivityQuery = t.Object({
  since: t.Optional(
    t.String({
      pattern: STRICT_U64_PATTERN,
      description:
        "Return only the samples that ended after this time, in ms since 1970. All are returned if it is omitted or in the future.",
      examples: ["1760000008000"],
      error: "send a whole number of ms since 1970",
    }),
  ),
});

export function activityRoutes(source: AdminService) {
  return new Elysia({ tags: ["Node"] }).get(
    "/admin/activity",
    ({ request, query }) => source.activity(query.since === undefined ? null : Math.min(Number(query.since), OFFSET_MAX), grantOf(request)),
    {
      ...requires("cluster_read"),
      query: ActivityQuery,
      // As in the Pico protocol, the first value of a repeated parameter counts. Elysia would take the last.
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(["since"]);
      },
      response: {
        200: response(ActivityResponse, "The samples and the current state", ACTIVITY_EXAMPLE),
        400: failure("`since` is not a whole number", 'since of the query is "yesterday": send a whole number of ms since 1970'),
        503: unavailable("Too many of these requests are waiting"),
      },
      detail: {
        summary: "Get this node's activity in the last ten minutes",
        description:
          "Returns rates and latencies in two-second samples, and the current state of the backlog, command log, background loops, live reads and caches. " +
          "It is served from memory, at a cost that does not depend on the streams. Poll it every two seconds, passing the last sample's `atMs` as `since`.",
      },
    },
  );
}
