/**
 * What a stream remembers of Kafka's transactions. Their records are stored like any others, so only this state tells which offsets
 * are undecided or aborted. It names offsets rather than producers, so it holds however batches are converted or merged.
 *
 * Invariants:
 * - No value is changed once it is returned.
 * - A state is final below its stable offset: every later one says the same about those offsets.
 * - A producer has at most one open transaction, with a higher number than its last finished one.
 */
import { KAFKA_PRODUCER_IDLE_MS, KAFKA_PRODUCERS_KEPT } from "../../domain/limits.ts";
import type { KafkaStamp } from "./kafka-producers.ts";
import { mergeRanges, type OffsetRanges, RangeList, rangesFrom } from "./offset-ranges.ts";
import type { PackedTable, ReadonlyPackedTable } from "./packed-table.ts";

/** Ends a transaction in one stream. It takes no offset. */
export interface TransactionMarker {
  readonly producerId: bigint;
  /** Batches of lower epochs are refused from now on. */
  readonly producerEpoch: number;
  /** Given by the coordinator. It rises with each transaction of a producer id. */
  readonly transactionNumber: number;
  readonly isCommit: boolean;
}

/** What a WAL entry does to the stream's transactions. `open` and `continue` accompany a batch with a Kafka stamp. */
export type TransactionChange =
  | { readonly kind: "open"; readonly transactionalId: string; readonly transactionNumber: number }
  | { readonly kind: "continue" }
  | { readonly kind: "end"; readonly marker: TransactionMarker }
  /** The aborted offsets below `offset` are now in pages (`read/aborted-pages.ts`). */
  | { readonly kind: "page"; readonly offset: number };

export interface OpenTransaction {
  readonly transactionalId: string;
  readonly producerId: bigint;
  readonly producerEpoch: number;
  readonly transactionNumber: number;
  readonly startedMs: number;
  /** The offsets of its records. */
  readonly ranges: RangeList;
}

/** What readers need. A stream that has nothing open or aborted has none. */
export interface TransactionState {
  /** In the order of their first offsets. */
  readonly open: readonly OpenTransaction[];
  /** The aborted offsets from `pagedOffset` on. */
  readonly aborted: OffsetRanges;
  /** Those below this offset are in pages or, for a fork, in the state of its source. */
  readonly pagedOffset: number;
}

/** A producer's last finished transaction. It lets the stream refuse a late batch, and ignore a repeated marker. */
export interface FinishedTransaction {
  readonly producerEpoch: number;
  readonly transactionNumber: number;
  readonly endedMs: number;
}

/** Keyed by producer id, oldest first. */
export type FinishedTransactions = ReadonlyPackedTable<FinishedTransaction>;

export const NO_TRANSACTIONS: TransactionState = { open: [], aborted: [], pagedOffset: 0 };

/** The offset below which every record is committed or aborted, if the stream ends at `tail`. */
export function stableOffsetOf(state: TransactionState | undefined, tail: number): number {
  return state?.open[0]?.ranges.first ?? tail;
}

export function mayHaveAborted(state: TransactionState | undefined): boolean {
  return state !== undefined && (state.aborted.length > 0 || state.pagedOffset > 0);
}

export function unlessEmpty(state: TransactionState): TransactionState | undefined {
  return state.open.length > 0 || mayHaveAborted(state) ? state : undefined;
}

/** Offsets that have no records count as aborted, which tells readers that the stream has gaps. */
export function withGaps(state: TransactionState | undefined, gaps: OffsetRanges): TransactionState {
  const before = state ?? NO_TRANSACTIONS;
  return { ...before, aborted: mergeRanges(before.aborted, rangesFrom(gaps, before.pagedOffset)) };
}

export function openTransactionOf(state: TransactionState | undefined, producerId: bigint): OpenTransaction | undefined {
  return state?.open.find((open) => open.producerId === producerId);
}

export function rangeCountOf({ open, aborted }: TransactionState): number {
  return open.reduce((sum, { ranges }) => sum + ranges.count, aborted.length / 2);
}

/** The fields of a WAL entry that a change depends on. */
interface Entry {
  readonly nextOffset: number;
  readonly timestampMs: number;
  readonly kafkaStamp?: KafkaStamp | undefined;
}

/** Returns null if the change does not fit the state or the entry. */
export function applyTransactionChange(state: TransactionState, change: TransactionChange, entry: Entry): TransactionState | null {
  if (change.kind === "page") return { ...state, aborted: rangesFrom(state.aborted, change.offset), pagedOffset: change.offset };
  if (change.kind === "end") {
    const { producerId, transactionNumber, isCommit } = change.marker;
    const open = openTransactionOf(state, producerId);
    if (open === undefined || open.transactionNumber > transactionNumber) return state;
    // An earlier transaction is still open only if a restore has lost its marker. This one says nothing about its outcome.
    return without(state, open, isCommit && open.transactionNumber === transactionNumber);
  }
  const { kafkaStamp, nextOffset, timestampMs: startedMs } = entry;
  if (kafkaStamp === undefined) return null;
  const { producerId, producerEpoch, recordCount } = kafkaStamp;
  const from = nextOffset - recordCount;
  const open = openTransactionOf(state, producerId);
  if (change.kind === "continue") {
    if (open === undefined) return null;
    return { ...state, open: state.open.with(state.open.indexOf(open), { ...open, ranges: open.ranges.plus(from, nextOffset) }) };
  }
  const { transactionalId, transactionNumber } = change;
  const opened = { transactionalId, producerId, producerEpoch, transactionNumber, startedMs, ranges: RangeList.of([from, nextOffset]) };
  const before = open === undefined ? state : without(state, open, false);
  return { ...before, open: [...before.open, opened] };
}

function without(state: TransactionState, ended: OpenTransaction, isCommit: boolean): TransactionState {
  const aborted = isCommit ? state.aborted : mergeRanges(state.aborted, ended.ranges.toArray());
  return { ...state, open: state.open.filter((open) => open !== ended), aborted };
}

/** Makes room as `noteKafkaBatch` does. */
export function noteFinished(finished: PackedTable<FinishedTransaction>, marker: TransactionMarker, nowMs: number): void {
  const { producerId, transactionNumber } = marker;
  const previous = finished.get(producerId);
  const producerEpoch = Math.max(marker.producerEpoch, previous?.producerEpoch ?? 0);
  if (previous === undefined)
    finished.deleteOldest(({ endedMs }, count) => count >= KAFKA_PRODUCERS_KEPT || nowMs - endedMs >= KAFKA_PRODUCER_IDLE_MS);
  finished.set(producerId, { producerEpoch, transactionNumber, endedMs: nowMs });
}
