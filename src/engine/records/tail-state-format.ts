/**
 * The stored form of a tail state, in WAL entries and in data objects:
 *
 *     u8      version, the lowest that can hold the state: 1; 2 for producers in a topic, 3 for Kafka producers, 4 for transactions,
 *             5 for the senders of queues, 6 for the keys of producers
 *     varint  change number
 *     varint  next offset
 *     varint  timestamp of the last record, ms since 1970
 *     u8      flags: 1 = closed, 2 = has a Stream-Seq, 4 = a producer append closed it
 *     text    Stream-Seq, if flag 2             (text: varint length in bytes, UTF-8)
 *     text    producer id, u64 epoch, u64 sequence of the closing append, if flag 4
 *     varint  count of producers; each: text producer id, its state (`producer-format.ts`)
 *     from version 3: varint highest create time; the Kafka producers (`kafka-producers.ts`)
 *     from version 4: the transaction state; the finished transactions (`transaction-format.ts`)
 *     from version 5: varint count of displaced senders; if there are any, varint their earliest last use; each:
 *             varint index of its id among the producers + 1, or 0 and the id as text; its state, with the last use since the earliest
 *
 * An unknown version throws `incompatible`; any other invalid content throws `corrupt`.
 */

import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { decodeKafkaProducers, NO_KAFKA_PRODUCERS } from "./kafka-producers.ts";
import { decodeProducerState, encodeProducerState, hasRouting } from "./producer-format.ts";
import type { DisplacedSender, ProducerStamp, ProducerState, TailState } from "./tail-state.ts";
import { decodeFinished, decodeTransactionState, encodeTransactionState, NO_FINISHED_TRANSACTIONS } from "./transaction-format.ts";
import { type FinishedTransactions, NO_TRANSACTIONS, type TransactionState, unlessEmpty } from "./transactions.ts";

const TAIL_STATE_VERSION_MAX = 6;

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
  const { streamSeq, closedBy, kafkaProducers = NO_KAFKA_PRODUCERS, finishedTransactions = NO_FINISHED_TRANSACTIONS } = state;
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
    encodeProducerState(out, producer, version);
  }
  if (version < 3) return;
  out.varint(state.maxCreateTimeMs ?? state.lastTimestampMs);
  kafkaProducers.encode(out);
  if (version < 4) return;
  encodeTransactionState(out, state.transactions ?? NO_TRANSACTIONS);
  finishedTransactions.encode(out);
  if (version >= 5) encodeDisplacedSenders(out, state, version);
}

/** There may be five times as many of these as producers, so they do not repeat the ids or the whole time. */
function encodeDisplacedSenders(out: ByteWriter, { producers, displacedSenders = [] }: TailState, version: number): void {
  out.varint(displacedSenders.length);
  if (displacedSenders.length === 0) return;
  const baseMs = displacedSenders.reduce((earliestMs, { lastUsedMs }) => Math.min(earliestMs, lastUsedMs), Number.POSITIVE_INFINITY);
  out.varint(baseMs);
  const idNumbers = new Map([...producers.keys()].map((producerId, index) => [producerId, index + 1]));
  for (const sender of displacedSenders) {
    const idNumber = idNumbers.get(sender.producerId) ?? 0;
    out.varint(idNumber);
    if (idNumber === 0) out.text(sender.producerId);
    encodeProducerState(out, sender, version, baseMs);
  }
}

function lowestVersionOf(state: TailState): number {
  let hasSenders = state.displacedSenders !== undefined;
  let isAnyRouted = false;
  for (const producer of state.producers.values()) {
    if (producer.keyHashes !== undefined) return 6;
    hasSenders ||= producer.positions !== undefined;
    isAnyRouted ||= hasRouting(producer);
  }
  if (hasSenders) return 5;
  if (state.transactions !== undefined || state.finishedTransactions !== undefined) return 4;
  if (state.maxCreateTimeMs !== undefined || state.kafkaProducers !== undefined) return 3;
  return isAnyRouted ? 2 : 1;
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
  if (version < 4) return kafkaState;
  const transactional = withTransactions(kafkaState, unlessEmpty(decodeTransactionState(reader)), decodeFinished(reader));
  return version < 5 ? transactional : withDisplacedSenders(transactional, decodeDisplacedSenders(reader, state, version));
}

/** Like `withKafkaState`. */
export function withDisplacedSenders(state: TailState, displacedSenders: readonly DisplacedSender[] | undefined): TailState {
  return displacedSenders === undefined || displacedSenders.length === 0 ? state : { ...state, displacedSenders };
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

/** Adds the members that differ from their defaults, so that a stream without Kafka records keeps a shorter version. */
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
    producers.set(producerId, decodeProducerState(reader, version));
  }
  if (producers.size !== count)
    throw new PicoError("corrupt", `${reader.what}: a tail state names a producer twice`, { where: reader.what });
  return producers;
}

function decodeDisplacedSenders(reader: ByteReader, { producers }: TailState, version: number): DisplacedSender[] {
  const count = reader.varint();
  if (count === 0) return [];
  const baseMs = reader.varint();
  const ids = [...producers.keys()];
  const senders: DisplacedSender[] = [];
  while (senders.length < count) {
    const idNumber = reader.varint();
    const producerId = idNumber === 0 ? reader.text() : ids[idNumber - 1];
    if (producerId === undefined)
      throw new PicoError("corrupt", `${reader.what}: a sender names producer ${idNumber} of ${ids.length}`, { where: reader.what });
    senders.push({ producerId, ...decodeProducerState(reader, version, baseMs) });
  }
  return senders;
}
