/**
 * What each route of the two stream protocols needs under auth. A route that is not listed is denied to every token that does not have
 * all operations on all streams; that one gets the protocol's own error for an unknown path or method.
 */

import { OPERATION_GROUPS, type Permission } from "../../../lib/auth/scope.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { requireConsume } from "../../../services/groups/group-access.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../../wire/header-names.ts";
import { parseStreamName, parseStreamReference } from "../../../wire/stream-name.ts";
import type { Exchange } from "../server/exchange.ts";

/** Throws unless the grant allows the request. `target` is the part of the path that names the stream or root, still encoded. */
export type Check = (grant: Grant, target: string, exchange: Exchange) => void;

/** `open` routes are public, or have a credential of their own that their handler checks. */
export type Rule = Check | "open";

/** By route, and then by method. */
export type RouteTable = Readonly<Record<string, Readonly<Record<string, Rule>>>>;

const STREAM_PERMISSIONS: readonly Permission[] = [...OPERATION_GROUPS.stream.read, ...OPERATION_GROUPS.stream.write];

/** Needs each of the operations on the stream in the path. */
function onStream(...permissions: readonly Permission[]): Check {
  return (grant, target) => {
    const name = grant.resolve(parseStreamName(target));
    for (const permission of permissions) grant.require(permission, name);
  };
}

/** Needs the operation. The handler checks the streams, which are in the query, the body or the stored state. */
function onNamedStreams(permission: Permission): Check {
  return (grant) => grant.require(permission);
}

const readable = (rule: Rule): Record<string, Rule> => ({ GET: rule, HEAD: rule });

/** A POST appends, closes or trims. A header that the handler might read either way needs both operations. */
function write(closedHeader: string, trimHeader: string | null): Check {
  return (grant, target, { headers }) => {
    const name = grant.resolve(parseStreamName(target));
    const closed = headers[closedHeader];
    const isTrim = trimHeader !== null && Boolean(headers[trimHeader]);
    const isCloseOnly = isFlagSet(closed) && headers["content-length"] === "0" && !headers[PICO_HEADERS.payload];
    if (isTrim) grant.require("trim", name);
    else if (!isCloseOnly) grant.require("append", name);
    if (closed !== undefined && /true/i.test(closed)) grant.require("close", name);
  };
}

const create = onStream("create");

const createOrFork: Check = (grant, target, exchange) => {
  create(grant, target, exchange);
  const source = exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom];
  if (source !== undefined) grant.require("read", grant.resolve(parseStreamReference(source)));
};

const consume: Check = requireConsume;

/** A subscription can link any stream under its root, so the token must cover the root. Roots are always absolute. */
function underRoot(permission: Permission): Check {
  return (grant, root, exchange) => {
    consume(grant, root, exchange);
    grant.require(permission);
    const prefix = `${root === "" ? "" : parseStreamName(root)}/`;
    if (!grant.coversPrefix(prefix)) throw grant.notCovered(`all streams under ${JSON.stringify(prefix)}, the path before __ds`);
  };
}

/** Checked by `Signer`. */
const sign: Check = () => {};

const SHARED_ROUTES: RouteTable = {
  // A shorter retention trims.
  "/_streams/{name}": { ...readable(onStream("head")), PATCH: onStream("create", "trim"), POST: onStream("append") },
  "/_sys/topics/{name}": { ...readable(onStream("head")), POST: onStream("create") },
  "/_sys/sign": { POST: sign },
  // The cluster secret.
  "/_sys/peer": { POST: "open" },
};

const STREAM_READS: Readonly<Record<string, Rule>> = { GET: onStream("read"), HEAD: onStream("head") };

export const STREAM_ROUTES: Readonly<Record<ListenerKind, RouteTable>> = {
  pico: {
    ...SHARED_ROUTES,
    "/": readable(onNamedStreams("list")),
    "/{name}": { ...STREAM_READS, PUT: create, POST: write(PICO_HEADERS.closed, PICO_HEADERS.trimSeq), DELETE: onStream("delete") },
    "/_sys/payloads": { POST: onNamedStreams("append") },
    // An upload has the ticket of its reservation.
    "/_sys/payloads/{path}": { ...readable(onNamedStreams("read")), PUT: "open" },
    "/_groups": readable(consume),
    "/_groups/*": { ...readable(consume), DELETE: consume },
    "/_groups/*/offsets": { ...readable(consume), PUT: consume },
    "/_groups/*/members": { POST: consume },
    "/_groups/*/members/*": { ...readable(consume), DELETE: consume },
    "/_groups/*/members/*/heartbeat": { POST: consume },
  },
  durableStreams: {
    ...SHARED_ROUTES,
    // It only says that there is no list.
    "/": readable(onNamedStreams("list")),
    "/{name}": { ...STREAM_READS, PUT: createOrFork, POST: write(DURABLE_STREAMS_HEADERS.closed, null), DELETE: onStream("delete") },
    "/__ds/jwks.json": readable("open"),
    "/__ds/subscriptions": readable(underRoot("read")),
    "/__ds/subscriptions/*": { ...readable(underRoot("read")), PUT: underRoot("create"), DELETE: underRoot("delete") },
    "/__ds/subscriptions/*/streams": { POST: underRoot("create") },
    "/__ds/subscriptions/*/streams/*": { DELETE: underRoot("create") },
    "/__ds/subscriptions/*/claim": { POST: underRoot("read") },
    // The token of the wake.
    "/__ds/subscriptions/*/ack": { POST: "open" },
    "/__ds/subscriptions/*/callback": { POST: "open" },
    "/__ds/subscriptions/*/release": { POST: "open" },
  },
};

export const UNLISTED: Check = (grant, _, { method }) => {
  if (grant.coversAllStreams && STREAM_PERMISSIONS.every((permission) => grant.allows(permission))) return;
  throw grant.refusal(`does not allow ${method} on this path; check the method and the path`);
};
