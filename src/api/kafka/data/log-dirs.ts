/** DescribeLogDirs: the sizes of the partitions that this broker leads, in one nominal directory. A client asks every broker. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { takeTurn } from "../../../lib/async/work-queue.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { checkCount } from "../cluster/each-topic.ts";
import { DESCRIBE_PERMISSIONS } from "../cluster/permissions.ts";
import { awaitFreshView } from "../cluster/topic-lookup.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { authorizeTopic } from "../partitions.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { RequestBody, ResponseBody } from "../wire/frames.ts";
import { checkPartitionCount } from "./request-size.ts";

const LOG_DIR = "/picomq";
const CONCURRENT_PARTITIONS_MAX = 8;
/** Sizes that are cached need no wait, so a long list must give up the event loop by itself. */
const PARTITIONS_PER_TURN = 32;

interface Partition {
  readonly topic: string;
  readonly partitionIndex: number;
  readonly streamId: number;
}

export async function describeLogDirs(
  context: KafkaContext,
  { topics }: RequestBody<"DescribeLogDirs">,
  { grant }: Call,
): Promise<ResponseBody<"DescribeLogDirs">> {
  const { metadata, streams, work } = context;
  const wanted = await findPartitions(context, topics, grant);
  const brokers = context.brokers.list();
  const self = context.brokers.self(brokers);
  try {
    let count = 0;
    const measured = await mapConcurrently(wanted, CONCURRENT_PARTITIONS_MAX, async ({ topic, partitionIndex, streamId }) => {
      if (++count % PARTITIONS_PER_TURN === 0) await takeTurn(work);
      const entry = metadata.view.streamById(streamId);
      if (entry === null || self === null || context.brokers.leaderOf(entry, brokers) !== self) return [];
      return [{ topic, partitionIndex, partitionSize: await streams.sizeOf(entry), offsetLag: 0, isFutureKey: false }];
    });
    const byTopic = Map.groupBy(measured.flat(), ({ topic }) => topic);
    return { results: [{ logDir: LOG_DIR, topics: Array.from(byTopic, ([name, partitions]) => ({ name, partitions })) }] };
  } catch (error) {
    context.notices.warn("failed to measure partitions for a Kafka client", { reason: toKafkaError(context, error).message });
    return { results: [{ errorCode: ERROR_CODES.KAFKA_STORAGE_ERROR, logDir: LOG_DIR, topics: [] }] };
  }
}

/** The response has no error for a partition, so those that do not exist or that the client may not describe are left out. */
async function findPartitions(
  context: KafkaContext,
  topics: RequestBody<"DescribeLogDirs">["topics"],
  grant: Grant | null,
): Promise<Partition[]> {
  await awaitFreshView(context);
  const streamIdsOf = (topic: string): readonly number[] => {
    try {
      return context.partitions.find(authorizeTopic(topic, grant, DESCRIBE_PERMISSIONS))?.streamIds ?? [];
    } catch (error) {
      if (error instanceof KafkaError) return [];
      throw error;
    }
  };
  if (topics === null) {
    const listed = await context.topicList.list(grant);
    return listed.flatMap((topic) => streamIdsOf(topic).map((streamId, partitionIndex) => ({ topic, partitionIndex, streamId })));
  }
  checkCount(topics);
  checkPartitionCount(topics, ({ partitions }) => partitions);
  return topics.flatMap(({ topic, partitions }) => {
    const streamIds = streamIdsOf(topic);
    return [...new Set(partitions)].flatMap((partitionIndex) => {
      const streamId = streamIds[partitionIndex];
      return streamId === undefined ? [] : [{ topic, partitionIndex, streamId }];
    });
  });
}
