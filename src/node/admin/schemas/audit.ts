/** The response of `GET /admin/audit`. */
import { Type as t } from "@sinclair/typebox";
import { Nullable } from "../../../wire/schemas/parts.ts";

const text = (description: string) => t.String({ description });

export const AuditedAct = t.Object({
  atMs: t.Integer({ description: "When it happened, in ms since 1970" }),
  act: text("Such as `delete`, `trim`, `purge_queue` or `revoke_token`"),
  name: text("The stream, topic, queue, group, subscription, token or node"),
  detail: Nullable(text("Such as the trim point, or the old and the new retention"), "if there is none"),
  records: Nullable(t.Integer({ description: "The records that the stream, topic or queue held before" }), "if they were not counted"),
  mayHaveGaps: t.Optional(t.Literal(true, { description: "Present if `records` may include erased, compacted or aborted records" })),
  jobs: t.Optional(t.Integer({ description: "The jobs that a purge has discarded, or that a redrive or a retry has changed" })),
  isTopic: t.Boolean({ description: "Whether those records were a topic's" }),
  protocol: text("`pico`, `durable_streams`, `admin`, `kafka` or `sqs`"),
  token: Nullable(text("The id of the caller's token, or of the one that signed it"), "without one, or if you may not list it"),
  subject: Nullable(text("The subject of a signed token, or a provider's user"), "if there is none"),
  user: t.Optional(text("The login, address or name of a provider's user. Absent if their token has none, or if the caller is hidden")),
  isCallerHidden: t.Optional(t.Boolean({ description: "True if `token` and `subject` are null because you may not list that token" })),
  address: Nullable(text("The client's IP address"), "if it had disconnected"),
  outcome: text("`done`, or `unknown` if the request failed after it may have taken effect"),
  count: t.Integer({ description: "Above 1 for routine acts that are alike. The other fields then describe the latest" }),
  kind: text("Equal for the same act on targets of a similar size and in the same folder. Its format may change"),
  nodeId: t.Integer({ description: "The node whose log has the line" }),
});

export const AuditResponse = t.Object(
  {
    acts: t.Array(AuditedAct, { description: "Newest first" }),
    complete: t.Boolean({ description: "False if a node did not respond" }),
  },
  { $id: "RecentActs" },
);
