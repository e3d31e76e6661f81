/**
 * Limits how many jobs a queue ingests while its node is low on memory. To ingest a job is to read its record and keep an entry for it in
 * memory. The node's memory level is `ok`, `short` or `full`:
 * - At `short`, queues read smaller pages, and a request that only shows jobs reads few of them.
 * - At `full`, a queue that has more than its share of the node's entries ingests nothing.
 * - The last part of `full`, just below the node's limit, is called critical. There, a queue ingests nothing if it has more entries than
 *   one receive can take.
 */
import { isCritical, type MemoryPressure } from "../../../domain/memory/memory-level.ts";
import { QUEUE_LOOKAHEAD, QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import type { NodeIdCount } from "../state/deduplication/unfinished-ids.ts";
import type { QueueState } from "../state/state.ts";

/**
 * The number of jobs that a queue reads at a time while memory is low, unless a receive asks for more. That is enough for exact counts if
 * the backlog is small, and for the age of the oldest job if it is large.
 */
export const LOW_MEMORY_RECORDS = 100;

/**
 * The node's budget for entries is divided among its queues, into at most this many shares. With more queues, the node unloads some to free
 * memory, so the shares need not get smaller.
 */
const SHARES_MAX = 15;

/** Whether a request only shows jobs, or changes them. */
export type Purpose = "show" | "change";

export class IntakeLimits {
  readonly unfinishedIds: NodeIdCount = { rows: 0 };

  constructor(
    private readonly pressure: MemoryPressure,
    /** Returns the number of queues in use on this node, whether they are in memory or not. */
    private readonly queueCount: () => number,
  ) {}

  /** True at the levels `short` and `full`. */
  get isLow(): boolean {
    return this.pressure.level !== "ok";
  }

  /** A request that shows or changes jobs first makes the queue read ahead. This returns how many waiting jobs are enough for that. */
  lookaheadFor(purpose: Purpose): number {
    if (purpose === "show" && this.isLow) return LOW_MEMORY_RECORDS;
    return this.pressure.level === "full" ? QUEUE_RECEIVE_MAX : QUEUE_LOOKAHEAD;
  }

  /** The most entries that a key which must wait keeps for its jobs. The others are deferred. */
  entriesPerKeyMax(): number {
    return this.isLow ? LOW_MEMORY_RECORDS : QUEUE_RECEIVE_MAX;
  }

  /** Whether the queue has more than its share of entries, and so must ingest nothing. A share always allows one whole receive. */
  isAboveShare(state: QueueState): boolean {
    if (this.pressure.level !== "full") return false;
    const { entriesMax, sleepersMax, config } = state;
    const size = state.entries.size + state.deferredWeight;
    if (size <= QUEUE_RECEIVE_MAX) return false;
    if (isCritical(this.pressure)) return true;
    // `hasCalls` says that jobs of this queue have started child jobs, which may be in this same queue. If those children were not
    // ingested, their parents would wait in memory forever.
    if (config.hasCalls) return false;
    return size > (entriesMax + sleepersMax) / Math.min(SHARES_MAX, Math.max(2, this.queueCount()));
  }
}
