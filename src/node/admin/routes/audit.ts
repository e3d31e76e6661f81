/** The recent acts that removed data or changed access, on all nodes. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { Nullable } from "../../../wire/schemas/parts.ts";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";
import { confineActs } from "../service/confinement.ts";

const text = (description: string) => t.String({ description });

const AuditedAct = t.Object({
  atMs: t.Integer({ description: "When it happened, in ms since 1970" }),
  act: text("Such as `delete`, `trim`, `purge_queue` or `revoke_token`"),
  name: text("The stream, topic, queue, group, subscription, token or node"),
  detail: Nullable(text("Such as the trim point, or the old and the new retention"), "if there is none"),
  records: Nullable(t.Integer({ description: "The records that the stream, topic or queue held before" }), "if they were not counted"),
  jobs: t.Optional(t.Integer({ description: "Only for a purge: the jobs or dead letters that it has discarded" })),
  isTopic: t.Boolean({ description: "Whether those records were a topic's" }),
  protocol: text("`pico`, `durable_streams`, `admin`, `kafka` or `sqs`"),
  token: Nullable(text("The id of the caller's token, or of the one that signed it"), "without one, or if you may not list it"),
  subject: Nullable(text("The subject of a signed token"), "if there is none"),
  address: Nullable(text("The client's IP address"), "if it had disconnected"),
  outcome: text("`done`, or `unknown` if the request failed after it may have taken effect"),
  count: t.Integer({ description: "Above 1 for routine acts that are alike. The other fields then describe the latest" }),
  kind: text("Equal for the same act on targets of a similar size and in the same folder. Its format may change"),
  nodeId: t.Integer({ description: "The node whose log has the line" }),
});

const AuditResponse = t.Object(
  {
    acts: t.Array(AuditedAct, { description: "Newest first" }),
    complete: t.Boolean({ description: "False if a node did not respond" }),
  },
  { $id: "RecentActs" },
);

const EXAMPLE: typeof AuditedAct.static = {
  atMs: 1_760_000_010_000,
  act: "delete",
  name: "/orders",
  detail: null,
  records: 120_000,
  isTopic: true,
  protocol: "kafka",
  token: "deploy",
  subject: null,
  address: "10.0.3.7",
  outcome: "done",
  count: 1,
  kind: "delete topic 5 ",
  nodeId: 1,
};

export function auditRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/audit",
    async ({ request }) => {
      const { acts, complete } = await source.recentActs();
      return { acts: confineActs(grantOf(request), acts), complete };
    },
    {
      ...requires("cluster_read"),
      response: { 200: response(AuditResponse, "The recent acts", { acts: [EXAMPLE], complete: true }) },
      detail: {
        summary: "List the recent acts that removed data or changed access",
        description: "Each node keeps up to 200 in memory, from its start on. Its log is the lasting record.",
      },
    },
  );
}
