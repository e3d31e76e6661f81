/** What a request needs under auth: the permissions that routes declare, and those of the paths of streams. */
import { type Permission, STREAM_PERMISSIONS } from "../../../domain/auth/scope.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../../wire/header-names.ts";
import { parseStreamName, parseStreamReference, reservedSegmentOf } from "../../../wire/stream-name.ts";
import type { Exchange } from "../server/exchange.ts";

/** The parameters in a route's path by name, still percent-encoded. */
export type RawParameters = Readonly<Record<string, string | undefined>>;

/** Throws unless the grant allows the request. */
export type Check = (grant: Grant, exchange: Exchange, parameters: RawParameters) => void;

/** `open` routes are public, or have a credential of their own that their handler checks. */
export type Rule = Check | "open";

/** Needs each of the operations on the stream that the parameter `{name}` names, or else the whole path. */
export function onStream(...permissions: readonly Permission[]): Check {
  return (grant, exchange, parameters) => {
    const name = streamOf(grant, exchange, parameters);
    if (!grant.allowsAll(permissions, name)) grant.requireAll(permissions, [{ exact: name }]);
  };
}

/** Like `onStream`, but any one of the operations will do. A refusal names one that the token has elsewhere, or else the first. */
export function eitherOnStream(first: Permission, ...others: readonly Permission[]): Check {
  return (grant, exchange, parameters) => {
    const name = streamOf(grant, exchange, parameters);
    const choices = [...others, first];
    if (!grant.allowsAny(choices, name)) grant.require(choices.find((each) => grant.allowsSomewhere(each)) ?? first, name);
  };
}

function streamOf(grant: Grant, { rawPath }: Exchange, parameters: RawParameters): string {
  return grant.resolve(parseStreamName(parameters.name === undefined ? rawPath : `/${parameters.name}`));
}

/** Needs the operation. The handler checks it on the streams, which are in the query, the body or the stored state. */
export function onNamedStreams(permission: Permission): Check {
  return (grant) => grant.require(permission);
}

/** A POST appends, closes or trims. A header that the handler might read either way needs both operations. */
function write(closedHeader: string, trimHeader: string | null): Check {
  return (grant, { rawPath, headers }) => {
    const name = grant.resolve(parseStreamName(rawPath));
    const closed = headers[closedHeader];
    const isTrim = trimHeader !== null && Boolean(headers[trimHeader]);
    const isCloseOnly = isFlagSet(closed) && headers["content-length"] === "0" && !headers[PICO_HEADERS.payload];
    if (isTrim) grant.require("trim", name);
    else if (!isCloseOnly) grant.require("append", name);
    if (closed !== undefined && /true/i.test(closed)) grant.require("close", name);
  };
}

const create = onStream("create");

const createOrFork: Check = (grant, exchange, parameters) => {
  create(grant, exchange, parameters);
  const source = exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom];
  if (source !== undefined) grant.require("view", grant.resolve(parseStreamReference(source)));
};

type ChecksByMethod = Readonly<Record<string, Check>>;

const ROOT: ChecksByMethod = { GET: onNamedStreams("list"), HEAD: onNamedStreams("list") };
const SHARED: ChecksByMethod = { GET: onStream("view"), HEAD: onStream("head"), DELETE: onStream("delete") };
const STREAM: Readonly<Record<ListenerKind, ChecksByMethod>> = {
  pico: { ...SHARED, PUT: create, POST: write(PICO_HEADERS.closed, PICO_HEADERS.trimSeq) },
  durableStreams: { ...SHARED, PUT: createOrFork, POST: write(DURABLE_STREAMS_HEADERS.closed, null) },
};

/**
 * For a request that nothing serves. It is denied to every token that does not have all operations on all streams; that one gets the
 * protocol's own error for an unknown path or method.
 */
export const UNLISTED: Check = (grant, { method }) => {
  if (!allowsEverything(grant)) throw grant.refusal(`does not allow ${method} on this path; check the method and the path`);
};

/** For records that keep their times and subjects, which no other request may choose. */
export const AS_COPIER: Check = (grant) => {
  if (allowsEverything(grant) && grant.mayCopySubjects) return;
  throw grant.refusal("may not copy records; use a stored token that allows every operation on every stream, such as the root token");
};

function allowsEverything(grant: Grant): boolean {
  return STREAM_PERMISSIONS.every((permission) => grant.allowsUnder(permission, "/"));
}

/** Returns the check for a path that is not in the table of routes. */
export function streamPathCheck(listener: ListenerKind, { rawPath, method }: Exchange): Check {
  if (reservedSegmentOf(rawPath) !== null) return UNLISTED;
  return (rawPath === "/" ? ROOT : STREAM[listener])[method] ?? UNLISTED;
}
