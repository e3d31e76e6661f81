/**
 * Expires the streams that this node owns. A touch only extends a session's deadline in memory, and the heap says when to
 * check it again. A stream expires only through a command, which `apply` checks against the database's time.
 */

import { COMMANDS_PER_BATCH_MAX, OFFSET_MAX } from "../../../domain/limits.ts";
import { WORK_SLICE_STEPS } from "../../../lib/async/time-slicer.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { LoopStatsRecorder } from "../../../lib/telemetry/loop-stats.ts";
import { mayExpireStreams } from "../../../metadata/log/may-expire.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { DeadlineHeap } from "./deadline-heap.ts";

/** The interval between checks of the heap. There is no pause while more streams are due. */
const TICK_MS = 250;
/** How many entries of forgotten streams the heap may hold, in addition to one per watched stream. */
const HEAP_STALE_ENTRIES_MAX = 1024;

/** Returns now + TTL, capped at the largest integer that a double holds exactly. */
export function deadlineAfter(nowMs: number, ttlSeconds: bigint): number {
  const ttlMs = ttlSeconds * 1000n;
  return ttlMs > BigInt(OFFSET_MAX - nowMs) ? OFFSET_MAX : nowMs + Number(ttlMs);
}

export interface ExpiryTarget {
  /** Returns the current deadline, or null if the stream does not expire or this node no longer owns it. */
  deadlineMs(streamId: number): number | null;
  /** Deletes streams that are past their deadlines, or extends those. Never rejects. */
  expire(streamIds: readonly number[]): Promise<void>;
  /** Called with the error if a check of the heap fails. */
  failed(error: unknown): void;
}

export class StreamExpiry {
  readonly #heap = new DeadlineHeap();
  /** Streams with an entry in the heap: at most one each. */
  readonly #watched = new Set<number>();
  /** The extended deadlines of streams whose session has been dropped. */
  readonly #saved = new Map<number, number>();
  #timer: Timer | null = null;
  #isStopped = false;
  /** Records the checks of the heap. No check succeeds while the database's clock is unsteady. */
  readonly loopStats: LoopStatsRecorder;

  constructor(
    private readonly clock: Clock,
    private readonly metadata: Metadata,
    private readonly target: ExpiryTarget,
  ) {
    this.loopStats = new LoopStatsRecorder("expiry", TICK_MS, clock);
  }

  start(): void {
    this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Starts watching a stream. Does nothing if it is already watched. */
  watch(streamId: number, deadlineMs: number): void {
    if (this.#watched.has(streamId)) return;
    this.#watched.add(streamId);
    this.#heap.push({ atMs: deadlineMs, streamId });
  }

  /** Saves the deadline of a stream that has no session. */
  saveDeadline(streamId: number, deadlineMs: number): void {
    this.#saved.set(streamId, deadlineMs);
  }

  savedDeadline(streamId: number): number | null {
    return this.#saved.get(streamId) ?? null;
  }

  takeSavedDeadline(streamId: number): number | null {
    const deadlineMs = this.savedDeadline(streamId);
    this.#saved.delete(streamId);
    return deadlineMs;
  }

  /** Stops watching a stream that this node no longer owns. */
  forget(streamId: number): void {
    this.#saved.delete(streamId);
    if (!this.#watched.delete(streamId)) return;
    // The heap entry would stay until it is due, which may be years away, so stale entries are occasionally removed in bulk.
    if (this.#heap.size > 2 * this.#watched.size + HEAP_STALE_ENTRIES_MAX) this.#heap.retain((entry) => this.#watched.has(entry.streamId));
  }

  /** The number of entries in the heap. */
  get size(): number {
    return this.#heap.size;
  }

  #schedule(): void {
    if (this.#isStopped) return;
    const check = () => {
      void this.#expireDue()
        .catch((error) => {
          this.loopStats.failed(error);
          this.target.failed(error);
        })
        .finally(() => this.#schedule());
    };
    this.#timer = this.clock.schedule(TICK_MS, check, "poll");
  }

  /** Runs batches back to back, so that streams expire as fast as they can be created. Yields to the event loop between batches. */
  async #expireDue(): Promise<void> {
    while ((await this.#expireBatch()) && !this.#isStopped) await new Promise<void>((resolve) => this.clock.soon(resolve));
  }

  /** Expires as many streams as fit in one batch of commands. Returns whether more are due. */
  async #expireBatch(): Promise<boolean> {
    if (!mayExpireStreams(this.metadata)) return false;
    const nowMs = this.metadata.databaseNowMs();
    const due: number[] = [];
    for (let checked = 0; checked < WORK_SLICE_STEPS && due.length < COMMANDS_PER_BATCH_MAX; checked++) {
      const entry = this.#heap.popDue(nowMs);
      if (entry === null) break;
      if (!this.#watched.delete(entry.streamId)) continue;
      const deadlineMs = this.target.deadlineMs(entry.streamId);
      if (deadlineMs === null) continue;
      if (deadlineMs > nowMs) this.watch(entry.streamId, deadlineMs);
      else due.push(entry.streamId);
    }
    await this.target.expire(due);
    // Some streams may still be there, because they have got more time, the database was unreachable or they were not due by its clock.
    for (const streamId of due) {
      const deadlineMs = this.target.deadlineMs(streamId);
      if (deadlineMs !== null) this.watch(streamId, Math.max(deadlineMs, nowMs + TICK_MS));
    }
    this.loopStats.succeeded();
    const next = this.#heap.peek();
    return next !== null && next.atMs <= nowMs;
  }
}
