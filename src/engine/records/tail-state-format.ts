/**
 * The stored form of a tail state, in WAL entries and in data objects:
 *
 *     u8      version: 4 if transactions need it, else 3 if Kafka producers do, else 2 if a producer in a topic needs it, else 1
 *     varint  change number
 *     varint  next offset
 *     varint  timestamp of the last record, ms since 1970
 *     u8      flags: 1 = closed, 2 = has a Stream-Seq, 4 = a producer append closed it
 *     text    Stream-Seq, if flag 2             (text: varint length in bytes, UTF-8)
 *     text    producer id, u64 epoch, u64 sequence of the closing append, if flag 4
 *     varint  count of producers; each:
 *             text producer id, u64 epoch, u64 last sequence, varint last used, ms since 1970
 *             and from version 2: varint partition count, or 0;
 *             varint count of written ranges + 1, or 0 for the whole range; each: varint lo, varint hi
 *     from version 3: varint highest create time; the Kafka producers (`kafka-producers.ts`)
 *     in version 4: the transaction state; the finished transactions (`transaction-format.ts`)
 *
 * An unknown version throws `incompatible`; any other invalid content throws `corrupt`.
 */

import type { HashRange } from "../../domain/key-hash.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { decodeKafkaProducers, encodeKafkaProducers, NO_KAFKA_PRODUCERS } from "./kafka-producers.ts";
import type { ProducerStamp, ProducerState, TailState } from "./tail-state.ts";
import { decodeFinished, decodeTransactionState, encodeFinished, encodeTransactionState } from "./transaction-format.ts";
import { type FinishedTransactions, NO_TRANSACTIONS, type TransactionState, unlessEmpty } from "./transactions.ts";

const TAIL_STATE_VERSION_MAX = 4;

const FLAG_CLOSED = 1;
const FLAG_STREAM_SEQ = 2;
const FLAG_CLOSED_BY = 4;
const FLAGS_ALL = FLAG_CLOSED | FLAG_STREAM_SEQ | FLAG_CLOSED_BY;

const NO_PRODUCERS: ReadonlyMap<string, ProducerState> = new Map();

/** The state of a stream before its first entry. A fork's state starts at its fork offset. */
export function emptyTailState(nextOffset = 0): TailState {
  return {
    changeNumber: 0,
    nextOffset,
    lastTimestampMs: 0,
    streamSeq: null,
    isClosed: false,
    closedBy: null,
    producers: NO_PRODUCERS,
  };
}

export function encodeTailState(out: ByteWriter, state: TailState): void {
  const { streamSeq, closedBy } = state;
  const version = lowestVersionOf(state);
  out.u8(version);
  out.varint(state.changeNumber);
  out.varint(state.nextOffset);
  out.varint(state.lastTimestampMs);
  out.u8((state.isClosed ? FLAG_CLOSED : 0) | (streamSeq !== null ? FLAG_STREAM_SEQ : 0) | (closedBy !== null ? FLAG_CLOSED_BY : 0));
  if (streamSeq !== null) out.text(streamSeq);
  if (closedBy !== null) encodeProducerStamp(out, closedBy);
  out.varint(state.producers.size);
  for (const [producerId, producer] of state.producers) {
    out.text(producerId);
    out.bigU64(producer.producerEpoch);
    out.bigU64(producer.lastSeq);
    out.varint(producer.lastUsedMs);
    if (version >= 2) encodeRouting(out, producer);
  }
  if (version < 3) return;
  out.varint(state.maxCreateTimeMs ?? state.lastTimestampMs);
  encodeKafkaProducers(out, state.kafkaProducers ?? NO_KAFKA_PRODUCERS);
  if (version < 4) return;
  encodeTransactionState(out, state.transactions ?? NO_TRANSACTIONS);
  encodeFinished(out, state.finishedTransactions ?? new Map());
}

function lowestVersionOf({ producers, maxCreateTimeMs, kafkaProducers, transactions, finishedTransactions }: TailState): number {
  if (transactions !== undefined || finishedTransactions !== undefined) return 4;
  if (maxCreateTimeMs !== undefined || kafkaProducers !== undefined) return 3;
  for (const { partitionCount, writtenRanges } of producers.values()) {
    if (partitionCount !== undefined || writtenRanges !== undefined) return 2;
  }
  return 1;
}

function encodeRouting(out: ByteWriter, { partitionCount = 0, writtenRanges }: ProducerState): void {
  out.varint(partitionCount);
  out.varint(writtenRanges === undefined ? 0 : writtenRanges.length + 1);
  for (const { lo, hi } of writtenRanges ?? []) {
    out.varint(lo);
    out.varint(hi);
  }
}

function decodeRouting(reader: ByteReader): Pick<ProducerState, "partitionCount" | "writtenRanges"> {
  const partitionCount = reader.varint();
  const rangeCount = reader.varint() - 1;
  const writtenRanges: HashRange[] = [];
  while (writtenRanges.length < rangeCount) writtenRanges.push({ lo: reader.varint(), hi: reader.varint() });
  return { ...(partitionCount === 0 ? {} : { partitionCount }), ...(rangeCount < 0 ? {} : { writtenRanges }) };
}

/** Reads one tail state and advances the reader past it. */
export function decodeTailState(reader: ByteReader): TailState {
  const version = reader.u8();
  if (version === 0 || version > TAIL_STATE_VERSION_MAX) {
    const message = `${reader.what}: a tail state has version ${version}, this program reads up to version ${TAIL_STATE_VERSION_MAX}`;
    throw new PicoError("incompatible", message, { where: reader.what, version });
  }
  const changeNumber = reader.varint();
  const nextOffset = reader.varint();
  const lastTimestampMs = reader.varint();
  const flags = reader.u8();
  if ((flags & ~FLAGS_ALL) !== 0) throw new PicoError("corrupt", `${reader.what}: a tail state has flags ${flags}`, { where: reader.what });
  const streamSeq = (flags & FLAG_STREAM_SEQ) !== 0 ? reader.text() : null;
  const closedBy = (flags & FLAG_CLOSED_BY) !== 0 ? decodeProducerStamp(reader) : null;
  const isClosed = (flags & FLAG_CLOSED) !== 0;
  const state = { changeNumber, nextOffset, lastTimestampMs, streamSeq, isClosed, closedBy, producers: decodeProducers(reader, version) };
  if (version < 3) return state;
  const kafkaState = withKafkaState(state, reader.varint(), decodeKafkaProducers(reader));
  return version < 4 ? kafkaState : withTransactions(kafkaState, unlessEmpty(decodeTransactionState(reader)), decodeFinished(reader));
}

/** Like `withKafkaState`. */
export function withTransactions(
  state: TailState,
  transactions?: TransactionState,
  finishedTransactions?: FinishedTransactions,
): TailState {
  const extended = transactions === undefined ? state : { ...state, transactions };
  return finishedTransactions === undefined || finishedTransactions.size === 0 ? extended : { ...extended, finishedTransactions };
}

/** Adds the members that differ from their defaults, so that a stream without Kafka records keeps an older version. */
export function withKafkaState(state: TailState, maxCreateTimeMs: number, kafkaProducers = NO_KAFKA_PRODUCERS): TailState {
  const timed = maxCreateTimeMs === state.lastTimestampMs ? state : { ...state, maxCreateTimeMs };
  return kafkaProducers.size === 0 ? timed : { ...timed, kafkaProducers };
}

export function encodeProducerStamp(out: ByteWriter, stamp: ProducerStamp): void {
  out.text(stamp.producerId);
  out.bigU64(stamp.producerEpoch);
  out.bigU64(stamp.seq);
}

export function decodeProducerStamp(reader: ByteReader): ProducerStamp {
  return { producerId: reader.text(), producerEpoch: reader.bigU64(), seq: reader.bigU64() };
}

/** The count is untrusted, but each producer consumes bytes, so the loop ends when the input does. */
function decodeProducers(reader: ByteReader, version: number): ReadonlyMap<string, ProducerState> {
  const count = reader.varint();
  if (count === 0) return NO_PRODUCERS;
  const producers = new Map<string, ProducerState>();
  for (let i = 0; i < count; i++) {
    const producerId = reader.text();
    const state = { producerEpoch: reader.bigU64(), lastSeq: reader.bigU64(), lastUsedMs: reader.varint() };
    producers.set(producerId, version >= 2 ? { ...state, ...decodeRouting(reader) } : state);
  }
  if (producers.size !== count)
    throw new PicoError("corrupt", `${reader.what}: a tail state names a producer twice`, { where: reader.what });
  return producers;
}
