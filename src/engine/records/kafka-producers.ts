/**
 * What a stream remembers of Kafka's idempotent producers. They number records, not requests, and have several batches in flight,
 * so they are kept apart from the producers of the HTTP protocols and do not use their slots.
 *
 *     stamp:  u64 producer id, varint epoch, varint sequence of the first record, varint count of records
 *     state:  varint count of producers, least recently used first; each:
 *             u64 producer id, varint epoch, varint last used (ms since 1970), varint count of batches, oldest first; each:
 *             varint sequence of the first record, varint count of records, varint offset of the first record
 */

import { KAFKA_PRODUCER_IDLE_MS, KAFKA_PRODUCERS_MAX } from "../../domain/limits.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";

/** Kafka's clients have at most this many batches in flight per partition. */
const REMEMBERED_BATCHES_MAX = 5;

/** Names one batch of a producer. */
export interface KafkaStamp {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly recordCount: number;
}

export interface WrittenBatch {
  readonly baseSequence: number;
  readonly recordCount: number;
  readonly baseOffset: number;
}

export interface KafkaProducer {
  readonly producerEpoch: number;
  readonly lastUsedMs: number;
  /** The last batches of this epoch, oldest first. */
  readonly batches: readonly WrittenBatch[];
}

/** Keyed by producer id, least recently used first. */
export type KafkaProducers = ReadonlyMap<bigint, KafkaProducer>;

export const NO_KAFKA_PRODUCERS: KafkaProducers = new Map();

/**
 * Notes a batch that ends at `nextOffset`. A new producer is never refused: it evicts those that are idle or over the limit, except for
 * those with an `open` transaction.
 */
export function noteKafkaBatch(
  producers: Map<bigint, KafkaProducer>,
  stamp: KafkaStamp,
  nextOffset: number,
  nowMs: number,
  open: readonly Pick<KafkaStamp, "producerId">[] = [],
): void {
  const { producerId, producerEpoch, baseSequence, recordCount } = stamp;
  const known = producers.get(producerId);
  if (known === undefined) evict(producers, nowMs, new Set(open.map((transaction) => transaction.producerId)));
  const batches = known?.producerEpoch === producerEpoch ? known.batches.slice(1 - REMEMBERED_BATCHES_MAX) : [];
  batches.push({ baseSequence, recordCount, baseOffset: nextOffset - recordCount });
  producers.delete(producerId);
  producers.set(producerId, { producerEpoch, lastUsedMs: nowMs, batches });
}

function evict(producers: Map<bigint, KafkaProducer>, nowMs: number, spared: ReadonlySet<bigint>): void {
  for (const [producerId, { lastUsedMs }] of producers) {
    if (producers.size < KAFKA_PRODUCERS_MAX && nowMs - lastUsedMs < KAFKA_PRODUCER_IDLE_MS) return;
    if (!spared.has(producerId)) producers.delete(producerId);
  }
}

export function encodeKafkaStamp(out: ByteWriter, stamp: KafkaStamp): void {
  out.bigU64(stamp.producerId);
  out.varint(stamp.producerEpoch);
  out.varint(stamp.baseSequence);
  out.varint(stamp.recordCount);
}

export function decodeKafkaStamp(reader: ByteReader): KafkaStamp {
  return { producerId: reader.bigU64(), producerEpoch: reader.varint(), baseSequence: reader.varint(), recordCount: reader.varint() };
}

export function encodeKafkaProducers(out: ByteWriter, producers: KafkaProducers): void {
  out.varint(producers.size);
  for (const [producerId, { producerEpoch, lastUsedMs, batches }] of producers) {
    out.bigU64(producerId);
    out.varint(producerEpoch);
    out.varint(lastUsedMs);
    out.varint(batches.length);
    for (const { baseSequence, recordCount, baseOffset } of batches) {
      out.varint(baseSequence);
      out.varint(recordCount);
      out.varint(baseOffset);
    }
  }
}

/** The counts are untrusted, but each item consumes bytes, so the loops end when the input does. */
export function decodeKafkaProducers(reader: ByteReader): KafkaProducers {
  const producers = new Map<bigint, KafkaProducer>();
  for (let left = reader.varint(); left > 0; left--) {
    const batches: WrittenBatch[] = [];
    producers.set(reader.bigU64(), { producerEpoch: reader.varint(), lastUsedMs: reader.varint(), batches });
    for (let count = reader.varint(); count > 0; count--) {
      batches.push({ baseSequence: reader.varint(), recordCount: reader.varint(), baseOffset: reader.varint() });
    }
  }
  return producers;
}
