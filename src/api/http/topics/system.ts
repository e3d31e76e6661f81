/** `GET` and `POST /_sys/topics/{name}`, which show and change a topic's layout, `/_sys/sign`, and the route for messages from other nodes. */
import { PicoError } from "../../../lib/errors.ts";
import { KIB } from "../../../lib/limits.ts";
import { invalidMember, isWholeNumber, parseObject } from "../../../wire/json-object.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import { isLayoutPath, LAYOUT_PATH } from "../paths/layout-path.ts";
import { SIGN_PATH } from "../paths/sign-path.ts";
import { PEER_PATH } from "../proxy/peer-client.ts";
import { absoluteName, type Exchange, queryOf } from "../server/exchange.ts";
import { bodyOf, NO_STORE } from "../server/response.ts";
import { serveSign } from "./sign.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

const RESHAPE_EXAMPLE = '{"split": 3} or {"merge": [4, 5]}';
/** What a message may add to the size of the client's request that it carries: a hash per record, and a header per segment. */
const PEER_OVERHEAD_BYTES = 256 * KIB;

/** Any other request is rejected like one for any reserved name. */
export function isSystemRequest({ rawPath, method, forwarded }: Exchange): boolean {
  if (rawPath === PEER_PATH) return method === "POST" && forwarded !== null;
  if (rawPath === SIGN_PATH) return true;
  return isLayoutPath(rawPath) && (method === "GET" || method === "HEAD" || method === "POST");
}

export function serveSystemRequest(protocol: TopicProtocol, exchange: Exchange): Promise<Response> {
  exchange.operation = "other";
  if (exchange.rawPath === SIGN_PATH) return serveSign(protocol, exchange);
  return exchange.rawPath === PEER_PATH ? servePeer(protocol, exchange) : serveLayout(protocol, exchange);
}

async function serveLayout(protocol: TopicProtocol, exchange: Exchange): Promise<Response> {
  const { topics, bodies } = protocol.context;
  const name = absoluteName(exchange, parseStreamName(exchange.rawPath.slice(LAYOUT_PATH.length)));
  const state = queryOf(exchange).get("state");
  if (state && state !== "active") throw invalidField("parameter", "state", "active, or absent to list sealed segments too", state);
  const listsImports = queryOf(exchange).get("imports");
  if (listsImports && listsImports !== "true") throw invalidField("parameter", "imports", "true, or absent", listsImports);
  if (exchange.method === "POST") await topics.reshape(name, readReshape(await bodies.read(exchange)));
  const layout = await topics.describe(name, protocol.listener, state === "active");
  const document = listsImports ? { ...layout, imports: await topics.importsOf(name, protocol.listener) } : layout;
  return protocol.respond(exchange, 200, JSON.stringify(document), { "content-type": "application/json", "cache-control": NO_STORE });
}

/** Returns the id of the segment to split, or the ids of the two to merge. */
function readReshape(body: Uint8Array): readonly number[] {
  const [first, ...others] = Object.entries(parseObject(body, RESHAPE_EXAMPLE));
  const [member, value]: readonly unknown[] = first ?? [];
  if (others.length > 0 || (member !== "split" && member !== "merge")) {
    throw new PicoError("bad_request", `the body must have exactly one member, as in ${RESHAPE_EXAMPLE}`, { what: "body" });
  }
  if (member === "split") {
    if (isWholeNumber(value)) return [value];
    throw invalidMember(member, "the id of a segment", value);
  }
  if (Array.isArray(value) && value.length === 2 && value[0] !== value[1] && value.every((id) => isWholeNumber(id))) return value;
  throw invalidMember(member, "a list of two different segment ids, such as [4, 5]", value);
}

/** The message may be a wait, which a stop must end. Bodies and waits count against the usual limits. */
async function servePeer({ context }: TopicProtocol, exchange: Exchange): Promise<Response> {
  const message = await context.bodies.read(exchange, PEER_OVERHEAD_BYTES);
  const ended = new AbortController();
  const end = () => ended.abort();
  const signals = [exchange.request.signal, context.stopping];
  for (const signal of signals) signal.addEventListener("abort", end, { once: true });
  if (context.stopping.aborted) end();
  try {
    return new Response(bodyOf(await context.peers.serve(message, ended.signal)), { headers: { "cache-control": NO_STORE } });
  } finally {
    for (const signal of signals) signal.removeEventListener("abort", end);
  }
}
