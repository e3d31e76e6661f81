/**
 * Finds out how a topic's producers choose the partition of a key. Kafka's clients disagree about that, and a record that `--append` puts
 * elsewhere would be out of order with its key's others, and would survive their compaction.
 */

import { hashKey, partitionOf } from "../../../domain/key-hash.ts";
import { librdkafkaPartitionOf } from "../../../domain/librdkafka-partition.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";
import type { JsonRecord, RemotePartition } from "../remote/remote-partition.ts";
import { PARTITIONS_AT_ONCE } from "./original.ts";

const SAMPLED_PARTITIONS_MAX = 32;
const SAMPLE_BYTES = 64 * KIB;
const FNV_OFFSET_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

export interface Partitioner {
  /** It is stored in the ids of producers (`append-runs.ts`). */
  readonly hash: string;
  /** The clients that use it by default. */
  readonly client: string;
  readonly partitionOf: (key: Uint8Array, count: number) => number;
}

const JAVA: Partitioner = { hash: "murmur2", client: "Kafka's Java client", partitionOf: (key, count) => partitionOf(hashKey(key), count) };
export const PARTITIONERS: readonly Partitioner[] = [
  JAVA,
  { hash: "crc32", client: "librdkafka", partitionOf: librdkafkaPartitionOf },
  { hash: "fnv1a", client: "Sarama", partitionOf: (key, count) => Math.abs(fnv1a(key) % count) },
];

/**
 * Returns the first partitioner that would have put the oldest records of `partitions` where they are, or else Java's. The records that it
 * then routes agree with it, so a repeated command makes the same choice.
 */
export async function findPartitioner(partitions: readonly RemotePartition[]): Promise<Partitioner> {
  const sampled = partitions.length === 1 ? [] : partitions.slice(0, SAMPLED_PARTITIONS_MAX);
  const keysByPartition = await mapConcurrently(sampled, PARTITIONS_AT_ONCE, async (partition) => {
    const { start, tail } = await partition.extent();
    const records = start < tail ? (await partition.read(start, tail, SAMPLE_BYTES)).records : [];
    // librdkafka treats an empty key like none.
    return records.map(keyOf).filter((key): key is Uint8Array => key !== null && key.length > 0);
  });
  const fits = (partitioner: Partitioner): boolean =>
    keysByPartition.every((keys, at) => keys.every((key) => partitioner.partitionOf(key, partitions.length) === at));
  return PARTITIONERS.find(fits) ?? JAVA;
}

export function keyOf({ key = null, key_b64: base64 }: JsonRecord): Uint8Array | null {
  if (base64 !== undefined) return Uint8Array.fromBase64(base64);
  return key === null ? null : utf8Encoder.encode(key);
}

/** Returns a signed integer of 32 bits. */
function fnv1a(bytes: Uint8Array): number {
  return bytes.reduce((hash, byte) => Math.imul(hash ^ byte, FNV_PRIME), FNV_OFFSET_BASIS | 0);
}
