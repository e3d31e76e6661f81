/** The requests of a group's members: JoinGroup, SyncGroup, Heartbeat and LeaveGroup. */

import {
  GROUP_NAME_BYTES_MAX,
  GROUP_SESSION_MS_MIN,
  KAFKA_GROUP_BYTES_MAX,
  KAFKA_GROUP_MEMBERS_MAX,
  KAFKA_MEMBER_PROTOCOLS_MAX,
  KAFKA_SESSION_MS_MAX,
} from "../../../domain/limits.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { ClassicClaim, ClassicJoin, ClassicSync, MemberShare, Opaque } from "../../../services/groups/classic/protocol.ts";
import { isIdentifier } from "../../../services/groups/group-access.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import {
  assignedStreamIds,
  CONSUMER_PROTOCOL_TYPE,
  fromOpaque,
  narrowShare,
  subscribedNames,
  toOpaque,
  withoutHiddenTopics,
} from "./consumer-bytes.ts";
import type { GroupCall } from "./group-call.ts";
import { withHiddenTopics } from "./hidden-topics.ts";

export async function joinGroup(request: KafkaRequest<"JoinGroup">, call: GroupCall): Promise<ResponseBody<"JoinGroup">> {
  const { body, version } = request;
  const reject = (errorCode: number, memberId: string) => ({
    errorCode,
    memberId,
    protocolName: version >= 7 ? null : "",
    leader: "",
    members: [],
  });
  try {
    const group = await call.open(body.groupId);
    const join = readJoin(request, call);
    const result = await call.groups.classic.join(group, join, call.client.signal);
    if (result.kind === "id_required") return reject(ERROR_CODES.MEMBER_ID_REQUIRED, result.memberId);
    const { memberId, generation, protocolType, protocolName, leaderId, skipsAssignment } = result;
    const shownToLeader = (metadata: Uint8Array): Uint8Array =>
      protocolType === CONSUMER_PROTOCOL_TYPE ? withoutHiddenTopics(metadata, call.client.grant) : metadata;
    const members = result.members.map((member) => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      metadata: shownToLeader(fromOpaque(member.metadata)),
    }));
    return { generationId: generation, protocolType, protocolName, leader: leaderId, skipAssignment: skipsAssignment, memberId, members };
  } catch (error) {
    return reject(call.errorCodeOf(error), body.memberId);
  }
}

function readJoin({ body, version, clientId }: KafkaRequest<"JoinGroup">, call: GroupCall): ClassicJoin {
  const { sessionTimeoutMs, rebalanceTimeoutMs, groupInstanceId, protocolType, protocols } = body;
  if (sessionTimeoutMs < GROUP_SESSION_MS_MIN || sessionTimeoutMs > KAFKA_SESSION_MS_MAX) {
    throw new KafkaError("INVALID_SESSION_TIMEOUT", `the session timeout must be ${GROUP_SESSION_MS_MIN} to ${KAFKA_SESSION_MS_MAX} ms`);
  }
  if ([groupInstanceId, protocolType].some((text) => text && !isIdentifier(text)) || protocols.length > KAFKA_MEMBER_PROTOCOLS_MAX) {
    throw new KafkaError("INVALID_REQUEST", "the instance id or the protocol type is too long, or there are too many protocols");
  }
  const metadata = protocols.map((protocol) => protocol.metadata);
  checkSize(metadata);
  const isConsumer = protocolType === CONSUMER_PROTOCOL_TYPE;
  // A leader with a wider token would otherwise give the member partitions that nobody then reads.
  const offered = (bytes: Uint8Array): Opaque => toOpaque(isConsumer ? withoutHiddenTopics(bytes, call.client.grant) : bytes);
  return {
    memberId: body.memberId || null,
    protocolType,
    profile: {
      instanceId: groupInstanceId || null,
      clientId: (clientId ?? "").slice(0, GROUP_NAME_BYTES_MAX).toWellFormed(),
      clientHost: call.client.clientHost,
      sessionTimeoutMs,
      rebalanceTimeoutMs: rebalanceTimeoutMs > 0 ? rebalanceTimeoutMs : sessionTimeoutMs,
      protocols: protocols.map((protocol) => ({ name: protocol.name, metadata: offered(protocol.metadata) })),
      subscription: isConsumer ? subscribedNames(call, metadata) : [],
    },
    needsIdFirst: version >= 4,
    canSkipAssignment: version >= 9,
    initialDelayMs: call.context.settings.rebalanceDelayMs,
  };
}

/** Rejects what cannot fit any group, before it is decoded and copied. */
function checkSize(parts: readonly Uint8Array[]): void {
  if (parts.length <= KAFKA_GROUP_MEMBERS_MAX && parts.reduce((sum, { length }) => sum + length, 0) <= KAFKA_GROUP_BYTES_MAX) return;
  throw new KafkaError("GROUP_MAX_SIZE_REACHED", "the request is larger than a group can be");
}

export async function syncGroup({ body }: KafkaRequest<"SyncGroup">, call: GroupCall): Promise<ResponseBody<"SyncGroup">> {
  const { protocolType, protocolName, assignments } = body;
  try {
    const group = await call.open(body.groupId);
    const shares = assignments.length === 0 ? new Map() : await readShares(group, body, call);
    const narrow: ClassicSync["narrow"] = (share, mayRead) => narrowShare(call, share, mayRead);
    const request = { ...claimOf(body), protocolType, protocolName, shares, narrow };
    const result = await call.groups.classic.sync(group, request, call.client.signal);
    return { ...result, assignment: fromOpaque(result.assignment) };
  } catch (error) {
    return { errorCode: call.errorCodeOf(error), assignment: EMPTY_BYTES };
  }
}

async function readShares(group: string, { assignments, memberId: leaderId }: RequestBody<"SyncGroup">, call: GroupCall) {
  checkSize(assignments.map(({ assignment }) => assignment));
  // The leader may have seen a new partition on another node.
  await refreshView(call.context.metadata);
  const summary = await call.groups.classic.summary(group, leaderId);
  const isConsumer = summary?.protocolType === CONSUMER_PROTOCOL_TYPE;
  const shareOf = (bytes: Uint8Array): MemberShare => ({
    assignment: toOpaque(bytes),
    assigned: isConsumer ? assignedStreamIds(call, bytes) : [],
  });
  const shares = new Map(assignments.map(({ memberId, assignment }) => [memberId, shareOf(assignment)]));
  return isConsumer ? withHiddenTopics(call, summary, shares) : shares;
}

export async function heartbeat({ body }: KafkaRequest<"Heartbeat">, call: GroupCall): Promise<ResponseBody<"Heartbeat">> {
  try {
    await call.groups.classic.heartbeat(await call.open(body.groupId), claimOf(body), call.client.startNext);
    return {};
  } catch (error) {
    return { errorCode: call.errorCodeOf(error) };
  }
}

export async function leaveGroup({ body, version }: KafkaRequest<"LeaveGroup">, call: GroupCall): Promise<ResponseBody<"LeaveGroup">> {
  const leaving = version >= 3 ? body.members : [{ memberId: body.memberId, groupInstanceId: null }];
  try {
    if (leaving.length > KAFKA_GROUP_MEMBERS_MAX) throw new KafkaError("INVALID_REQUEST", "more members leave than a group can have");
    const leavers = leaving.map(({ memberId, groupInstanceId }) => ({ memberId, instanceId: groupInstanceId || null }));
    const errors = await call.groups.classic.leave(await call.open(body.groupId), leavers);
    const codes = errors.map((error) => (error === null ? ERROR_CODES.NONE : call.errorCodeOf(error)));
    const members = leaving.map(({ memberId, groupInstanceId }, at) => ({ memberId, groupInstanceId, errorCode: codes[at] ?? 0 }));
    return version >= 3 ? { members } : { errorCode: codes[0] ?? 0 };
  } catch (error) {
    return { errorCode: call.errorCodeOf(error) };
  }
}

export function claimOf({ memberId, groupInstanceId, generationId }: Omit<RequestBody<"Heartbeat">, "groupId">): ClassicClaim {
  return { memberId, instanceId: groupInstanceId || null, generation: generationId };
}
