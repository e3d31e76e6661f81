/**
 * `/_sys/matches/{name}`, with which the dashboard saves all matches of a search. A page could not hold them, so the browser downloads
 * them from a link. They have the columns of an export, which `pico import` reads back.
 */
import { Type as t } from "@sinclair/typebox";
import { attachmentOf } from "../../../domain/file-name.ts";
import type { Release } from "../../../domain/memory/response-budget.ts";
import { sleep } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { MatchLines } from "../../../services/export/match-lines.ts";
import type { SearchRequest } from "../../../services/search/search.ts";
import { OneOf } from "../../../wire/schemas/parts.ts";
import { onStream } from "../access/permissions.ts";
import { audienceOf } from "../access/request-authenticator.ts";
import { breakOff } from "../server/broken-body.ts";
import { targetOf } from "../server/exchange.ts";
import { suspendIdleTimer } from "../server/listener.ts";
import { NO_STORE } from "../server/response.ts";
import { budgetOf, pacedBody } from "../server/response-budget.ts";
import type { Call } from "./framework/call.ts";
import { ANY_CONTENT, NOT_FOUND } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import { readSearchRequest, SEARCH_QUERY } from "./search.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME }, isInternal: true } as const;
const PATH = "/_sys/matches/{name}";

const route = routeOf(FAMILY);

const link = route({
  method: "POST",
  path: PATH,
  isRepeatable: true,
  permission: onStream("view"),
  summary: "Get a link to the matches of a search",
  description: "Returns the same path and query with an `access_token`, which is valid for long enough to start the download.",
  responses: { 200: { description: "The link", schema: t.Object({ url: t.String() }), example: { url: "/_sys/matches/orders?key=a" } } },
  async handle({ protocol, context: { access }, exchange }) {
    if (access === "auth_off") return { url: targetOf(exchange) };
    return { url: await access.redirectTarget({ ...exchange, method: "GET" }, audienceOf(protocol.listener, exchange)) };
  },
});

const download = route({
  method: "GET",
  path: PATH,
  permission: onStream("view"),
  traffic: "read",
  summary: "Download the matches of a search",
  description: "Searches to the end, and streams the matches as JSON Lines. Any failure cuts the connection.",
  query: {
    ...SEARCH_QUERY,
    partial: {
      description: "`true` leaves out the records that cannot be searched. Otherwise they are a failure.",
      schema: OneOf(["true"], "Whether the file may be partial"),
    },
  },
  responses: { 200: { description: "The matches, as an attachment", contents: ANY_CONTENT }, 404: NOT_FOUND },
  async handle(call) {
    const { protocol, exchange, params } = call;
    const { partial, ...query } = call.query();
    const mayOmit = partial === "true";
    const body = await streamMatches(call, await readSearchRequest(call, query), { mayOmit });
    return protocol.respond(exchange, 200, body, {
      "content-type": "application/jsonl",
      "content-disposition": attachmentOf(`${params.name.slice(1).replaceAll("/", ".")}-${mayOmit ? "partial-" : ""}matches.jsonl`),
      "content-security-policy": "sandbox",
      "cache-control": NO_STORE,
    });
  },
});

export const MATCHES_ROUTES: RouteFamily = { ...FAMILY, routes: [link, download] };

/**
 * Searches further only once the client has taken the last part, so one part is in memory at a time. The first step comes before the
 * response, so that an invalid search gets its status.
 */
async function streamMatches(
  { context, exchange, params: { name } }: Call<{ readonly name: string }>,
  request: SearchRequest,
  { mayOmit }: { readonly mayOmit: boolean },
): Promise<ReadableStream<Uint8Array>> {
  const { grant } = exchange;
  const { signal } = exchange.request;
  const lines = new MatchLines(context.payloads.keyPrefix);
  let cursor: string | null | undefined = request.cursor;
  let release: Release = null;

  async function searchFrom(from: string | undefined): Promise<Uint8Array> {
    if (context.stopping.aborted) throw unavailable("the node is stopping");
    const waitMs = grant?.account.charge("read", 0) ?? 0;
    if (waitMs > 0) await sleep(context.clock, waitMs, signal);
    signal.throwIfAborted();
    grant?.checkValid();
    const found = await context.search.find(name, { ...request, cursor: from }, grant?.account, signal);
    const [omission] = found.progress.omissions;
    if (omission !== undefined && !mayOmit) {
      throw new PicoError("conflict", `the file may lack matches, which needs partial=true: ${omission.message}`);
    }
    await found.decoder.load(found.matches.map(({ record }) => record));
    cursor = found.progress.next;
    return context.work.run("page", lines.encode(found));
  }

  let part = await searchFrom(request.cursor);
  return pacedBody({
    async pull(controller) {
      release?.();
      // Matches may be far apart.
      const resumeIdleTimer = suspendIdleTimer(context, exchange);
      try {
        while (part.length === 0 && cursor !== null) part = await searchFrom(cursor);
        if (signal.aborted) return;
        if (part.length === 0) return controller.close();
        release = budgetOf(exchange).reserveRegardless(part.length);
        controller.enqueue(part);
        part = new Uint8Array();
      } catch (error) {
        if (!signal.aborted) breakOff(controller, error);
      } finally {
        resumeIdleTimer();
      }
    },
    cancel: () => release?.(),
  });
}
