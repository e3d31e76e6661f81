/** `POST /_sys/sign`, in both protocols: makes a short-lived token that a web page can put into a URL. */

import { type Matcher, OPERATION_GROUPS, type Permission } from "../../../lib/auth/scope.ts";
import { PAYLOADS_PATH } from "../../../lib/claim-check.ts";
import { PicoError } from "../../../lib/errors.ts";
import { SIGNED_TOKEN_BYTES_MAX, SIGNED_TOKEN_SECONDS_DEFAULT, SIGNED_TOKEN_SECONDS_MAX } from "../../../lib/limits.ts";
import { parsePayloadPath, payloadPath } from "../../../metadata/state/payload-key.ts";
import type { SignResult } from "../../../services/auth/signer.ts";
import { invalidMember, isWholeNumber, parseObject } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { requirePayload } from "../access/payload-access.ts";
import { audienceOf } from "../pipeline/authorize.ts";
import { type Exchange, methodNotAllowed } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

const EXAMPLE = '{"streams": ["/chat/42"], "ops": ["read"], "ttlSeconds": 600}';
const STREAMS_EXPECTED = 'a list of names and prefixes, such as ["/chat/42", {"prefix": "/rooms/"}]';
const OPERATIONS: readonly Permission[] = [...OPERATION_GROUPS.stream.read, ...OPERATION_GROUPS.stream.write];

export async function serveSign(protocol: TopicProtocol, exchange: Exchange): Promise<Response> {
  const { access, bodies, payloads } = protocol.context;
  const { grant } = exchange;
  if (exchange.method !== "POST") throw methodNotAllowed(exchange);
  if (access === undefined || grant === null) {
    throw new PicoError("bad_request", "this node runs without --auth required, so its URLs need no token", { what: "path" });
  }
  const members: Readonly<Record<string, unknown>> = { ...parseObject(await bodies.read(exchange), EXAMPLE) };
  const { streams, payload, ops = null, ttlSeconds = SIGNED_TOKEN_SECONDS_DEFAULT, ...others } = members;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    throw new PicoError("bad_request", `the body has the unknown member ${quoteInput(unknown)}; send ${EXAMPLE}`, { what: "body" });
  }
  if (!isWholeNumber(ttlSeconds, 1, SIGNED_TOKEN_SECONDS_MAX)) {
    throw invalidMember("ttlSeconds", `a whole number from 1 to ${SIGNED_TOKEN_SECONDS_MAX}`, ttlSeconds);
  }
  const audience = audienceOf(protocol.listener, exchange);
  if (payload !== undefined) {
    if (streams !== undefined || ops !== null) throw invalidMember("payload", "the only member apart from ttlSeconds", payload);
    const path = readPayloadPath(payload);
    await requirePayload(payloads, grant, path);
    // The Durable Streams listener serves no payloads.
    const listener = audience === "durable_streams" ? "pico" : audience;
    return respond(protocol, exchange, await access.signDownload(grant, listener, `${PAYLOADS_PATH}/${path}`, ttlSeconds * 1000));
  }
  if (!Array.isArray(streams) || streams.length === 0) throw invalidMember("streams", STREAMS_EXPECTED, streams);
  const request = { streams: streams.map(readMatcher), ops: ops === null ? null : readOperations(ops), ttlMs: ttlSeconds * 1000, audience };
  const signed = await access.signer.sign(grant, request);
  if (signed.token.length > SIGNED_TOKEN_BYTES_MAX) {
    const message = `the token would have ${signed.token.length} bytes, the limit is ${SIGNED_TOKEN_BYTES_MAX}; name fewer streams, or a prefix`;
    throw new PicoError("bad_request", message, { what: "streams" });
  }
  return respond(protocol, exchange, signed);
}

function respond(protocol: TopicProtocol, exchange: Exchange, signed: SignResult): Response {
  return protocol.respond(exchange, 200, JSON.stringify(signed), { "content-type": "application/json", "cache-control": NO_STORE });
}

/** The token has the signer's whole scope on the path that it names, so that path must be a payload's and nothing else. */
function readPayloadPath(url: unknown): string {
  const prefix = `${PAYLOADS_PATH}/`;
  const name = typeof url === "string" && url.startsWith(prefix) ? parsePayloadPath(url.slice(prefix.length).split("?")[0] ?? "") : null;
  if (name === null) throw invalidMember("payload", `the url of a record's payload, which begins with ${prefix}`, url);
  return payloadPath(name);
}

function readMatcher(value: unknown): Matcher {
  if (typeof value === "string") return { exact: value };
  const [first, ...others] = typeof value === "object" && value !== null ? Object.entries(value) : [];
  const [kind, text]: readonly unknown[] = first ?? [];
  if (others.length === 0 && typeof text === "string") {
    if (kind === "prefix") return { prefix: text };
    if (kind === "exact") return { exact: text };
  }
  throw invalidMember("each item of streams", 'a name, or a prefix such as {"prefix": "/rooms/"}', value);
}

function readOperations(value: unknown): Permission[] {
  const expected = `one of ${OPERATIONS.join(", ")}`;
  if (!Array.isArray(value) || value.length === 0) throw invalidMember("ops", `a list with at least ${expected}`, value);
  return [...new Set<unknown>(value)].map((given) => {
    const operation = OPERATIONS.find((each) => each === given);
    if (operation === undefined) throw invalidMember("each item of ops", expected, given);
    return operation;
  });
}
