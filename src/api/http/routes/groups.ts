/** The routes under `/_groups` and `/_sys/groups`. Any node serves the list. The others go to the owner of the group's hidden stream. */

import { Type as t } from "@sinclair/typebox";
import { GROUP_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { requireConsume, requireViewOfConsumers } from "../../../services/auth/grant.ts";
import { type GroupService, groupStreamName } from "../../../services/groups/core/group-service.ts";
import { GroupAccess, type GroupAction } from "../../../services/groups/group-access.ts";
import { invalidMember } from "../../../wire/json-object.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { Assignment, DeletedOffsets, Group, Joined, Offsets } from "../../../wire/schemas/groups.ts";
import { Expecting } from "../../../wire/schemas/read-value.ts";
import { reservedSegmentOf } from "../../../wire/stream-name.ts";
import { allowedWaitMs } from "../live/brief-wait.ts";
import type { Exchange } from "../server/exchange.ts";
import type { Call } from "./framework/call.ts";
import { failure, invalid, Offset, REDIRECT, RETRY_AFTER } from "./framework/operation-spec.ts";
import { decodeSegment, parseNameSegment } from "./framework/parameters.ts";
import { ifBodyHas } from "./framework/repeats.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import { assignmentDocument, Commit, groupDocument, Heartbeat, Join, SESSION_MS_DEFAULT } from "./group-documents.ts";

const MEMBER_ID = "0b6f3c1e-52a7-4d09-8c44-7e1a9d2b5f30";
const ASSIGNMENT = { generation: 1, assignment: ["/jobs"], revision: 1, units: [{ unit: "/jobs", id: 7, position: 2, skipped: 0 }] };
const GROUP = {
  group: "workers",
  state: "Stable",
  generation: 1,
  protocolType: "consumer",
  members: [{ memberId: MEMBER_ID, instanceId: null, clientId: "pico", subscription: ["/jobs"], assignment: ["/jobs"] }],
  units: [{ unit: "/jobs", memberId: MEMBER_ID, position: 2, nextSeq: 3, lag: 1, blockedBy: [] }],
};

export const FAMILY = {
  listeners: ["pico"],
  tag: "Consumer groups",
  bodyBytesMax: MIB,
  unavailableCode: "coordinator_unavailable",
  // The paths of the list and of a group may end with a slash.
  locate: ({ rawPath }: Exchange) =>
    reservedSegmentOf(rawPath) === "_groups" ? { path: rawPath.replace(/^(\/_groups(?:\/[^/]*)?)\/$/, "$1") } : null,
  unknownPath: { message: "a group has only /members and /offsets; write a slash in its name as %2F", allow: "GET, HEAD" },
  parameters: {
    group: {
      description: `The group's name: one percent-encoded path segment of at most ${GROUP_NAME_BYTES_MAX} bytes, without control characters.`,
      schema: t.String({ minLength: 1, maxLength: GROUP_NAME_BYTES_MAX }),
      example: "workers",
      parse: (raw: string, { grant }: Exchange) =>
        new GroupAccess(grant).groupName(parseNameSegment("group name", raw, GROUP_NAME_BYTES_MAX)),
    },
    member: {
      description: "The `memberId` that the join returned.",
      schema: t.String({ minLength: 1 }),
      example: MEMBER_ID,
      parse: (raw: string) => decodeSegment("member id", raw),
    },
  },
} as const;

export const ANY_NODE = {
  400: invalid('group name "%ff" has a malformed percent escape'),
  500: failure("Internal error; a change may or may not have taken effect", "unknown_outcome", "the node stopped"),
  503: failure("The coordinator is moving or being recovered; retry", "coordinator_unavailable", "this node is stopping", RETRY_AFTER),
};
const OF_GROUP = {
  ...ANY_NODE,
  307: { ...REDIRECT, description: "Another node coordinates the group. Repeat the request there unchanged, including its body" },
  404: failure("No such group, unit or route", "not_found", 'there is no group "workers"'),
};
const OF_MEMBER = {
  ...OF_GROUP,
  403: failure("`instanceId` is not the member's (`fenced`), or the origin is not allowed", "fenced", "the instanceId is not the member's"),
  404: failure("The member has left, timed out or been replaced", "unknown_member", "the group has no such member; join again"),
  409: failure(
    "The generation is not the member's (`illegal_generation`), the member must join again (`rebalance_in_progress`), " +
      "or the group has Kafka members (`inconsistent_protocol`)",
    "rebalance_in_progress",
    "the group is rebalancing; join again",
  ),
};
const TOO_LARGE = failure("The body is larger than 1 MiB", "internal", "request body has 1048577 bytes, the limit is 1048576");
const AT_LIMIT = failure("The group has reached one of its limits", "capacity_exceeded", "the group has reached its limit of 1000 members");

const INSTANCE_ID = { description: "The `instanceId` that the member joined with.", schema: t.String() };
const GENERATION = "the generation that the join returned";

const route = routeOf(FAMILY);

const coordinator = ({ params }: { readonly params: { readonly group: string } }): string => groupStreamName(params.group);

interface Scope {
  readonly access: GroupAccess;
  /** Applies the token to the streams that the group has. */
  readonly groups: GroupService;
  /** Checks the name of a unit in the request, and returns its absolute form. */
  unitName(given: string): string;
}

/** Throws unless the token may act on the group of the path. */
function scopeOf(
  { context, exchange, params }: Pick<Call<{ group: string }>, "context" | "exchange" | "params">,
  action: GroupAction,
): Scope {
  const access = new GroupAccess(exchange.grant, action);
  access.groupName(params.group);
  const unitName = (given: string) => access.unitName(given, (name) => context.subscriptions.isNameTaken(name));
  return { access, groups: access.restrict(context.groups.forClient(exchange.request.signal)), unitName };
}

const describe = route({
  method: "GET",
  path: "/_groups/{group}",
  permission: requireViewOfConsumers,
  owner: coordinator,
  summary: "Describe a group",
  description: "Returns the members, and the position and lag in each unit.",
  query: {
    stream: { description: "Only the units of this stream or topic.", schema: t.String() },
    times: {
      description: "`true` adds each unit's lag in time, which may read from the object store.",
      schema: Expecting("true, or absent", t.String({ pattern: "^(true)?$" })),
    },
  },
  responses: { ...OF_GROUP, 200: { description: "The group", schema: Group, example: GROUP } },
  async handle(call) {
    const { access, groups } = scopeOf(call, "view");
    const { group } = call.params;
    const { stream, times } = call.query();
    const options = { stream: stream ? access.streamName(stream) : undefined, withTimes: times === "true" };
    return groupDocument(access.listedName(group), await groups.describe(group, options), access.shown);
  },
});

const remove = route({
  method: "DELETE",
  path: "/_groups/{group}",
  audit: ({ params }) => ({ act: "delete_group", name: params.group }),
  permission: requireConsume,
  owner: coordinator,
  summary: "Delete a group",
  description: "Deletes the group and its offsets.",
  responses: {
    ...OF_GROUP,
    204: { description: "Deleted" },
    409: failure("The group has members", "conflict", 'group "workers" still has members (1); stop them first'),
  },
  handle: (call) => scopeOf(call, "consume").groups.delete(call.params.group),
});

const join = route({
  method: "POST",
  path: "/_groups/{group}/members",
  // Without either, a repeat would add a second member.
  isRepeatable: ifBodyHas("instanceId", "memberId"),
  permission: requireConsume,
  owner: coordinator,
  isPoll: true,
  summary: "Join a group",
  description: "Creates the group if necessary, and responds when the rebalance is complete.",
  body: { description: "What the member reads.", schema: Join, example: { subscription: ["/jobs"] } },
  responses: {
    ...OF_MEMBER,
    200: { description: "The member's units", schema: Joined, example: { memberId: MEMBER_ID, ...ASSIGNMENT, members: [MEMBER_ID] } },
    413: TOO_LARGE,
    429: AT_LIMIT,
  },
  async handle(call) {
    const { access, groups } = scopeOf(call, "consume");
    const field = await call.fields();
    // A stream that the token does not cover is reported before any other field is checked.
    const subscription = [...new Set(field("subscription").map((name) => access.streamName(name)))].sort();
    const sessionTimeoutMs = field("sessionTimeoutMs") ?? SESSION_MS_DEFAULT;
    const request = {
      subscription,
      memberId: field("memberId") || null,
      instanceId: field("instanceId") || null,
      clientId: field("clientId") || "pico",
      zone: field("zone") || undefined,
      sessionTimeoutMs,
      rebalanceTimeoutMs: field("rebalanceTimeoutMs") || sessionTimeoutMs,
      isIncremental: field("incremental") === true,
    };
    await call.context.queues.outputs.followNames(subscription);
    const joined = await call.holdOpen((signal) => groups.join(call.params.group, request, signal));
    return { memberId: joined.memberId, ...assignmentDocument(joined, access.shown), members: joined.memberIds };
  },
});

const assignment = route({
  method: "GET",
  path: "/_groups/{group}/members/{member}",
  permission: requireConsume,
  owner: coordinator,
  summary: "Get a member's assignment",
  description: "Returns the member's units, and where to start reading each.",
  query: { generation: { description: `Required: ${GENERATION}.`, schema: Expecting(GENERATION, Offset) }, instanceId: INSTANCE_ID },
  responses: { ...OF_MEMBER, 200: { description: "The member's units", schema: Assignment, example: ASSIGNMENT } },
  async handle(call) {
    const { access, groups } = scopeOf(call, "consume");
    const { generation, instanceId } = call.query();
    if (generation === undefined) throw invalidField("parameter", "generation", GENERATION, "");
    const claim = { memberId: call.params.member, instanceId: instanceId || null, generation };
    return assignmentDocument(await groups.assignment(call.params.group, claim), access.shown);
  },
});

const leave = route({
  method: "DELETE",
  path: "/_groups/{group}/members/{member}",
  audit: "none",
  permission: requireConsume,
  owner: coordinator,
  traffic: "settle",
  summary: "Leave a group",
  description: "Removes the member, whose units go to the others.",
  query: { instanceId: INSTANCE_ID },
  responses: { ...OF_MEMBER, 204: { description: "Removed" } },
  handle(call) {
    const { group, member } = call.params;
    return scopeOf(call, "consume").groups.leave(group, {
      memberId: member,
      instanceId: call.query().instanceId || null,
      generation: null,
    });
  },
});

const heartbeat = route({
  method: "POST",
  path: "/_groups/{group}/members/{member}/heartbeat",
  isRepeatable: true,
  permission: requireConsume,
  owner: coordinator,
  traffic: "settle",
  isPoll: true,
  summary: "Keep a member in its group",
  description: "Send one every third of the session timeout. With `holding`, it waits for a change of the member's assignment.",
  body: { description: "The member's generation, and the units of an incremental member.", schema: Heartbeat, example: { generation: 1 } },
  responses: {
    ...OF_MEMBER,
    200: { description: "With `holding`: the member's units", schema: Assignment, example: ASSIGNMENT },
    204: { description: "The session is renewed" },
    413: TOO_LARGE,
  },
  async handle(call) {
    const { access, groups } = scopeOf(call, "consume");
    const { group, member } = call.params;
    const field = await call.fields();
    const claim = { memberId: member, instanceId: field("instanceId") || null, generation: field("generation") };
    const holding = field("holding") ?? null;
    if (holding === null) return groups.heartbeat(group, claim);
    const revision = field("revision") ?? null;
    if (revision === null) throw invalidMember("revision", "that of the last assignment, if holding is given", undefined);
    const held = {
      revision,
      holding,
      waitMs: allowedWaitMs(call.exchange, field("waitMs") ?? 0),
      checksMembers: field("checkMembers") ?? false,
    };
    return assignmentDocument(await call.holdOpen((signal) => groups.awaitAssignment(group, claim, held, signal)), access.shown);
  },
});

const offsets = route({
  method: "GET",
  path: "/_groups/{group}/offsets",
  permission: requireViewOfConsumers,
  owner: coordinator,
  summary: "Get a group's offsets",
  description: "Returns the committed positions. A group that does not exist has none.",
  query: { stream: { description: "Only these streams, topics or units.", schema: t.Array(t.String()) } },
  responses: {
    ...OF_GROUP,
    200: { description: "The offsets", schema: Offsets, example: { offsets: { "/jobs": { position: 2, metadata: null } } } },
  },
  async handle(call) {
    const { access, groups, unitName } = scopeOf(call, "view");
    const found = await groups.offsets(call.params.group, call.query().stream?.map(unitName) ?? []);
    return { offsets: Object.fromEntries(Array.from(found, ([unit, offset]) => [access.shown(unit), offset])) };
  },
});

const commit = route({
  method: "PUT",
  path: "/_groups/{group}/offsets",
  audit: "handler",
  permission: requireConsume,
  owner: coordinator,
  traffic: "settle",
  isDestructive: true,
  summary: "Commit offsets",
  description: "Stores all of the positions or none. Without `memberId` and `generation`, it creates the group if necessary.",
  body: { description: "The positions by unit.", schema: Commit, example: { offsets: { "/jobs": { position: 2 } } } },
  responses: {
    ...OF_MEMBER,
    204: { description: "The offsets are durable" },
    404: failure("No such unit (`not_found`) or member (`unknown_member`)", "not_found", "there is no stream /jobs"),
    409: failure(
      "The generation is not the member's (`illegal_generation`), it does not hold a unit (`conflict`), " +
        "or the group has Kafka members (`inconsistent_protocol`)",
      "conflict",
      "the member does not hold /jobs, so nothing was committed",
    ),
    413: TOO_LARGE,
    429: AT_LIMIT,
  },
  async handle(call) {
    const { groups, unitName } = scopeOf(call, "consume");
    const body = await call.body();
    const { memberId, generation = null } = body;
    if (!memberId !== (generation === null)) {
      const message = "send both memberId and generation, or neither for a commit that is not fenced";
      throw new PicoError("bad_request", message, { what: "memberId" });
    }
    const claim = memberId ? { memberId, generation, instanceId: body.instanceId || null } : null;
    const commits = Object.entries(body.offsets).map(([unit, { position, metadata = null, id = null }]) => ({
      unit: unitName(unit),
      position,
      metadata,
      streamId: id,
    }));
    const commitAll = () => groups.commit(call.params.group, commits, claim);
    await (claim === null ? call.audit([{ act: "reset_offsets", name: call.params.group }], commitAll) : commitAll());
  },
});

const deleteOffsets = route({
  method: "DELETE",
  path: "/_sys/groups/{group}/offsets",
  audit: ({ params }) => ({ act: "delete_offsets", name: params.group }),
  permission: requireConsume,
  owner: coordinator,
  summary: "Delete a group's offsets in one stream",
  description: "The group keeps its other offsets, and no longer counts as a reader of this stream or topic.",
  query: { stream: { description: "Required: the stream or topic.", schema: t.String() } },
  responses: {
    ...ANY_NODE,
    200: { description: "The offsets are gone. A group that does not exist has none", schema: DeletedOffsets, example: { deleted: 3 } },
    307: OF_GROUP[307],
    409: failure(
      "A member subscribes to the stream, or an open transaction has offsets for it",
      "conflict",
      'group "workers" still has members that subscribe to /jobs; stop them first',
    ),
  },
  async handle(call) {
    const { access, groups } = scopeOf(call, "consume");
    const { stream } = call.query();
    if (!stream) throw invalidField("parameter", "stream", "the name of a stream or topic", "");
    return { deleted: await groups.deleteOffsets(call.params.group, access.streamName(stream)) };
  },
});

const { locate: _locate, unknownPath: _unknownPath, ...SYSTEM_FAMILY } = FAMILY;

export const SYSTEM_GROUP_ROUTES: RouteFamily = { ...SYSTEM_FAMILY, routes: [deleteOffsets] };

export const GROUP_ROUTES: RouteFamily = {
  ...FAMILY,
  routes: [describe, remove, join, assignment, leave, heartbeat, offsets, commit],
};
