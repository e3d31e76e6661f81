/** `GET /`: lists streams. */

import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX } from "../../../domain/limits.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { type Job, waitFor } from "../../../lib/async/work-queue.ts";
import { ByteWriter, decodeUtf8, utf8Encoder } from "../../../lib/bytes.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { ListPage, type NameRanges } from "../../../services/streams/listing/list-page.ts";
import type { ListItem } from "../../../services/streams/stream-service.ts";
import { toCount } from "../../../wire/integers.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import { checkFields, invalidField } from "../../../wire/schema-check.ts";
import { listField, storedValue } from "../../../wire/setting.ts";
import { reservedSegmentOf } from "../../../wire/stream-name.ts";
import { HEADER_SETTINGS } from "../../../wire/stream-settings.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";
import { readU64 } from "../server/header-values.ts";
import { bodyOf, NO_STORE } from "../server/response.ts";
import type { PicoContext } from "./context.ts";
import { picoResponse } from "./responses.ts";
import { PICO_LIST_PARAMETERS, picoListQuery } from "./schemas.ts";

/** Streams listed per step. A list that ends within its first step bypasses the work queue. */
const STEP_ITEMS = 32;

/** Lists one page of streams, in byte order of their names. Any node can serve it. */
export function listPico(context: PicoContext, exchange: Exchange): MaybePromise<Response> {
  exchange.operation = "list";
  const query = queryOf(exchange);
  checkFields(picoListQuery, query.pick(PICO_LIST_PARAMETERS));
  const limit = toCount(readU64("parameter", "limit", query.get("limit")) ?? 0n);
  const cursor = query.get("cursor");
  const { grant } = exchange;
  const resolve = (name: string) => grant?.resolve(name) ?? name;
  const startAfter = query.get("start_after");
  const prefix = resolve(query.get("prefix") ?? "/");
  const after = cursor ? decodeListCursor(cursor) : startAfter ? resolve(startAfter) : null;
  const itemsMax = Math.min(limit === 0 ? LIST_LIMIT_DEFAULT : limit, LIST_LIMIT_MAX);
  const ranges = rangesOf(grant, prefix);
  const isOutputWanted = wantedOutputs(query.get("outputs"), prefix);
  const page = new ListPage({ streams: context.service, outputs: context.queues.outputs }, ranges, after, itemsMax, isOutputWanted);
  const respond = (body: Uint8Array) =>
    picoResponse(exchange, 200, bodyOf(body), { "content-type": "application/json", "cache-control": NO_STORE });
  const finish = (first: readonly ListItem[]): MaybePromise<Response> => {
    const body = new ListBody(grant);
    body.add(first);
    if (page.isEnded) return respond(body.finish(page.next));
    const lane = itemsMax > LIST_LIMIT_DEFAULT ? "largeList" : "list";
    return context.work.run(lane, listRest(page, body), exchange.request.signal).then(respond);
  };
  const first = page.nextPart(STEP_ITEMS);
  return first instanceof Promise ? first.then(finish) : finish(first);
}

/** Without the parameter, a request asks for the outputs of jobs by a prefix that names their folder, or lies within it. */
function wantedOutputs(parameter: string | undefined, prefix: string): (name: string) => boolean {
  if (parameter) return () => parameter === "true";
  return (name) => prefix.startsWith(name.slice(0, name.lastIndexOf("/")));
}

/** A token that covers a name, but not all that begin with it, sees that one, and those below it if it covers them. */
function rangesOf(grant: Grant | null, prefix: string): NameRanges {
  if (grant === null || grant.allowsUnder("list", prefix || "/")) return [{ prefix, isExact: false }];
  const itself = { prefix, isExact: true };
  const below = { prefix: `${prefix}/`, isExact: false };
  if (grant.allows("list", prefix)) return grant.allowsUnder("list", below.prefix) ? [itself, below] : [itself];
  if (grant.covers(prefix)) throw grant.refusal(`does not allow the operation list on the prefix ${JSON.stringify(prefix)}`);
  throw grant.notCovered(`the prefix ${JSON.stringify(prefix || "/")}; grant that, or list a longer prefix`, [prefix]);
}

function* listRest(page: ListPage, body: ListBody): Job<Uint8Array> {
  while (!page.isEnded) {
    yield;
    body.add(yield* waitFor(page.nextPart(STEP_ITEMS)));
  }
  return body.finish(page.next);
}

/** The JSON of a list, encoded as its parts arrive. */
class ListBody {
  readonly #out = new ByteWriter();
  #isEmpty = true;

  constructor(private readonly grant: Grant | null) {
    this.#write('{"items":[');
  }

  add(items: readonly ListItem[]): void {
    const shown = items
      .filter((item) => reservedSegmentOf(item.name) === null)
      .map((item) => encodeItem(listedName(this.grant, item.name), item));
    if (shown.length === 0) return;
    this.#write((this.#isEmpty ? "" : ",") + shown.join(","));
    this.#isEmpty = false;
  }

  /** `next` is the name after which the list continues, or null at its end. */
  finish(next: string | null): Uint8Array {
    this.#write(next === null ? "]}" : `],"next":"${encodeListCursor(next)}"}`);
    return this.#out.written();
  }

  #write(text: string): void {
    this.#out.bytes(utf8Encoder.encode(text));
  }
}

/** An automatic prefix is left out, with its last slash if it has one. */
function listedName(grant: Grant | null, name: string): string {
  const relative = grant?.relative(name) ?? name;
  return relative === name ? name : name.slice(grant?.namePrefix?.length);
}

/** Builds the JSON by hand, because a TTL can be any u64, which a JavaScript number cannot represent. */
function encodeItem(name: string, item: ListItem): string {
  const { contentType, ttlSeconds, expiresAtMs } = item.settings;
  let text = `{"name":${JSON.stringify(name)},"content_type":${JSON.stringify(contentType)},"partitions":${item.topic?.active.length ?? 1},"closed":${item.isClosed}`;
  const scaling = item.topic?.scaling ?? null;
  if (scaling !== null) text += `,"min_segments":${scaling.minSegments},"max_segments":${scaling.maxSegments}`;
  if (ttlSeconds !== null) text += `,"ttl":${ttlSeconds}`;
  if (expiresAtMs !== null) text += `,"expires_at":"${formatTimestamp(expiresAtMs)}"`;
  for (const setting of HEADER_SETTINGS) {
    const value = storedValue(setting, item.settings);
    if (value !== setting.default) text += `,"${listField(setting)}":${JSON.stringify(value)}`;
  }
  if (item.startOffset !== null) text += `,"start_seq":${item.startOffset}`;
  if (item.nextOffset !== null) text += `,"next_seq":${item.nextOffset}`;
  return `${text}}`;
}

function encodeListCursor(name: string): string {
  return utf8Encoder.encode(name).toBase64({ alphabet: "base64url", omitPadding: true });
}

function decodeListCursor(cursor: string): string {
  const name = /^[A-Za-z0-9_-]+$/.test(cursor) ? decodeBase64Url(cursor) : null;
  if (name?.startsWith("/")) return name;
  throw invalidField("parameter", "cursor", "the next field of the previous response", cursor);
}

function decodeBase64Url(text: string): string | null {
  try {
    return decodeUtf8(Uint8Array.fromBase64(text, { alphabet: "base64url" }));
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw new PicoError("internal", "a list cursor could not be decoded", {}, error);
  }
}
