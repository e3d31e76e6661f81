/**
 * The jobs that hold unique names. A job is a duplicate if it was sent while an earlier one of its name waited for its first delivery. Pure.
 *
 * The queue may take a record long after it was sent. So it remembers when each holder was first delivered, until it has taken all
 * records up to that time. A holder that has left the queue without a delivery needs no such care: it no longer waits, so its name is free.
 */
import { AMPLE_BUDGETS } from "../../../../domain/memory/memory-budgets.ts";
import type { UniqueHolder, UniqueRow } from "../format/record.ts";
import { digestOf } from "./message-ids.ts";

/**
 * A job's timestamp and the time of the holder's delivery may come from the clocks of two nodes. If they are this close, the job may really
 * have been sent after the delivery, so it is not dropped.
 */
const DOUBT_MS = 1000;
/** At the limit, this many of the oldest names are forgotten together. */
const EVICTED_NAMES = 1000;

export class UniqueNames {
  #forgottenEarly = 0;
  /** The holders that have had no delivery, by the digest of their name, oldest first. Some may have been cancelled or lost since. */
  readonly #undelivered = new Map<string, UniqueHolder>();
  /** The other holders, in the order of their first deliveries. */
  readonly #delivered = new Map<string, UniqueHolder>();
  readonly #changed = new Set<string>();

  /** `isWaiting` tells whether the queue holds the job, and has never delivered it. */
  constructor(
    private readonly isWaiting: (holder: UniqueHolder) => boolean,
    private readonly namesMax: number = AMPLE_BUDGETS.queueIds,
  ) {}

  /** How many names were forgotten for lack of room while they could still have dropped a duplicate, since the queue was loaded. */
  get forgottenEarly(): number {
    return this.#forgottenEarly;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  /** Whether `forgetBefore` has anything left to forget. */
  get hasDelivered(): boolean {
    return this.#delivered.size > 0;
  }

  /** Returns the earlier job if this one is its duplicate. Otherwise this one becomes the holder, and the result is null. */
  admit(name: Uint8Array, job: Omit<UniqueHolder, "leasedAtMs">, sentAtMs: number = job.timestampMs): UniqueHolder | null {
    const digest = digestOf(name);
    const holder = this.holderAt(digest, sentAtMs);
    if (holder !== null) return holder;
    this.#change(digest, { ...job, leasedAtMs: 0 });
    this.#evictIfFull(job.timestampMs);
    return null;
  }

  /** Returns the job of which one with this name, sent at this time, is a duplicate. Returns null if there is none. */
  holderAt(digest: string, sentAtMs: number): UniqueHolder | null {
    const undelivered = this.#undelivered.get(digest);
    if (undelivered !== undefined && this.isWaiting(undelivered)) return undelivered;
    const delivered = this.#delivered.get(digest);
    return delivered !== undefined && sentAtMs < delivered.leasedAtMs - DOUBT_MS ? delivered : null;
  }

  /** Whether the job at this position holds the name, and still waits for its first delivery. */
  isWaitingAs(digest: string, streamId: number, offset: number): boolean {
    const holder = this.#undelivered.get(digest);
    return holder?.streamId === streamId && holder.offset === offset && this.isWaiting(holder);
  }

  /** Call it for each delivery of a job with a unique name. */
  noteLease(name: Uint8Array, streamId: number, offset: number, nowMs: number): void {
    const digest = digestOf(name);
    const holder = this.#undelivered.get(digest);
    if (holder?.streamId === streamId && holder.offset === offset) this.#change(digest, { ...holder, leasedAtMs: nowMs });
  }

  forget(isForgotten: (holder: UniqueHolder) => boolean): void {
    for (const holders of [this.#undelivered, this.#delivered]) {
      for (const [digest, holder] of holders) if (isForgotten(holder)) this.#change(digest, null);
    }
  }

  /**
   * Forgets the holders that were delivered before `horizonMs`. Call it once the queue has taken every older record. No later record can be
   * their duplicate, so it is harmless if a load brings them back, and the removals are not stored.
   */
  forgetBefore(horizonMs: number): void {
    for (const [digest, { leasedAtMs }] of this.#delivered) {
      if (leasedAtMs >= horizonMs) return;
      this.#delivered.delete(digest);
    }
  }

  /** Applies a stored row. */
  put({ digest, holder }: UniqueRow): void {
    this.#set(digest, holder);
    this.#evictIfFull(null);
  }

  #set(digest: string, holder: UniqueHolder | null): void {
    this.#undelivered.delete(digest);
    this.#delivered.delete(digest);
    if (holder === null) return;
    (holder.leasedAtMs === 0 ? this.#undelivered : this.#delivered).set(digest, holder);
  }

  /** `sentAtMs` is the time of the job that needs the room. It is null during a load, which only repeats earlier evictions. */
  #evictIfFull(sentAtMs: number | null): void {
    if (this.#undelivered.size + this.#delivered.size <= this.namesMax) return;
    const larger = this.#delivered.size > this.#undelivered.size ? this.#delivered : this.#undelivered;
    for (const oldest of larger.keys().take(EVICTED_NAMES)) {
      if (sentAtMs !== null && this.holderAt(oldest, sentAtMs) !== null) this.#forgottenEarly += 1;
      larger.delete(oldest);
    }
  }

  takeChanged(): UniqueRow[] {
    if (this.#changed.size === 0) return [];
    const rows = Array.from(this.#changed, (digest): UniqueRow => {
      const holder = this.#undelivered.get(digest) ?? this.#delivered.get(digest) ?? null;
      return { digest, holder };
    });
    this.#changed.clear();
    return rows;
  }

  /** Yields the rows for a snapshot, and forgets the holders that have left the queue without a delivery. */
  *current(): Generator<UniqueRow> {
    for (const [digest, holder] of this.#undelivered) {
      if (this.isWaiting(holder)) yield { digest, holder };
      else this.#undelivered.delete(digest);
    }
    for (const [digest, holder] of this.#delivered) yield { digest, holder };
  }

  #change(digest: string, holder: UniqueHolder | null): void {
    this.#set(digest, holder);
    this.#changed.add(digest);
  }
}
