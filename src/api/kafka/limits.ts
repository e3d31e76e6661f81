/** The limits of the Kafka listener that clients can observe. `docs/reference/kafka.md` lists them. */

import type { MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import { KIB, MIB } from "../../lib/units.ts";

export const CONNECTIONS_MAX = 10_000;
/** Requests of one connection that are in progress at once. librdkafka sends one per partition every 5 ms, and all wait for the next WAL write. */
export const PIPELINE_DEPTH_MAX = 1024;
/** Kafka's default. Its clients close idle connections a minute earlier. */
export const IDLE_MS_MAX = 10 * 60_000;
/**
 * Applies between AddOffsetsToTxn and EndTxn. librdkafka's producer remembers the group's coordinator even after that broker has left the
 * cluster. It then sends nothing until one of its connections opens or closes, so `send_offsets_to_transaction` would never return.
 */
export const IDLE_WITH_OFFSETS_MS_MAX = 5000;
/** How long FindCoordinator may wait for a group to fail over. librdkafka's three attempts then last as long as its transactions may. */
export const COORDINATOR_WAIT_MS_MAX = 20_000;
/** The time in which a frame must arrive once it has begun, and for which a client may leave a response unread. */
export const STALL_MS_MAX = 60_000;
export const AUTHENTICATION_MS_MAX = 10_000;
export const UNAUTHENTICATED_FRAME_BYTES_MAX = 16 * KIB;
/** How long a Produce request waits for a busy node, unless its own timeout is shorter. */
export const PRODUCE_WAIT_MS_MAX = 60_000;
/** What the batches of one request may decompress to. It bounds CPU time, because only a few are in memory at once. */
export const PRODUCE_DECOMPRESSED_BYTES_MAX = 1024 * MIB;
export const FETCH_WAIT_MS_MAX = 60_000;
/** A fetch that has read nothing after this long responds without records. Clients time out after 30 s. */
export const FETCH_READ_MS_MAX = 10_000;

/** What a list of all topics may have. `cluster/topic-choice.ts` decides which topics a longer one keeps. */
export const LISTED_TOPICS_MAX = 10_000;
export const LISTED_PARTITIONS_MAX = 100_000;
/** The partitions in one DescribeTopicPartitions response, as in Kafka. */
export const PAGE_PARTITIONS_MAX = 2000;
/** The topics or resources that one request may name. */
export const NAMED_TOPICS_MAX = 10_000;
/** Applies to Metadata instead, because some producers keep asking about every topic that they have ever used. */
export const METADATA_TOPICS_MAX = 100_000;

/** A `--max-request-size` below the default applies to Produce too. */
export function produceBytesMaxOf({
  requestBytesMax,
  budgets,
}: {
  readonly requestBytesMax: number;
  readonly budgets: MemoryBudgets;
}): number {
  return requestBytesMax < budgets.requestBytes ? requestBytesMax : Math.max(requestBytesMax, budgets.kafkaProduceBytes);
}
