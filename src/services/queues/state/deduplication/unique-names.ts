/**
 * Deduplicates jobs by their unique names. A job is a duplicate if it was sent while an earlier job with the same name, its original, was
 * waiting for its first delivery. This table has the original of each name.
 *
 * The queue may ingest a record, which means read it from its source, long after it was sent. Suppose that A is sent at 10:00 and delivered
 * at 10:05, and that B is sent at 10:02 but ingested only at 10:06. B is still a duplicate. So the name of an original goes through these
 * stages:
 * 1. It is in `#undelivered` until the original's first delivery. If the original leaves the queue without one, the name is free at once.
 * 2. It is in `#delivered`, with the time of that delivery, until the queue has ingested all records up to that time.
 */
import { AMPLE_BUDGETS } from "../../../../domain/memory/memory-budgets.ts";
import type { QueueRecord, UniqueJob, UniqueRow } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import { digestOf } from "./job-ids.ts";

/**
 * A job's timestamp and the time of the original's delivery may come from the clocks of two nodes. If they are this close, the job may
 * really have been sent after the delivery, so it is not dropped.
 */
const CLOCK_MARGIN_MS = 1000;
/** At the limit, this many of the oldest names are forgotten together. */
const EVICTED_NAMES = 1000;

export class UniqueNames implements StateTable {
  /** How many names were forgotten for lack of room while they could still have dropped a duplicate, since the queue was loaded. */
  forgottenEarly = 0;
  /** The originals that have had no delivery, by the digest of their name, oldest first. Some may have been cancelled or lost since. */
  readonly #undelivered = new Map<string, UniqueJob>();
  /** The other originals, in the order of their first deliveries. */
  readonly #delivered = new Map<string, UniqueJob>();
  readonly #changed = new Set<string>();

  /** `isWaiting` tells whether the queue holds the job, and has never delivered it. */
  constructor(
    private readonly isWaiting: (original: UniqueJob) => boolean,
    private readonly namesMax: number = AMPLE_BUDGETS.queueIds,
  ) {}

  get size(): number {
    return this.#undelivered.size + this.#delivered.size;
  }

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  /** Whether `forgetBefore` has anything left to forget. */
  get hasDelivered(): boolean {
    return this.#delivered.size > 0;
  }

  /** Returns the original if `job` is a duplicate. Otherwise `job` becomes the original of the name, and the result is null. */
  admit(name: Uint8Array, job: Omit<UniqueJob, "leasedAtMs">, sentAtMs: number = job.timestampMs): UniqueJob | null {
    const digest = digestOf(name);
    const original = this.originalAt(digest, sentAtMs);
    if (original !== null) return original;
    this.#change(digest, { ...job, leasedAtMs: 0 });
    this.#evictIfFull(job.timestampMs);
    return null;
  }

  /** Returns the original of a job that has this name and was sent at this time. Returns null if such a job is not a duplicate. */
  originalAt(digest: string, sentAtMs: number): UniqueJob | null {
    const undelivered = this.#undelivered.get(digest);
    if (undelivered !== undefined && this.isWaiting(undelivered)) return undelivered;
    const delivered = this.#delivered.get(digest);
    return delivered !== undefined && sentAtMs < delivered.leasedAtMs - CLOCK_MARGIN_MS ? delivered : null;
  }

  /** Whether the job at this position has the name, and still waits for its first delivery. */
  isWaitingAs(digest: string, streamId: number, offset: number): boolean {
    const original = this.#undelivered.get(digest);
    return original?.streamId === streamId && original.offset === offset && this.isWaiting(original);
  }

  /** Call it for each delivery of a job with a unique name. */
  noteLease(name: Uint8Array, streamId: number, offset: number, nowMs: number): void {
    const digest = digestOf(name);
    const original = this.#undelivered.get(digest);
    if (original?.streamId === streamId && original.offset === offset) this.#change(digest, { ...original, leasedAtMs: nowMs });
  }

  /** Frees the name of each original for which `isForgotten` returns true, and stores that. */
  forget(isForgotten: (original: UniqueJob) => boolean): void {
    for (const originals of [this.#undelivered, this.#delivered]) {
      for (const [digest, original] of originals) if (isForgotten(original)) this.#change(digest, null);
    }
  }

  /**
   * Forgets the originals that were delivered before `ingestedUntilMs`. Call it once the queue has ingested every older record. No later
   * record can be their duplicate, so it is harmless if a load brings them back, and the removals are not stored.
   */
  forgetBefore(ingestedUntilMs: number): void {
    for (const [digest, { leasedAtMs }] of this.#delivered) {
      if (leasedAtMs >= ingestedUntilMs) return;
      this.#delivered.delete(digest);
    }
  }

  /** Applies a stored row. */
  put({ digest, job: original }: UniqueRow): void {
    this.#set(digest, original);
    this.#evictIfFull(null);
  }

  /**
   * Puts the original into the right one of the two maps. A `leasedAtMs` of 0 means that it has had no delivery, and null frees the name.
   */
  #set(digest: string, original: UniqueJob | null): void {
    this.#undelivered.delete(digest);
    this.#delivered.delete(digest);
    if (original === null) return;
    (original.leasedAtMs === 0 ? this.#undelivered : this.#delivered).set(digest, original);
  }

  /**
   * If the table is over its limit, this forgets the oldest names of the larger map. `sentAtMs` is the time of the job that needs the room,
   * and serves only to count `forgottenEarly`. It is null during a load, whose evictions have been counted before.
   */
  #evictIfFull(sentAtMs: number | null): void {
    if (this.#undelivered.size + this.#delivered.size <= this.namesMax) return;
    const larger = this.#delivered.size > this.#undelivered.size ? this.#delivered : this.#undelivered;
    for (const oldest of larger.keys().take(EVICTED_NAMES)) {
      if (sentAtMs !== null && this.originalAt(oldest, sentAtMs) !== null) this.forgottenEarly += 1;
      larger.delete(oldest);
    }
  }

  takeChanges(into: RecordPart<"uniques">): void {
    into.uniques = Array.from(this.#changed, (digest): UniqueRow => {
      const original = this.#undelivered.get(digest) ?? this.#delivered.get(digest) ?? null;
      return { digest, job: original };
    });
    this.#changed.clear();
  }

  *snapshot(): Generator<QueueRecord> {
    for (const uniques of chunksOf(this.#current())) yield { uniques };
  }

  apply({ uniques = [] }: QueueRecord): void {
    for (const row of uniques) this.put(row);
  }

  /** Forgets the originals that have left the queue without a delivery. */
  prune(): void {
    for (const [digest, original] of this.#undelivered) if (!this.isWaiting(original)) this.#undelivered.delete(digest);
  }

  /** Yields the rows for a snapshot, and forgets the originals that have left the queue without a delivery. */
  *#current(): Generator<UniqueRow> {
    for (const [digest, original] of this.#undelivered) {
      if (this.isWaiting(original)) yield { digest, job: original };
      else this.#undelivered.delete(digest);
    }
    for (const [digest, original] of this.#delivered) yield { digest, job: original };
  }

  /** Like `#set`, and marks the name for the next write. */
  #change(digest: string, original: UniqueJob | null): void {
    this.#set(digest, original);
    this.#changed.add(digest);
  }
}
