/** OffsetCommit, OffsetFetch and OffsetDelete. A partition that cannot be used gets its own error, and the others go ahead. */

import { OFFSET_METADATA_BYTES_MAX } from "../../../domain/limits.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { CommittedOffset, OnApplied } from "../../../services/groups/core/group-service.ts";
import { EARLIEST_POSITION, type StoredOffset } from "../../../services/groups/core/record-format.ts";
import { STALE_EPOCH } from "../../../services/groups/membership/member-epochs.ts";
import { auditOf } from "../audit.ts";
import { POSITION_PERMISSIONS } from "../cluster/permissions.ts";
import { ElasticTopicError } from "../elastic-topics.ts";
import { authorizeTopic, type Permissions } from "../partitions.ts";
import { streamNameOf } from "../topic-names.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import type { OffsetCommitRequestPartition, OffsetFetchRequestGroup, OffsetFetchResponseGroup } from "../wire/messages.ts";
import { partitionsOf } from "./consumer-bytes.ts";
import { DELETION_ERRORS, type GroupCall } from "./group-call.ts";
import { claimOf } from "./members.ts";
import { ResponseSize } from "./response-size.ts";

const NO_OFFSET = -1;
const { NONE, UNKNOWN_TOPIC_OR_PARTITION, TOPIC_AUTHORIZATION_FAILED } = ERROR_CODES;

export interface Topic<Partition> {
  readonly name: string;
  readonly partitions: readonly Partition[];
}

interface Indexed {
  readonly partitionIndex: number;
}

type ReadOffsets = (streamIds: readonly number[] | null) => Promise<ReadonlyMap<number, CommittedOffset | null>>;

type ClientCall = Pick<GroupCall, "context" | "client">;

/** `streamId` is 0 unless `errorCode` is. */
type Resolved<Partition> = Partition & { readonly streamId: number; readonly errorCode: number };

export async function offsetCommit({ body }: KafkaRequest<"OffsetCommit">, call: GroupCall): Promise<ResponseBody<"OffsetCommit">> {
  try {
    const group = await call.open(body.groupId);
    const topics = mapPartitions(await resolvePartitions(body.topics, call, "read"), (each) => ({
      ...each,
      errorCode: each.errorCode || checkOffset(each),
    }));
    const latest = new Map(usable(topics).map((each) => [each.streamId, each]));
    const offsets = Array.from(latest, ([streamId, { committedOffset, committedMetadata }]): StoredOffset => {
      return [streamId, committedOffset < EARLIEST_POSITION ? NO_OFFSET : Number(committedOffset), committedMetadata || null];
    });
    const claim = claimOf({ ...body, generationId: body.generationIdOrMemberEpoch });
    const acts = body.memberId === "" ? [{ act: "reset_offsets", name: group } as const] : [];
    const commit = () => call.groups.classic.commit(group, { offsets, deletedOffsets: [] }, claim, call.client.startNext);
    if (latest.size > 0) await auditOf(call.context, "OffsetCommit", call.client)(acts, commit);
    return { topics };
  } catch (error) {
    const isStale = isPicoError(error) && error.details.what === STALE_EPOCH;
    const errorCode = isStale
      ? ERROR_CODES.STALE_MEMBER_EPOCH
      : call.errorCodeOf(error, { capacity_exceeded: "INVALID_COMMIT_OFFSET_SIZE" });
    return { topics: mapPartitions(body.topics, ({ partitionIndex }) => ({ partitionIndex, errorCode })) };
  }
}

export function checkOffset({
  committedOffset,
  committedMetadata,
}: Pick<OffsetCommitRequestPartition, "committedOffset" | "committedMetadata">): number {
  if (Buffer.byteLength(committedMetadata ?? "") > OFFSET_METADATA_BYTES_MAX) return ERROR_CODES.OFFSET_METADATA_TOO_LARGE;
  return committedOffset > Number.MAX_SAFE_INTEGER ? ERROR_CODES.OFFSET_OUT_OF_RANGE : NONE;
}

export async function offsetFetch({ body, version }: KafkaRequest<"OffsetFetch">, call: GroupCall): Promise<ResponseBody<"OffsetFetch">> {
  const budget = new ResponseSize(call);
  if (version >= 8) {
    const groups: OffsetFetchResponseGroup[] = [];
    for (const wanted of body.groups) {
      const isLast = wanted === body.groups.at(-1);
      groups.push(await fetchGroup(wanted, body.requireStable, call, budget, isLast ? call.client.startNext : undefined));
    }
    return { groups };
  }
  const { topics, errorCode = NONE } = await fetchGroup(body, body.requireStable, call, budget, call.client.startNext);
  if (version >= 2 || errorCode === NONE) return { topics, errorCode };
  // Version 1 has no error for the whole group.
  return {
    topics: mapPartitions(askedPartitions(body.topics ?? []), ({ partitionIndex }) => fetched(partitionIndex, undefined, errorCode)),
  };
}

/** The member's epoch is not checked: anyone may read the offsets, and some clients skip records after STALE_MEMBER_EPOCH. */
async function fetchGroup(
  wanted: Pick<OffsetFetchRequestGroup, "groupId" | "topics">,
  isStable: boolean,
  call: GroupCall,
  budget: ResponseSize,
  onApplied: OnApplied | undefined,
): Promise<OffsetFetchResponseGroup> {
  const { groupId } = wanted;
  let topics: OffsetFetchResponseGroup["topics"];
  try {
    const group = await call.open(groupId);
    const { classic } = call.groups;
    const read: ReadOffsets = (streamIds) =>
      isStable ? classic.stableOffsets(group, streamIds, onApplied) : classic.offsets(group, streamIds, onApplied);
    topics = await (wanted.topics === null ? fetchAll(read, call) : fetchSome(read, askedPartitions(wanted.topics), call));
  } catch (error) {
    return { groupId, topics: [], errorCode: call.errorCodeOf(error) };
  }
  for (const { name, partitions } of topics)
    budget.add(partitions.reduce((sum, { metadata }) => sum + 20 + (metadata?.length ?? 0), name.length));
  return { groupId, topics };
}

/** As in Kafka, it leaves out the topics that the token may not view. */
async function fetchAll(read: ReadOffsets, { access, context, client }: GroupCall) {
  const offsets = await read(null);
  const topics = partitionsOf(context.metadata.view, offsets.keys(), client.grant);
  const shown = topics.filter(({ topic }) => access.allowsStream(streamNameOf(topic, client.grant)));
  return shown.map(({ topic, partitions }) => ({
    name: topic,
    partitions: partitions.map(({ partition, streamId }) => fetched(partition, offsets.get(streamId), NONE)),
  }));
}

/** As in Kafka, a partition that does not exist has no offset, and no error. */
async function fetchSome(read: ReadOffsets, asked: readonly Topic<Indexed>[], call: GroupCall) {
  const topics = await resolvePartitions(asked, call, POSITION_PERMISSIONS);
  const offsets = await read(usable(topics).map(({ streamId }) => streamId));
  return mapPartitions(topics, ({ partitionIndex, streamId, errorCode }) =>
    fetched(partitionIndex, offsets.get(streamId), errorCode === TOPIC_AUTHORIZATION_FAILED ? errorCode : NONE),
  );
}

function askedPartitions(topics: NonNullable<OffsetFetchRequestGroup["topics"]>): Topic<Indexed>[] {
  return topics.map(({ name, partitionIndexes }) => ({ name, partitions: partitionIndexes.map((partitionIndex) => ({ partitionIndex })) }));
}

function fetched(partitionIndex: number, offset: CommittedOffset | null | undefined, otherwise: number) {
  const errorCode = offset === null ? ERROR_CODES.UNSTABLE_OFFSET_COMMIT : otherwise;
  return { partitionIndex, committedOffset: offset?.position ?? NO_OFFSET, metadata: offset?.metadata ?? "", errorCode };
}

export async function offsetDelete({ body }: KafkaRequest<"OffsetDelete">, call: GroupCall): Promise<ResponseBody<"OffsetDelete">> {
  try {
    const group = await call.open(body.groupId);
    const topics = await resolvePartitions(body.topics, call, "read");
    const streamIds = usable(topics).map(({ streamId }) => streamId);
    const acts = streamIds.length > 0 ? [{ act: "delete_offsets", name: group } as const] : [];
    const kept = await auditOf(call.context, "OffsetDelete", call.client)(acts, () => call.groups.classic.deleteOffsets(group, streamIds));
    return {
      topics: mapPartitions(topics, (each) =>
        kept.has(each.streamId) ? { ...each, errorCode: ERROR_CODES.GROUP_SUBSCRIBED_TO_TOPIC } : each,
      ),
    };
  } catch (error) {
    return { errorCode: call.errorCodeOf(error, DELETION_ERRORS), topics: [] };
  }
}

/** Catches up with the command log, once, before it denies that a partition exists. */
export async function resolvePartitions<Partition extends Indexed>(
  topics: readonly Topic<Partition>[],
  call: ClientCall,
  permission: Permissions,
): Promise<Topic<Resolved<Partition>>[]> {
  const resolveAll = () => topics.map((topic) => resolveTopic(topic, call, permission));
  const resolved = resolveAll();
  if (!resolved.some(({ partitions }) => partitions.some(({ errorCode }) => errorCode === UNKNOWN_TOPIC_OR_PARTITION))) return resolved;
  await requireCurrentView(call.context.metadata);
  return resolveAll();
}

function resolveTopic<Partition extends Indexed>(
  { name, partitions }: Topic<Partition>,
  call: ClientCall,
  permission: Permissions,
): Topic<Resolved<Partition>> {
  let streamIds: readonly number[] = [];
  let errorCode: number = UNKNOWN_TOPIC_OR_PARTITION;
  try {
    streamIds = call.context.partitions.find(authorizeTopic(name, call.client.grant, permission))?.streamIds ?? [];
  } catch (error) {
    if (!(error instanceof KafkaError)) throw error;
    if (error.errorCode === TOPIC_AUTHORIZATION_FAILED || error instanceof ElasticTopicError) errorCode = error.errorCode;
  }
  const resolveOne = (partition: Partition) => {
    const streamId = streamIds[partition.partitionIndex] ?? 0;
    return { ...partition, streamId, errorCode: streamId === 0 ? errorCode : NONE };
  };
  return { name, partitions: partitions.map(resolveOne) };
}

export function usable<Partition>(topics: readonly Topic<Resolved<Partition>>[]): Resolved<Partition>[] {
  return topics.flatMap(({ partitions }) => partitions.filter(({ errorCode }) => errorCode === NONE));
}

export function mapPartitions<From, To>(topics: readonly Topic<From>[], map: (partition: From) => To): Topic<To>[] {
  return topics.map(({ name, partitions }) => ({ name, partitions: partitions.map(map) }));
}
