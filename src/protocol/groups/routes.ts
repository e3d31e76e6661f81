/** The routes under `/_groups`. Any node serves the list. The others are routed to the owner of the group's hidden stream. */
import { groupStreamName } from "../../groups/group-service.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/limits.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { type Exchange, methodNotAllowed, queryOf } from "../http/exchange.ts";
import { suspendIdleTimer } from "../http/listener.ts";
import { NO_STORE } from "../http/response.ts";
import { splitGroupsPath } from "../pipeline/groups-path.ts";
import { listDocument, readListPage } from "../pipeline/name-list.ts";
import { parseObject } from "../topics/json-object.ts";
import type { TopicProtocol } from "../topics/topic-protocol.ts";
import { parsePathSegment, readCommit, readHeartbeat, readJoin, readQueryClaim } from "./requests.ts";
import { assignmentDocument, groupDocument, joinDocument } from "./responses.ts";

const BODY_BYTES_MAX = MIB;

type Protocol = Pick<TopicProtocol, "context" | "listener" | "routing" | "respond">;

interface Call {
  readonly protocol: Protocol;
  readonly exchange: Exchange;
  readonly group: string;
  /** Empty if the path has none. */
  readonly memberId: string;
}

/** Resolves with the response's document, or with nothing for a 204. */
type Handler = (call: Call) => Promise<unknown>;

/** By route, as in `groups-path.ts`, and then by method. */
const ROUTES: Readonly<Record<string, Readonly<Record<string, Handler>>>> = {
  "": { GET: describe, DELETE: ({ protocol, group }) => protocol.context.groups.delete(group) },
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
  const route = Object.hasOwn(ROUTES, path.route) ? ROUTES[path.route] : undefined;
  if (route === undefined) {
    throw new PicoError("not_found", "a group has only /members and /offsets; write a slash in its name as %2F", { what: "path" });
  }
  const handler = route[method];
  if (handler === undefined) throw methodNotAllowed(exchange);
  const call = {
    protocol,
    exchange,
    group: parsePathSegment("group name", path.group),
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
  const { groups, hasMore } = await context.groups.list(query.get("prefix") ?? "", after, limit);
  return listDocument(groups, hasMore);
}

async function describe({ protocol, group }: Call): Promise<object> {
  return groupDocument(group, await protocol.context.groups.describe(group, protocol.listener));
}

async function offsets({ protocol, exchange, group }: Call): Promise<object> {
  const names = new URLSearchParams(exchange.rawQuery).getAll("stream");
  return { offsets: Object.fromEntries(await protocol.context.groups.offsets(group, names)) };
}

async function commit(call: Call): Promise<void> {
  const { commits, claim } = readCommit(await readFields(call, '{"offsets": {"/logs": {"position": 5}}}'));
  await call.protocol.context.groups.commit(call.group, commits, claim);
}

async function join(call: Call): Promise<object> {
  const request = readJoin(await readFields(call, '{"subscription": ["/orders"]}'));
  return joinDocument(await holdOpen(call, (signal) => call.protocol.context.groups.join(call.group, request, signal)));
}

async function assignment({ protocol, exchange, group, memberId }: Call): Promise<object> {
  return assignmentDocument(await protocol.context.groups.assignment(group, readQueryClaim(memberId, queryOf(exchange), true)));
}

function leave({ protocol, exchange, group, memberId }: Call): Promise<void> {
  return protocol.context.groups.leave(group, readQueryClaim(memberId, queryOf(exchange), false));
}

async function heartbeat(call: Call): Promise<unknown> {
  const { groups } = call.protocol.context;
  const { claim, held } = readHeartbeat(call.memberId, await readFields(call, '{"generation": 1}'));
  if (held === null) return groups.heartbeat(call.group, claim);
  return assignmentDocument(await holdOpen(call, (signal) => groups.awaitAssignment(call.group, claim, held, signal)));
}

async function readFields({ protocol, exchange }: Call, example: string): Promise<Readonly<Record<string, unknown>>> {
  return { ...parseObject(await protocol.context.bodies.read(exchange), example, BODY_BYTES_MAX) };
}

/** The wait counts as a live read, and ends like one when the client leaves or the node stops. */
async function holdOpen<T>({ protocol: { context }, exchange }: Call, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const resume = suspendIdleTimer(context, exchange);
  try {
    return await context.liveReads.wait(exchange.request.signal, wait);
  } finally {
    resume();
  }
}
