/** Bounds the work that one request can start. */
import { KAFKA_REQUEST_PARTITIONS_MAX } from "../../../domain/limits.ts";
import { KafkaError } from "../wire/errors.ts";

/** Throws, which closes the connection: a response would have to list every partition. A topic counts as at least one. */
export function checkPartitionCount<Topic>(topics: readonly Topic[], partitionsOf: (topic: Topic) => readonly unknown[]): void {
  let count = 0;
  for (const topic of topics) count += Math.max(1, partitionsOf(topic).length);
  if (count <= KAFKA_REQUEST_PARTITIONS_MAX) return;
  throw new KafkaError("INVALID_REQUEST", `the request names ${count} partitions, the limit is ${KAFKA_REQUEST_PARTITIONS_MAX}`);
}
