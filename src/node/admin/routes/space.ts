/** Lists the streams and topics that take the most space. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { isUnderPrefix } from "../../../domain/auth/matcher.ts";
import { ADMIN_ITEMS_MAX, STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { failure, unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { SPACE_ITEMS_DEFAULT, type Space, SpaceResponse } from "../schemas/space.ts";
import type { AdminService } from "../service/admin-service.ts";

const EXAMPLE: Space = {
  items: [{ name: "/scans", kind: "stream", bytes: 5_031_200, recordBytes: 31_200, payloadBytes: 5_000_000, fileBytes: 0 }],
  count: 1,
  totalBytes: 5_031_200,
  complete: true,
};

const SpaceQuery = t.Object({
  prefix: t.Optional(
    t.String({
      maxLength: STREAM_NAME_BYTES_MAX,
      description: "Lists and counts only the names that begin with this text.",
      error: `send at most ${STREAM_NAME_BYTES_MAX} characters`,
    }),
  ),
  match: t.Optional(
    t.String({
      pattern: "^(segments)?$",
      description: "`segments` makes `prefix` cover whole segments, as in a token: `/a` then covers `/a` and `/a/b`, but not `/ab`.",
      error: "send segments, or leave it out",
    }),
  ),
  limit: t.Optional(
    t.String({
      pattern: `^([1-9][0-9]?|${ADMIN_ITEMS_MAX})$`,
      description: `How many to list: ${SPACE_ITEMS_DEFAULT} by default, and at most ${ADMIN_ITEMS_MAX}.`,
      error: `send a number from 1 to ${ADMIN_ITEMS_MAX}`,
    }),
  ),
});

export function spaceRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/space",
    async ({ request, query }) => {
      const grant = grantOf(request);
      const { prefix = "", match } = query;
      const hasPrefix = (name: string): boolean => (match === "segments" ? isUnderPrefix(prefix, name) : name.startsWith(prefix));
      const includes = (name: string): boolean => hasPrefix(name) && (grant?.isConfined !== true || grant.covers(name));
      const space = await source.space({ limit: Number(query.limit ?? SPACE_ITEMS_DEFAULT), includes });
      // A token that covers a job's output need not cover its queue.
      return grant?.isConfined === true ? { ...space, items: space.items.map(({ resultsOf: _queue, ...item }) => item) } : space;
    },
    {
      ...requires("cluster_read"),
      query: SpaceQuery,
      // As in the Pico protocol, the first value of a repeated parameter counts. Elysia would take the last.
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(Object.keys(SpaceQuery.properties));
      },
      response: {
        200: response(SpaceResponse, "The largest streams and topics", EXAMPLE),
        400: failure("A parameter is invalid", 'invalid parameter limit "0": send a number from 1 to 100'),
        503: unavailable("The metadata is not loaded yet"),
      },
      detail: {
        summary: "List the streams that take the most space",
        description:
          "Estimates their records, payloads and exported files. Each call reads from the store, so do not poll it. " +
          "A token that is limited to some streams sees and counts only those.",
      },
    },
  );
}
