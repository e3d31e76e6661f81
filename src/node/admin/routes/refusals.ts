/** Tells a caller what its token may not do with one stream, queue, group or root of subscriptions. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { NAMED_KINDS, type Named, namedChecks } from "../../../api/http/routes/named-refusals.ts";
import { findRefusals } from "../../../api/http/routes/refusals.ts";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { OneOf } from "../../../wire/schemas/parts.ts";
import { checkStreamName } from "../../../wire/stream-name.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { PICO_PATH } from "../http/pico-mount.ts";
import { requires } from "../http/route-permissions.ts";
import { failure, unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";
import { checkConfinement } from "../service/confinement.ts";

const RefusalsQuery = t.Object({
  kind: {
    ...OneOf(NAMED_KINDS, "A topic is a `stream`. `root` stands for the subscriptions under a root."),
    examples: ["queue"],
    error: `send one of ${NAMED_KINDS.join(", ")}`,
  },
  name: t.Optional(
    t.String({
      maxLength: STREAM_NAME_BYTES_MAX,
      description: "As the token's requests would name it. Only a root may be empty.",
      examples: ["emails"],
      error: `send at most ${STREAM_NAME_BYTES_MAX} characters`,
    }),
  ),
});

const RefusalsResponse = t.Object(
  {
    refusals: t.Record(t.String(), t.String(), {
      description: "The requests about it that the token may not send, with the reasons. They are named as in `/admin/identity`",
    }),
  },
  { $id: "Refusals" },
);

const EXAMPLE = { refusals: { "POST /pico/_sys/queues/{queue}/purge": 'token "worker" does not allow the operation trim' } };

export function refusalRoutes(source: AdminService) {
  return new Elysia({ tags: ["Tokens"] }).get(
    "/admin/refusals",
    async ({ request, query: { kind, name = "" } }) => {
      if (kind === "stream" || (kind === "root" && name !== "")) checkStreamName(name);
      const grant = grantOf(request);
      return { refusals: grant === null ? {} : await refusalsOf(source, grant, { kind, name }) };
    },
    {
      ...requires("any"),
      query: RefusalsQuery,
      // As in the Pico protocol, the first value of a repeated parameter counts. Elysia would take the last.
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(Object.keys(RefusalsQuery.properties)) as typeof context.query;
      },
      response: {
        200: response(RefusalsResponse, "What the token may not do", EXAMPLE),
        400: failure("A parameter is invalid", 'kind of the query is "table": send one of stream, queue, group, root'),
        503: unavailable("The metadata is not loaded yet"),
      },
      detail: {
        summary: "List what the caller may not do with one stream, queue or group",
        description:
          "Any token with the audience `admin` may ask. A request that is not listed can still be refused for what its body asks.",
      },
    },
  );
}

async function refusalsOf(source: AdminService, grant: Grant, named: Named): Promise<Record<string, string>> {
  const { metadata, groups } = source.loadedNode();
  const checks = await namedChecks({ view: metadata.view, groups }, grant, named, PICO_PATH);
  if (named.kind !== "stream") return findRefusals(checks);
  const inspect = (): void => {
    grant.require("stream_inspect");
    checkConfinement(grant, named.name);
  };
  return findRefusals([...checks, { request: "GET /admin/streams/{name}", run: inspect }]);
}
