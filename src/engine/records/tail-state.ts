/**
 * The state that a stream's owner needs to accept the next append. It is stored in the stream's first WAL entry after each
 * upload cut and in every data object that holds the stream, so it can always be rebuilt. Of two tail states, the one with
 * the higher change number is newer.
 */
import type { HashRange } from "../../domain/key-hash.ts";
import type { KafkaProducers } from "./kafka-producers.ts";
import type { FinishedTransactions, TransactionState } from "./transactions.ts";

/** The last accepted append of a producer. Numbers are u64 on the wire, hence bigint. */
export interface ProducerState {
  readonly producerEpoch: bigint;
  readonly lastSeq: bigint;
  /** Server time of the last accepted append. Decides which producer is evicted from a full stream. */
  readonly lastUsedMs: number;
  /** See `ProducerStamp`. */
  readonly partitionCount?: number;
  /** In a topic segment that inherited this state: the parts of its range in which that append was written. Absent means all. */
  readonly writtenRanges?: readonly HashRange[];
  /** In an elastic segment: the hashes of all records that the producer has written in its range. Absent means any (`producer-keys.ts`). */
  readonly keyHashes?: readonly number[];
  /** See `ProducerStamp`. Without `keyHashes`, its absence means nothing. */
  readonly isGapless?: true;
  /** Only for a queue's sender: where the records of that append are. There are several only after topic segments have merged. */
  readonly positions?: readonly AppendPosition[];
}

/** The records of one append that one stream has stored. */
export interface AppendPosition {
  readonly firstOffset: number;
  readonly recordCount: number;
  /** Never after the producer's `lastUsedMs`. */
  readonly timestampMs: number;
  /** The topic segment that has the records, if this stream has inherited the position. */
  readonly ancestor?: HashRange & { readonly segmentId: number };
}

/**
 * A queue's sender whose producer id belongs to a higher epoch (`displaced-senders.ts`). Being displaced counts as a use for `lastUsedMs`.
 * Otherwise, a long outage would use up the sender's time to retry.
 */
export interface DisplacedSender extends ProducerState {
  readonly producerId: string;
}

/** A producer append, as named by its headers. */
export interface ProducerStamp {
  readonly producerId: string;
  readonly producerEpoch: bigint;
  readonly seq: bigint;
  /** The number of partitions over which the append's records were routed by key. Absent for any other append. */
  readonly partitionCount?: number;
  /** The producer is a queue's sender (`displaced-senders.ts`). */
  readonly isSender?: true;
  /** Set by the owner of an elastic segment: the distinct hashes of the append's records. Absent if there are too many. */
  readonly keyHashes?: readonly number[];
  /** Set together with `keyHashes` if the producer's sequences must have no gaps, so that it could not continue after being forgotten. */
  readonly isGapless?: true;
  /** Set by the stream's owner if the producer is new and gets additional slots, so that it evicts no other. */
  readonly addsSlots?: true;
}

export interface TailState {
  /** Number of entries in the stream so far, including those that only close it or update a producer. */
  readonly changeNumber: number;
  /** Offset of the next record. */
  readonly nextOffset: number;
  /** Timestamp of the last record, or 0 if there is none. */
  readonly lastTimestampMs: number;
  /** Last accepted `Stream-Seq` (Durable Streams protocol, section 5.2). */
  readonly streamSeq: string | null;
  readonly isClosed: boolean;
  /** The producer append that closed the stream, or null if there is none. */
  readonly closedBy: ProducerStamp | null;
  /** Keyed by producer id. The map is replaced, never mutated. */
  readonly producers: ReadonlyMap<string, ProducerState>;
  /** Least recently used first. Absent if there are none. */
  readonly displacedSenders?: readonly DisplacedSender[];
  /** The highest create time of all records so far, and at least 0. Absent if it equals `lastTimestampMs`. */
  readonly maxCreateTimeMs?: number;
  /** Absent if there are none. The map is replaced, never mutated. */
  readonly kafkaProducers?: KafkaProducers;
  /** Absent if nothing is open or aborted. */
  readonly transactions?: TransactionState;
  /** Absent if there are none. The map is replaced, never mutated. */
  readonly finishedTransactions?: FinishedTransactions;
}
