/** Turns the paths and bodies of requests about subscriptions into checked values. Unknown members of a body are ignored. */

import { PicoError } from "../../../lib/errors.ts";
import {
  STREAM_NAME_BYTES_MAX,
  SUBSCRIPTION_ID_BYTES_MAX,
  SUBSCRIPTION_LEASE_MS_DEFAULT,
  SUBSCRIPTION_LEASE_MS_MAX,
  SUBSCRIPTION_LEASE_MS_MIN,
} from "../../../lib/limits.ts";
import {
  type Ack,
  type Delivery,
  rejection,
  type SubscriptionConfig,
  type SubscriptionName,
  type WakeClaim,
} from "../../../services/subscriptions/subscription-service.ts";
import { invalidMember, isText, isWholeNumber } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { parseStreamName, reservedSegmentOf } from "../../../wire/stream-name.ts";
import { ISSUED_OFFSET, parseIssuedOffset } from "../server/durable-streams-offset.ts";

const TEXT_BYTES_MAX = 4096;
const SEGMENT_QUERY = /\?(partition|segment)=\d+$/;

export type Fields = Readonly<Record<string, unknown>>;

export function parseRoot(raw: string): string {
  return raw === "" ? "" : parseStreamName(raw);
}

export function parseId(raw: string): string {
  const reject = (problem: string) => new PicoError("bad_request", `subscription id ${quoteInput(raw)} ${problem}`, { what: "path" });
  let id: string;
  try {
    id = decodeURIComponent(raw);
  } catch {
    throw reject("has a malformed percent escape, or one that is not UTF-8");
  }
  if (!isText(id, SUBSCRIPTION_ID_BYTES_MAX)) throw reject(`must have 1 to ${SUBSCRIPTION_ID_BYTES_MAX} bytes and no control characters`);
  if (id === "." || id === "..") throw reject("would be removed from a URL by most clients; choose another id");
  return id;
}

/** Returns the name of the stream at a path relative to `root`. Leading slashes are ignored. */
export function readStreamPath(root: string, member: string, value: unknown): string {
  const path = typeof value === "string" ? value.replace(/^\/+/, "") : "";
  if (path === "") throw invalidMember(member, "the path of a stream, such as events/a", value);
  if (path.includes("?")) throw invalidMember(member, "a path without a query (a topic is linked as a whole); write a ? as %3F", value);
  if (/^https?:\/\//i.test(path)) throw invalidMember(member, `a path relative to ${root}/, not a URL`, value);
  const name = parseStreamName(`${root.replace(/[%#]/g, encodeURIComponent)}/${path}`);
  if (reservedSegmentOf(name) !== null) throw invalidMember(member, "the path of a stream, and this one is reserved for the server", value);
  return name;
}

/** Sorted and without duplicates. */
export function readStreamPaths(root: string, value: unknown): string[] {
  if (!Array.isArray(value)) throw invalidMember("streams", 'a list of paths, such as ["events/a"]', value);
  return [...new Set(value.map((path) => readStreamPath(root, "each item of streams", path)))].sort();
}

export function readConfig({ root, id }: SubscriptionName, fields: Fields): SubscriptionConfig {
  const delivery = readDelivery(root, fields);
  const pattern = readPattern(fields.pattern ?? "");
  const streams = readStreamPaths(root, fields.streams ?? []);
  if (pattern === null && streams.length === 0) {
    throw new PicoError("bad_request", 'a subscription needs a pattern, such as "events/*", or a list of streams', { what: "pattern" });
  }
  const leaseTtlMs = fields.lease_ttl_ms ?? SUBSCRIPTION_LEASE_MS_DEFAULT;
  if (!isWholeNumber(leaseTtlMs, SUBSCRIPTION_LEASE_MS_MIN, SUBSCRIPTION_LEASE_MS_MAX)) {
    throw invalidMember("lease_ttl_ms", `a whole number from ${SUBSCRIPTION_LEASE_MS_MIN} to ${SUBSCRIPTION_LEASE_MS_MAX}`, leaseTtlMs);
  }
  const description = fields.description ?? null;
  if (description !== null && (typeof description !== "string" || Buffer.byteLength(description) > TEXT_BYTES_MAX)) {
    throw invalidMember("description", `a string of at most ${TEXT_BYTES_MAX} bytes`, description);
  }
  return { root, id, delivery, pattern, streams, leaseTtlMs, description };
}

function readDelivery(root: string, { type, webhook, wake_stream: wakeStream }: Fields): Delivery {
  if (type === "pull-wake") return { type, wakeStream: readStreamPath(root, "wake_stream", wakeStream) };
  if (type !== "webhook") throw invalidMember("type", '"webhook" or "pull-wake"', type);
  const url = typeof webhook === "object" && webhook !== null && "url" in webhook ? webhook.url : undefined;
  if (!isText(url, TEXT_BYTES_MAX)) throw invalidMember("webhook.url", `a URL of at most ${TEXT_BYTES_MAX} bytes`, url);
  const protocol = URL.parse(url)?.protocol;
  if (protocol === "https:" || protocol === "http:") return { type, url };
  throw rejection("WEBHOOK_URL_REJECTED", `webhook.url must be a URL such as https://worker.example/hooks; it is ${quoteInput(url)}`);
}

function readPattern(value: unknown): string | null {
  if (value === "") return null;
  if (!isText(value, STREAM_NAME_BYTES_MAX)) throw invalidMember("pattern", `a glob of at most ${STREAM_NAME_BYTES_MAX} bytes`, value);
  const pattern = value.replace(/^\/+|\/+$/g, "");
  if (pattern === "" || pattern.split("/").some((part) => part.includes("*") && part !== "*" && part !== "**")) {
    throw invalidMember("pattern", "a glob in which * and ** are whole segments, such as events/*; write a literal * as %2A", value);
  }
  // This rejects what could match no name.
  parseStreamName(`/${pattern}`);
  return pattern;
}

export function readWorker({ worker }: Fields): string {
  if (isText(worker, SUBSCRIPTION_ID_BYTES_MAX)) return worker;
  throw invalidMember("worker", `a name of 1 to ${SUBSCRIPTION_ID_BYTES_MAX} bytes`, worker);
}

export function readToken(authorization: string | undefined): string {
  const [, token] = /^Bearer +(\S+)$/i.exec(authorization ?? "") ?? [];
  if (token !== undefined) return token;
  throw rejection("TOKEN_INVALID", "send the token from the webhook or the claim in the header Authorization: Bearer TOKEN");
}

export function readWakeClaim(token: string, { wake_id: wakeId, generation }: Fields): WakeClaim {
  if (!isText(wakeId, SUBSCRIPTION_ID_BYTES_MAX)) throw invalidMember("wake_id", "that of the webhook or the claim", wakeId);
  if (!isWholeNumber(generation)) throw invalidMember("generation", "that of the webhook or the claim", generation);
  return { wakeId, generation, token };
}

export function readIsDone({ done = null }: Fields): boolean {
  if (done !== null && typeof done !== "boolean") throw invalidMember("done", "true or false", done);
  return done === true;
}

export function readAcks(root: string, fields: Fields): Ack[] {
  const acks = fields.acks ?? [];
  if (!Array.isArray(acks)) throw invalidMember("acks", 'a list such as [{"stream": "events/a", "offset": "..."}]', acks);
  return acks.map((ack: Fields | null): Ack => {
    // A worker may pass back the items of `streams`, which have a `path`.
    const path = ack?.stream ?? ack?.path;
    const [query = ""] = (typeof path === "string" ? SEGMENT_QUERY.exec(path) : null) ?? [];
    const name = readStreamPath(root, "stream", typeof path === "string" ? path.slice(0, path.length - query.length) : path);
    return { unit: name + query, position: readPosition(ack?.offset) };
  });
}

function readPosition(offset: unknown): number {
  if (typeof offset !== "string") throw invalidMember("offset", "a string: a tail_offset, or the Stream-Next-Offset of a read", offset);
  if (ISSUED_OFFSET.test(offset)) return parseIssuedOffset("parameter", "offset", offset).from;
  throw rejection("INVALID_OFFSET", `offset ${quoteInput(offset)} was not issued by this server, so no ack was stored`);
}
