/** `GET /_sys/search/{name}`: finds records by key, text, header or field. */

import { Type as t } from "@sinclair/typebox";
import { utf8Encoder } from "../../../lib/bytes.ts";
import type { SearchRequest } from "../../../services/search/search.ts";
import { hidesEndedJobErrors } from "../../../services/streams/ended-job-errors.ts";
import { OneOf } from "../../../wire/schemas/parts.ts";
import { PicoRecord } from "../../../wire/schemas/records.ts";
import { onStream } from "../access/permissions.ts";
import type { Chunks } from "../codec/chunks.ts";
import { decodedChunks } from "../codec/large-records.ts";
import { parseTimeParameter } from "../pipeline/relative-position.ts";
import { respondInPieces } from "../server/large-body.ts";
import { NO_STORE } from "../server/response.ts";
import type { Call } from "./framework/call.ts";
import { failure, invalid, NOT_FOUND } from "./framework/operation-spec.ts";
import { type QueryValues, STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import { Omission, SEARCH_FILTERS } from "./framework/search-filters.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME } } as const;

const SearchPage = t.Object({
  searched: t.Integer({ description: "The offsets that the search has passed since it began." }),
  total: t.Integer({ description: "An estimate of `searched` at the end." }),
  skipped: t.Integer({ description: "The records so far that the search has passed, but could not read." }),
  omissions: t.Array(Omission, { description: "Why records were skipped, and what else the search may have missed." }),
  next: t.Union([t.String(), t.Null()], { description: "The `cursor` that continues the search, or null at its end." }),
  records: t.Array(PicoRecord, { description: "The matches, as in a read with `decode=text`." }),
});

export const SEARCH_QUERY = {
  ...SEARCH_FILTERS,
  of: {
    description: "For a stream of finished jobs: also counts the jobs whose own body `text` or a condition on `.body` cannot read.",
    schema: OneOf(["jobs"], "What the records are"),
  },
  since: { description: "Only records from this time on, in RFC 3339, as a date in UTC or in Unix milliseconds.", schema: t.String() },
  until: { description: "Only records before this time.", schema: t.String() },
  partition: { description: "Only this partition.", schema: t.Integer({ minimum: 0 }) },
  segment: { description: "Only this segment.", schema: t.Integer({ minimum: 0 }) },
  count: { description: "The most matches in this response, 1,000 by default.", schema: t.Integer({ minimum: 1, maximum: 5000 }) },
  cursor: { description: "The `next` of the previous response.", schema: t.String() },
};

const search = routeOf(FAMILY)({
  method: "GET",
  path: "/_sys/search/{name}",
  permission: onStream("view"),
  traffic: "read",
  summary: "Search a stream or topic",
  description: "Searches for a moment, and returns the records that match all filters. Repeat it with `cursor`. Any node can respond.",
  query: SEARCH_QUERY,
  responses: {
    200: {
      description: "Progress and matches",
      schema: SearchPage,
      example: { searched: 9, total: 9, skipped: 0, omissions: [], next: null, records: [] },
    },
    400: invalid("parameter cursor must be the next field of a response; it is x"),
    404: NOT_FOUND,
    409: failure("The stream was deleted and created again", "conflict", "/orders/live was replaced during the search; start again"),
  },
  async handle(call) {
    const { protocol, context, exchange, params } = call;
    const request = await readSearchRequest(call, call.query());
    const found = await context.search.find(params.name, request, exchange.grant?.account, exchange.request.signal);
    await found.decoder.load(found.matches.map(({ record }) => record));
    function* chunks(): Chunks {
      yield utf8Encoder.encode(`${JSON.stringify(found.progress).slice(0, -1)},"records":`);
      yield* decodedChunks(found.matches, found.decoder, "text");
      yield utf8Encoder.encode("}");
    }
    const head = { "content-type": "application/json", "cache-control": NO_STORE };
    // A streamed body would wait until the token has paid for what was searched.
    if (found.matches.length === 0) return { ...found.progress, records: [] };
    return respondInPieces(context.work, exchange, found.matchBytes, chunks(), (body) => protocol.respond(exchange, 200, body, head));
  },
});

export const SEARCH_ROUTES: RouteFamily = { ...FAMILY, routes: [search] };

export async function readSearchRequest(
  { context, exchange, params }: Call<{ readonly name: string }>,
  query: QueryValues<typeof SEARCH_QUERY>,
): Promise<SearchRequest> {
  const { key, text, header = [], where = [], of, since, until, partition, segment = partition, count = 1000, cursor } = query;
  const sinceMs = since === undefined ? null : parseTimeParameter("since", since);
  const untilMs = until === undefined ? null : parseTimeParameter("until", until);
  const terms = { key, text, header, where, isOfJobs: of === "jobs" };
  const hidesErrors = context.queues.outputs.isOutput(params.name)
    ? await context.queues.authorizedBy(exchange.grant).hidesErrors(params.name)
    : hidesEndedJobErrors(exchange.grant, params.name);
  return { terms, segmentId: segment, sinceMs, untilMs, matchesMax: count, cursor, hidesErrors };
}
