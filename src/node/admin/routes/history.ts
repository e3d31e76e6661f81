/** The last hour of groups, queues and streams, for the dashboard's charts. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { failure } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";
import { listVisible } from "../service/confinement.ts";

const HistoryQuery = t.Object({
  kind: t.Unsafe<"group" | "queue" | "stream">(
    t.String({
      pattern: "^(group|queue|stream)$",
      examples: ["group"],
      description: "A topic is a `stream`.",
      error: "send group, queue or stream",
    }),
  ),
  name: t.Optional(t.String({ description: "Whose samples to return. Without it, the response lists what is growing." })),
});

const HistoryResponse = t.Object({
  samples: t.Array(t.Array(t.Number()), {
    description:
      "Each has its time in ms, then a group's lag; a queue's ready, leased, delayed, age in ms, successes/min and failed attempts/min; or records/s and bytes/s.",
  }),
  growing: t.Array(t.Object({ name: t.String(), value: t.Number(), perMinute: t.Number() }), { description: "Fastest first." }),
  dead: t.Array(t.Object({ name: t.String(), value: t.Number() }), {
    description: "For `queue` without a name, the ten queues that had the most dead letters when they were last sampled.",
  }),
  jobs: t.Optional(
    t.Object(
      {
        queueCount: t.Number({ description: "The queues of the cluster." }),
        sampledCount: t.Number({ description: "Those that the totals include." }),
        trendCount: t.Number({ description: "Those that have been watched for long enough to tell whether they are growing." }),
        ready: t.Number(),
        leased: t.Number(),
        delayed: t.Number(),
        dead: t.Number(),
        succeeded: t.Number(),
      },
      { description: "For `queue` without a name, the totals of the queues when each was last sampled." },
    ),
  ),
  groups: t.Optional(
    t.Object(
      {
        groupCount: t.Number({ description: "The groups of the cluster." }),
        sampledCount: t.Number({
          description: "Those that have been watched for long enough to tell whether they are stalled or falling behind.",
        }),
        stalledCount: t.Number({ description: "Those with a lag of at least 1,000 whose commits do not advance." }),
        stalled: t.Array(t.Object({ name: t.String(), value: t.Number() }), { description: "Up to ten of those, with their lags." }),
      },
      { description: "For `group` without a name, the groups when they were last sampled." },
    ),
  ),
  complete: t.Boolean({ description: "False if a node did not respond, or the token is limited to other streams." }),
});

const NOTHING_KNOWN: typeof HistoryResponse.static = { samples: [], growing: [], dead: [], complete: false };

export function historyRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/history",
    async ({ request, query }) => {
      const grant = grantOf(request);
      const history = source.history();
      if (history === null) return NOTHING_KNOWN;
      if (grant?.isConfined !== true) return history.read(query);
      if (query.kind === "stream") return grant.covers(query.name ?? "") ? history.read(query) : NOTHING_KNOWN;
      return query.name ? NOTHING_KNOWN : history.read(query, await listVisible(source.loadedNode(), grant, query.kind));
    },
    {
      ...requires("cluster_read"),
      query: HistoryQuery,
      response: {
        200: response(HistoryResponse, "The history", { samples: [[1_760_000_010_000, 120]], growing: [], dead: [], complete: true }),
        400: failure("`kind` is invalid", 'kind of the query is "table": send group, queue or stream'),
      },
      detail: {
        summary: "Get the last hour of a group, queue or stream",
        description:
          "Every node keeps its part in memory. Without a name, a token that is limited to some streams gets its own groups or queues.",
      },
    },
  );
}
