/**
 * What a stream remembers of Kafka's idempotent producers. They number records, not requests, and have several batches in flight,
 * so they are kept apart from the producers of the HTTP protocols and do not use their slots.
 *
 *     stamp:  u64 producer id, varint epoch, varint sequence of the first record, varint count of records
 *     state:  varint count of producers, least recently used first; each:
 *             u64 producer id, varint epoch, varint last used (ms since 1970), varint count of batches, oldest first; each:
 *             varint sequence of the first record, varint count of records, varint offset of the first record
 */

import { KAFKA_PRODUCER_IDLE_MS, KAFKA_PRODUCERS_KEPT, PRODUCER_RETRY_MS } from "../../domain/limits.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PackedTable, type ReadonlyPackedTable, type ValueFormat } from "./packed-table.ts";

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
export type KafkaProducers = ReadonlyPackedTable<KafkaProducer>;

const PRODUCER_FORMAT: ValueFormat<KafkaProducer> = { encode: encodeProducer, decode: decodeProducer };

export const NO_KAFKA_PRODUCERS: KafkaProducers = new PackedTable(PRODUCER_FORMAT);

/**
 * Notes a batch that ends at `nextOffset`. A new producer evicts those that have been idle long enough, except for those with an `open`
 * transaction.
 */
export function noteKafkaBatch(
  producers: PackedTable<KafkaProducer>,
  stamp: KafkaStamp,
  nextOffset: number,
  nowMs: number,
  open: readonly Pick<KafkaStamp, "producerId">[] = [],
): void {
  const { producerId, producerEpoch, baseSequence, recordCount } = stamp;
  const known = producers.get(producerId);
  if (known === undefined) {
    const spared = new Set(open.map((transaction) => transaction.producerId));
    producers.deleteOldest(({ lastUsedMs }, count) => isEvictedByNewProducer(nowMs - lastUsedMs, count), spared);
  }
  const batches = known?.producerEpoch === producerEpoch ? known.batches.slice(1 - REMEMBERED_BATCHES_MAX) : [];
  batches.push({ baseSequence, recordCount, baseOffset: nextOffset - recordCount });
  producers.set(producerId, { producerEpoch, lastUsedMs: nowMs, batches });
}

/** Whether a new producer evicts the least recently used one, in a stream that has `count` of them. */
function isEvictedByNewProducer(idleMs: number, count: number): boolean {
  return idleMs >= (count >= KAFKA_PRODUCERS_KEPT ? PRODUCER_RETRY_MS : KAFKA_PRODUCER_IDLE_MS);
}

/** Whether the producer is new, and would enlarge a table that already has `KAFKA_PRODUCERS_KEPT`. */
export function needsAdditionalRow(producers: KafkaProducers, producerId: bigint, nowMs: number): boolean {
  if (producers.size < KAFKA_PRODUCERS_KEPT || producers.has(producerId)) return false;
  const [oldest] = producers.entries();
  return oldest !== undefined && !isEvictedByNewProducer(nowMs - oldest[1].lastUsedMs, producers.size);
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

export function decodeKafkaProducers(reader: ByteReader): KafkaProducers {
  return PackedTable.decode(PRODUCER_FORMAT, reader);
}

function encodeProducer(out: ByteWriter, { producerEpoch, lastUsedMs, batches }: KafkaProducer): void {
  out.varint(producerEpoch);
  out.varint(lastUsedMs);
  out.varint(batches.length);
  for (const { baseSequence, recordCount, baseOffset } of batches) {
    out.varint(baseSequence);
    out.varint(recordCount);
    out.varint(baseOffset);
  }
}

/** The count is untrusted, but each batch consumes bytes, so the loop ends when the input does. */
function decodeProducer(reader: ByteReader): KafkaProducer {
  const producerEpoch = reader.varint();
  const lastUsedMs = reader.varint();
  const batches: WrittenBatch[] = [];
  for (let count = reader.varint(); count > 0; count--) {
    batches.push({ baseSequence: reader.varint(), recordCount: reader.varint(), baseOffset: reader.varint() });
  }
  return { producerEpoch, lastUsedMs, batches };
}
