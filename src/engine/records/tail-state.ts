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
  /** Server time of the last accepted append. Decides which producer is evicted at `PRODUCERS_MAX`. */
  readonly lastUsedMs: number;
  /** See `ProducerStamp`. */
  readonly partitionCount?: number;
  /** In a topic segment that inherited this state: the parts of its range in which that append was written. Absent means all. */
  readonly writtenRanges?: readonly HashRange[];
}

/** A producer append, as named by its headers. */
export interface ProducerStamp {
  readonly producerId: string;
  readonly producerEpoch: bigint;
  readonly seq: bigint;
  /** The number of partitions over which the append's records were routed by key. Absent for any other append. */
  readonly partitionCount?: number;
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
  /** The highest create time of all records so far, and at least 0. Absent if it equals `lastTimestampMs`. */
  readonly maxCreateTimeMs?: number;
  /** Absent if there are none. The map is replaced, never mutated. */
  readonly kafkaProducers?: KafkaProducers;
  /** Absent if nothing is open or aborted. */
  readonly transactions?: TransactionState;
  /** Absent if there are none. The map is replaced, never mutated. */
  readonly finishedTransactions?: FinishedTransactions;
}
