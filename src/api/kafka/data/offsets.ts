/** ListOffsets, OffsetForLeaderEpoch and DeleteRecords. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { takeTurn } from "../../../lib/async/work-queue.ts";
import { sleep } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { StreamInfo } from "../../../services/streams/stream-service.ts";
import { auditOf } from "../audit.ts";
import { NO_LEADER_EPOCH } from "../brokers.ts";
import { cleanupPolicyOf } from "../cluster/cleanup-policy.ts";
import { DESCRIBE_PERMISSIONS, POSITION_PERMISSIONS } from "../cluster/permissions.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { authorizeTopic } from "../partitions.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import type { Int64 } from "../wire/schema.ts";
import { isUncommittedLevel } from "./isolation.ts";
import { checkPartitionCount } from "./request-size.ts";

const LATEST = -1;
const EARLIEST = -2;
const HIGHEST_TIMESTAMP = -3;
/** In DeleteRecords. */
const HIGH_WATERMARK = -1;
/** Partitions of one request in progress at once. Each may read from the store. */
const CONCURRENCY = 16;
/** The ends of a partition need no search. Partitions that are opened together share a write to the command log. */
const ENDS_CONCURRENCY = 256;
/** A trim stops at an open transaction, and a partition learns of a commit only after the producer. So DeleteRecords waits this long. */
const MARKER_WAIT_MS_MAX = 2000;
const MARKER_POLL_MS = 20;

export async function listOffsets(
  context: KafkaContext,
  { body: { topics, isolationLevel }, version }: KafkaRequest<"ListOffsets">,
  call: Call,
): Promise<ResponseBody<"ListOffsets">> {
  const isSearch = topics.some(({ partitions }) => partitions.some(({ timestamp }) => timestamp !== LATEST && timestamp !== EARLIEST));
  const concurrency = isSearch ? CONCURRENCY : ENDS_CONCURRENCY;
  const results = await forEachPartition(context, topics, concurrency, async ({ name }, { partitionIndex, timestamp }) => {
    if (timestamp < (version >= 7 ? HIGHEST_TIMESTAMP : EARLIEST)) {
      throw new KafkaError("UNSUPPORTED_VERSION", `version ${version} has no special timestamp ${timestamp}`);
    }
    const permissions = timestamp === LATEST || timestamp === EARLIEST ? POSITION_PERMISSIONS : DESCRIBE_PERMISSIONS;
    const entry = await context.partitions.resolve(name, partitionIndex, call.grant, permissions);
    return findOffset(context, entry.name, timestamp, isUncommittedLevel(isolationLevel), call.signal);
  });
  return {
    topics: results.map(({ topic, partitions }) => ({
      name: topic.name,
      partitions: partitions.map(({ partition, result }) => ({ partitionIndex: partition.partitionIndex, ...result })),
    })),
  };
}

/** Both members keep their default of -1 if no record matches. */
async function findOffset(
  { streams, work }: KafkaContext,
  name: string,
  timestamp: Int64,
  isUncommitted: boolean,
  signal: AbortSignal,
): Promise<{ offset?: number; timestamp?: number }> {
  if (timestamp === LATEST) {
    const { nextOffset, highWatermark = nextOffset } = await streams.head(name);
    return { offset: isUncommitted ? highWatermark : nextOffset };
  }
  if (timestamp === EARLIEST) return { offset: (await streams.head(name)).startOffset };
  const pause = () => (signal.aborted ? Promise.reject(unavailable("the connection is closing")) : takeTurn(work));
  const found = await streams.findByCreateTime(name, {
    time: timestamp === HIGHEST_TIMESTAMP ? "highest" : Number(timestamp),
    pause,
    isUncommitted,
  });
  return found === null ? {} : { offset: found.offset, timestamp: found.createTimeMs };
}

/** No visible record is ever lost, so every epoch ends at the tail. An unknown epoch would make a Java consumer reset its position. */
export async function offsetForLeaderEpoch(
  context: KafkaContext,
  { topics }: RequestBody<"OffsetForLeaderEpoch">,
  { grant }: Call,
): Promise<ResponseBody<"OffsetForLeaderEpoch">> {
  const results = await forEachPartition(context, topics, CONCURRENCY, async ({ topic }, { partition, leaderEpoch }) => {
    const entry = await context.partitions.resolve(topic, partition, grant, POSITION_PERMISSIONS);
    const { nextOffset, highWatermark = nextOffset } = await context.streams.head(entry.name);
    return leaderEpoch === NO_LEADER_EPOCH ? {} : { leaderEpoch, endOffset: highWatermark };
  });
  return {
    topics: results.map(({ topic, partitions }) => ({
      topic: topic.topic,
      partitions: partitions.map(({ partition, result }) => ({ partition: partition.partition, ...result })),
    })),
  };
}

export async function deleteRecords(
  context: KafkaContext,
  { topics, timeoutMs }: RequestBody<"DeleteRecords">,
  call: Call,
): Promise<ResponseBody<"DeleteRecords">> {
  const { clock, partitions, streams } = context;
  const deadlineMs = clock.monotonicMs() + Math.min(timeoutMs / 2, MARKER_WAIT_MS_MAX);
  const results = await forEachPartition(context, topics, CONCURRENCY, async ({ name }, { partitionIndex, offset }) => {
    const entry = await partitions.resolve(name, partitionIndex, call.grant, "trim");
    if (cleanupPolicyOf(entry.settings) === "compact")
      throw new KafkaError("POLICY_VIOLATION", `topic ${name} is only compacted; add delete to its cleanup.policy first`);
    const trimPoint = trimPointOf(offset, await streams.head(entry.name));
    while (clock.monotonicMs() < deadlineMs && (await streams.head(entry.name)).nextOffset < trimPoint) await sleep(clock, MARKER_POLL_MS);
    const detail = `partition ${partitionIndex} below offset ${trimPoint}`;
    const act = { act: "trim", name: authorizeTopic(name, call.grant, "trim"), detail } as const;
    const { startOffset } = await auditOf(context, "DeleteRecords", call)([act], () => streams.trim(entry.name, trimPoint));
    return { lowWatermark: startOffset };
  });
  return {
    topics: results.map(({ topic, partitions }) => ({
      name: topic.name,
      partitions: partitions.map(({ partition, result }) => ({ partitionIndex: partition.partitionIndex, lowWatermark: -1, ...result })),
    })),
  };
}

function trimPointOf(offset: Int64, { nextOffset, highWatermark = nextOffset }: StreamInfo): bigint {
  if (offset === HIGH_WATERMARK) return BigInt(highWatermark);
  if (offset < 0 || offset > highWatermark)
    throw new KafkaError("OFFSET_OUT_OF_RANGE", `offset ${offset} is not within 0 to ${highWatermark}`);
  return BigInt(offset);
}

/** Runs `run` for each partition, and then the ownership check. A failure becomes the partition's error code. */
async function forEachPartition<Topic extends { readonly partitions: readonly unknown[] }, Result>(
  context: KafkaContext,
  topics: readonly Topic[],
  concurrency: number,
  run: (topic: Topic, partition: Topic["partitions"][number]) => Promise<Result>,
) {
  checkPartitionCount(topics, (topic) => topic.partitions);
  type Item = { readonly topic: Topic; readonly partition: Topic["partitions"][number]; result: Result | { readonly errorCode: number } };
  const notOwner = { errorCode: ERROR_CODES.NOT_LEADER_OR_FOLLOWER };
  const results = topics.map((topic) => ({
    topic,
    partitions: topic.partitions.map((partition): Item => ({ topic, partition, result: notOwner })),
  }));
  const items = results.flatMap(({ partitions }) => partitions);
  // The work queue finishes one job in each turn of the event loop, so all partitions that are waiting share one.
  let turn: Promise<void> | null = null;
  const shareTurn = (): Promise<void> => {
    turn ??= takeTurn(context.work).finally(() => {
      turn = null;
    });
    return turn;
  };
  await mapConcurrently(items, concurrency, async (item) => {
    if (items.length > CONCURRENCY) await shareTurn();
    item.result = await run(item.topic, item.partition).catch((error: unknown) => ({ errorCode: toKafkaError(context, error).errorCode }));
  });
  await context.partitions.confirmOwnership()?.catch(() => {
    for (const item of items) item.result = notOwner;
  });
  return results;
}
