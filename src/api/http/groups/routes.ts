/** The routes under `/_groups`. Any node serves the list. The others are routed to the owner of the group's hidden stream. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import { GroupAccess } from "../../../services/groups/group-access.ts";
import { type GroupService, groupStreamName } from "../../../services/groups/group-service.ts";
import { parseObject } from "../../../wire/json-object.ts";
import { splitGroupsPath } from "../paths/groups-path.ts";
import { listDocument, readListPage } from "../pipeline/name-list.ts";
import { type Exchange, methodNotAllowed, queryOf } from "../server/exchange.ts";
import { suspendIdleTimer } from "../server/listener.ts";
import { NO_STORE } from "../server/response.ts";
import type { TopicProtocol } from "../topics/topic-protocol.ts";
import { parsePathSegment, readCommit, readHeartbeat, readJoin, readQueryClaim } from "./requests.ts";
import { assignmentDocument, groupDocument, joinDocument } from "./responses.ts";

const BODY_BYTES_MAX = MIB;

type Protocol = Pick<TopicProtocol, "context" | "listener" | "routing" | "respond">;

interface Call {
  readonly protocol: Protocol;
  readonly exchange: Exchange;
  readonly access: GroupAccess;
  /** Applies the token to the streams that the group has. */
  readonly groups: GroupService;
  /** The stored name. */
  readonly group: string;
  /** Empty if the path has none. */
  readonly memberId: string;
}

/** Resolves with the response's document, or with nothing for a 204. */
type Handler = (call: Call) => Promise<unknown>;

/** By route, as in `groups-path.ts`, and then by method. */
export const GROUP_ROUTES: Readonly<Record<string, Readonly<Record<string, Handler>>>> = {
  "": { GET: describe, DELETE: ({ groups, group }) => groups.delete(group) },
  offsets: { GET: offsets, PUT: commit },
  members: { POST: join },
  "members/*": { GET: assignment, DELETE: leave },
  "members/*/heartbeat": { POST: heartbeat },
};

export function serveGroupRequest(protocol: Protocol, exchange: Exchange): MaybePromise<Response> {
  exchange.operation = "other";
  const method = exchange.method === "HEAD" ? "GET" : exchange.method;
  const path = splitGroupsPath(exchange.rawPath);
  if (path.route === null) {
    if (method !== "GET") throw methodNotAllowed(exchange);
    return list(protocol, exchange).then((document) => respond(protocol, exchange, document));
  }
  const route = Object.hasOwn(GROUP_ROUTES, path.route) ? GROUP_ROUTES[path.route] : undefined;
  if (route === undefined) {
    throw new PicoError("not_found", "a group has only /members and /offsets; write a slash in its name as %2F", { what: "path" });
  }
  const handler = route[method];
  if (handler === undefined) throw methodNotAllowed(exchange);
  const access = new GroupAccess(exchange.grant);
  const call = {
    protocol,
    exchange,
    access,
    groups: access.restrict(protocol.context.groups),
    group: access.groupName(parsePathSegment("group name", path.group)),
    memberId: parsePathSegment("member id", path.memberId),
  };
  exchange.gate = protocol.context.gate ?? null;
  return protocol.routing.route(exchange, groupStreamName(call.group), async () => respond(protocol, exchange, await handler(call)));
}

function respond(protocol: Protocol, exchange: Exchange, document: unknown): Response {
  if (document === undefined) return protocol.respond(exchange, 204, null, { "cache-control": NO_STORE });
  return protocol.respond(exchange, 200, JSON.stringify(document), { "content-type": "application/json", "cache-control": NO_STORE });
}

async function list({ context }: Protocol, exchange: Exchange): Promise<object> {
  const query = queryOf(exchange);
  const { after, limit } = readListPage(query);
  const access = new GroupAccess(exchange.grant);
  const found: string[] = [];
  let hasMore = false;
  for (const prefix of access.listedPrefixes(query.get("prefix") ?? "")) {
    const page = await context.groups.list(prefix, after === null ? null : (exchange.grant?.resolve(after) ?? after), limit - found.length);
    found.push(...page.groups);
    hasMore = page.hasMore;
    if (hasMore) break;
  }
  return listDocument(
    found.map((name) => access.listedName(name)),
    hasMore,
  );
}

async function describe({ protocol, access, groups, group }: Call): Promise<object> {
  return groupDocument(access.listedName(group), await groups.describe(group, protocol.listener), access.shown);
}

async function offsets(call: Call): Promise<object> {
  const names = new URLSearchParams(call.exchange.rawQuery).getAll("stream").map((name) => unitName(call, name));
  const found = await call.groups.offsets(call.group, names);
  return { offsets: Object.fromEntries(Array.from(found, ([unit, offset]) => [call.access.shown(unit), offset])) };
}

async function commit(call: Call): Promise<void> {
  const { commits, claim } = readCommit(await readFields(call, '{"offsets": {"/logs": {"position": 5}}}'));
  const resolved = commits.map((each) => ({ ...each, unit: unitName(call, each.unit) }));
  await call.groups.commit(call.group, resolved, claim);
}

function unitName({ protocol, access }: Call, given: string): string {
  return access.unitName(given, (name) => protocol.context.subscriptions.isNameTaken(name));
}

async function join(call: Call): Promise<object> {
  const { access, groups, group } = call;
  const request = readJoin(await readFields(call, '{"subscription": ["/orders"]}'), (name) => access.streamName(name));
  return joinDocument(await holdOpen(call, (signal) => groups.join(group, request, signal)), access.shown);
}

async function assignment({ exchange, access, groups, group, memberId }: Call): Promise<object> {
  return assignmentDocument(await groups.assignment(group, readQueryClaim(memberId, queryOf(exchange), true)), access.shown);
}

function leave({ exchange, groups, group, memberId }: Call): Promise<void> {
  return groups.leave(group, readQueryClaim(memberId, queryOf(exchange), false));
}

async function heartbeat(call: Call): Promise<unknown> {
  const { access, groups, group } = call;
  const { claim, held } = readHeartbeat(call.memberId, await readFields(call, '{"generation": 1}'));
  if (held === null) return groups.heartbeat(group, claim);
  return assignmentDocument(await holdOpen(call, (signal) => groups.awaitAssignment(group, claim, held, signal)), access.shown);
}

async function readFields({ protocol, exchange }: Call, example: string): Promise<Readonly<Record<string, unknown>>> {
  return { ...parseObject(await protocol.context.bodies.read(exchange), example, BODY_BYTES_MAX) };
}

/** The wait counts as a live read, and ends like one when the client leaves or the node stops. */
async function holdOpen<T>({ protocol: { context }, exchange }: Call, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const resume = suspendIdleTimer(context, exchange);
  try {
    return await context.liveReads.wait(exchange.request.signal, wait, exchange.grant);
  } finally {
    resume();
  }
}
