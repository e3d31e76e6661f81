/** What the schemas of requests about subscriptions leave to check: paths relative to a root, globs, URLs, tokens and offsets. */

import type { Static } from "@sinclair/typebox";
import { SUBSCRIPTION_LEASE_MS_DEFAULT } from "../../../domain/limits.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Act, ActName } from "../../../services/audit/acts.ts";
import {
  type Ack,
  type Delivery,
  rejection,
  type SubscriptionConfig,
  type SubscriptionName,
} from "../../../services/subscriptions/subscription-service.ts";
import { invalidMember } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { parseStreamName, reservedSegmentOf } from "../../../wire/stream-name.ts";
import { ISSUED_OFFSET, parseIssuedOffset } from "../server/durable-streams-offset.ts";
import type { Exchange } from "../server/exchange.ts";
import type { FieldReader } from "./framework/call.ts";
import type { NewSubscription } from "./subscription-documents.ts";
import { hasHiddenPart } from "./webhook-url.ts";

const SEGMENT_QUERY = /\?(partition|segment)=\d+$/;

type ConfigReader = FieldReader<Static<typeof NewSubscription>>;

/** The audit log names a subscription by its path on the Durable Streams listener. */
export function subscriptionAct(act: ActName, { root, id }: SubscriptionName, detail?: string): Act {
  return { act, name: `${root}/__ds/subscriptions/${id}`, detail };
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
export function readStreamPaths(root: string, paths: readonly string[]): string[] {
  return [...new Set(paths.map((path) => readStreamPath(root, "each item of streams", path)))].sort();
}

export function readConfig({ root, id }: SubscriptionName, field: ConfigReader): SubscriptionConfig {
  const delivery = readDelivery(root, field);
  const pattern = readPattern(field("pattern") ?? "");
  const streams = readStreamPaths(root, field("streams") ?? []);
  if (pattern === null && streams.length === 0) {
    throw new PicoError("bad_request", 'a subscription needs a pattern, such as "events/*", or a list of streams', { what: "pattern" });
  }
  const leaseTtlMs = field("lease_ttl_ms") ?? SUBSCRIPTION_LEASE_MS_DEFAULT;
  return { root, id, delivery, pattern, streams, leaseTtlMs, description: field("description") ?? null };
}

function readDelivery(root: string, field: ConfigReader): Delivery {
  const type = field("type");
  if (type === "pull-wake") return { type, wakeStream: readStreamPath(root, "wake_stream", field("wake_stream")) };
  return { type, url: readWebhookUrl(field("webhook")?.url) };
}

export function readWebhookUrl(url: string | undefined): string {
  if (url === undefined) throw invalidMember("webhook.url", "a URL such as https://worker.example/hooks", url);
  const parsed = URL.parse(url);
  if (parsed?.protocol !== "https:" && parsed?.protocol !== "http:") {
    throw rejection("WEBHOOK_URL_REJECTED", `webhook.url must be a URL such as https://worker.example/hooks; it is ${quoteInput(url)}`);
  }
  if (hasHiddenPart(parsed)) {
    const problem = `webhook.url ${quoteInput(url)} has *** in place of its credentials or its query`;
    throw rejection("WEBHOOK_URL_REJECTED", `${problem}; give the whole URL`);
  }
  return url;
}

function readPattern(value: string): string | null {
  if (value === "") return null;
  const pattern = value.replace(/^\/+|\/+$/g, "");
  if (pattern === "" || pattern.split("/").some((part) => part.includes("*") && part !== "*" && part !== "**")) {
    throw invalidMember("pattern", "a glob in which * and ** are whole segments, such as events/*; write a literal * as %2A", value);
  }
  // This rejects what could match no name.
  parseStreamName(`/${pattern}`);
  return pattern;
}

export function readToken({ headers }: Exchange): string {
  const [, token] = /^Bearer +(\S+)$/i.exec(headers.authorization ?? "") ?? [];
  if (token !== undefined) return token;
  throw rejection("TOKEN_INVALID", "send the token from the webhook or the claim in the header Authorization: Bearer TOKEN");
}

export function readAck(root: string, ack: JsonObject | null): Ack {
  // A worker may pass back the items of `streams`, which have a `path`.
  const path = ack?.stream ?? ack?.path;
  const [query = ""] = (typeof path === "string" ? SEGMENT_QUERY.exec(path) : null) ?? [];
  const name = readStreamPath(root, "stream", typeof path === "string" ? path.slice(0, path.length - query.length) : path);
  return { unit: name + query, position: readPosition(ack?.offset) };
}

function readPosition(offset: unknown): number {
  if (typeof offset !== "string") throw invalidMember("offset", "a string: a tail_offset, or the Stream-Next-Offset of a read", offset);
  if (ISSUED_OFFSET.test(offset)) return parseIssuedOffset("parameter", "offset", offset).from;
  throw rejection("INVALID_OFFSET", `offset ${quoteInput(offset)} was not issued by this server, so no ack was stored`);
}
