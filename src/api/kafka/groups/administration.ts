/** DescribeGroups, ListGroups and DeleteGroups. They cover HTTP groups too. */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import type { ClassicMember } from "../../../services/groups/classic/protocol.ts";
import { metadataFor } from "../../../services/groups/classic/selection.ts";
import type { GroupOverview, GroupState, GroupSummary } from "../../../services/groups/core/group-service.ts";
import { auditOf } from "../audit.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import type { DescribeGroupsResponseDescribedGroup, ListGroupsResponseListedGroup } from "../wire/messages.ts";
import { consumerBytesOf, fromOpaque } from "./consumer-bytes.ts";
import { DELETION_ERRORS, type GroupCall } from "./group-call.ts";
import { ResponseSize } from "./response-size.ts";

/** Shown as the assignor of an HTTP group. */
const HTTP_PROTOCOL_NAME = "pico-http";
/** The bits of READ, DELETE and DESCRIBE. A token that may describe a group may do all three. */
export const GROUP_OPERATIONS = (1 << 3) | (1 << 6) | (1 << 8);
const LIST_PAGE_GROUPS = 1000;
export const CONCURRENT_GROUPS_MAX = 16;

export async function describeGroups({ body }: KafkaRequest<"DescribeGroups">, call: GroupCall): Promise<ResponseBody<"DescribeGroups">> {
  const budget = new ResponseSize(call);
  const operations = body.includeAuthorizedOperations ? { authorizedOperations: GROUP_OPERATIONS } : {};
  const describe = async (groupId: string): Promise<DescribeGroupsResponseDescribedGroup> => {
    const unknown = { groupId, groupState: "Dead", protocolType: "", protocolData: "", members: [] };
    let summary: GroupSummary | null;
    try {
      summary = await call.groups.classic.summary(await call.open(groupId));
      for (const { subscription } of summary?.members ?? []) call.access.requireMember(subscription);
    } catch (error) {
      return { ...unknown, groupState: "", errorCode: call.errorCodeOf(error) };
    }
    if (summary === null) return { ...unknown, ...operations };
    const { state, protocolType, protocolName } = summary;
    const members = summary.members.map((member) => describeMember(summary, member, call));
    for (const each of members) budget.add(3 * each.memberId.length + each.memberMetadata.length + each.memberAssignment.length);
    const protocolData = state === "Stable" ? (protocolName ?? HTTP_PROTOCOL_NAME) : "";
    return { groupId, groupState: state, protocolType, protocolData, members, ...operations };
  };
  return { groups: await mapConcurrently(body.groups, CONCURRENT_GROUPS_MAX, describe) };
}

/** As in Kafka, only a stable group shows its metadata and assignments. */
function describeMember({ protocol, state, protocolName }: GroupSummary, member: ClassicMember, { context, client }: GroupCall) {
  const { memberId, instanceId, clientId, clientHost } = member;
  const identity = { memberId, groupInstanceId: instanceId, clientId, clientHost: clientHost && `/${clientHost}` };
  if (state !== "Stable") return { ...identity, memberMetadata: EMPTY_BYTES, memberAssignment: EMPTY_BYTES };
  if (protocol !== "classic") return { ...identity, ...consumerBytesOf(context.metadata.view, member, client.grant) };
  return { ...identity, memberMetadata: fromOpaque(metadataFor(member, protocolName)), memberAssignment: fromOpaque(member.assignment) };
}

/** Lists the groups that this node coordinates. A client asks every broker. */
export async function listGroups({ body }: KafkaRequest<"ListGroups">, call: GroupCall): Promise<ResponseBody<"ListGroups">> {
  try {
    call.authorize();
    const types = ["classic", "consumer"].filter((type) => passes(body.typesFilter, type));
    if (types.length === 0) return { groups: [] };
    const listed = (await call.groups.overviews(await coordinatedGroups(call))).map((overview) => listEntry(overview, call));
    const states = new Set(listed.map(({ groupState = "" }) => groupState));
    const wanted = new Set([...states].filter((state) => passes(body.statesFilter, state)));
    return { groups: listed.filter(({ groupState = "", groupType = "" }) => wanted.has(groupState) && types.includes(groupType)) };
  } catch (error) {
    const errorCode = call.errorCodeOf(error);
    // A token without access to groups sees none, as in Kafka.
    return errorCode === ERROR_CODES.GROUP_AUTHORIZATION_FAILED ? { groups: [] } : { errorCode, groups: [] };
  }
}

function passes(filter: readonly string[], value: string): boolean {
  return filter.length === 0 || filter.some((wanted) => wanted.trim().toLowerCase() === value.toLowerCase());
}

async function coordinatedGroups(call: GroupCall): Promise<string[]> {
  const found: string[] = [];
  const filter = call.access.listFilter("");
  let after: string | null = null;
  do {
    const { groups, hasMore } = await call.groups.list(filter, after, LIST_PAGE_GROUPS);
    const brokers = call.context.brokers.list();
    found.push(...groups.filter((group) => call.isCoordinator(group, brokers)));
    after = hasMore ? (groups.at(-1) ?? null) : null;
  } while (after !== null);
  return found;
}

function listEntry({ group, protocol, protocolType, state }: GroupOverview, call: GroupCall): ListGroupsResponseListedGroup {
  const groupId = call.groupIdOf(group);
  if (protocol === "consumer") return { groupId, protocolType, groupState: consumerStateOf(state), groupType: "consumer" };
  return { groupId, protocolType, groupState: state, groupType: "classic" };
}

export function consumerStateOf(state: GroupState): string {
  return state === "PreparingRebalance" ? "Reconciling" : state;
}

export async function deleteGroups({ body }: KafkaRequest<"DeleteGroups">, call: GroupCall): Promise<ResponseBody<"DeleteGroups">> {
  const deleteOne = async (groupId: string) => {
    try {
      const group = await call.open(groupId);
      await auditOf(call.context, "DeleteGroups", call.client)([{ act: "delete_group", name: group }], () => call.groups.delete(group));
      return { groupId };
    } catch (error) {
      return { groupId, errorCode: call.errorCodeOf(error, DELETION_ERRORS) };
    }
  };
  return { results: await mapConcurrently([...new Set(body.groupsNames)], CONCURRENT_GROUPS_MAX, deleteOne) };
}
