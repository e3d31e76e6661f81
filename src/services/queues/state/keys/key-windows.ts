/**
 * Enforces `keyRateMax` and the pauses of single keys. A key that has had a delivery within `keyRatePeriodMs`, or is paused, has a window.
 * `EntryTable` asks how many more jobs of a key may start, and blocks the others. A key is identified by its hash.
 *
 * A window counts its deliveries in buckets of time. With a period of 1 s, for example, a bucket has the deliveries of up to 125 ms. They
 * all count until 1040 ms after the last of them: the period, plus the same margin as the queue's own rate has.
 *
 * Invariants:
 * - A window is stored in the same record as the leases that it counts, so the limit holds across a crash, a failover and an unload.
 * - That record must say when the jobs are delivered, which is only once it is durable. So it has a time by which that is expected, and
 *   if the write takes longer, the jobs wait for another record with a later time (`core/delivery/delivery-times.ts`).
 * - No window is dropped before its time. If there are too many, the keys that have none wait instead.
 * - Time passes only in `advance`, which names each key that may have more jobs. So no blocked job is forgotten.
 */
import { type HeapItem, IndexedHeap } from "../../../../lib/collections/indexed-heap.ts";
import { marginMsOf, slackMsOf } from "../../definitions/rate-margin.ts";
import type { KeyBucket, KeyPause, KeyWindowRow, QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

const NEVER = Number.POSITIVE_INFINITY;
const BUCKETS_PER_PERIOD = 8;
/** Ending 300,000 windows in one call would block the node. `nextDueAtMs` stays in the past until the rest have ended. */
const WAKES_PER_ADVANCE_MAX = 10_000;
/** A row may have ten buckets, or the text of a key, so a record takes fewer of them than of other rows. */
const ROWS_PER_RECORD_MAX = 2000;
/** Rough sizes in memory. */
const WINDOW_BYTES = 200;
const BUCKET_BYTES = 40;
const PAUSE_BYTES = 120;
/** There is room for a pause in every window if the keys have up to 64 characters on average. */
const AVERAGE_PAUSE_BYTES_MAX = PAUSE_BYTES + 2 * 64;

interface KeyWindow extends HeapItem {
  readonly key: number;
  /** Oldest first. */
  buckets: KeyBucket[];
  /**
   * The leases that are not durable yet. They join a bucket only once they are, because their workers get them then. Otherwise a slow
   * write and then a fast one would deliver the jobs of two periods close together.
   */
  unstoredCount: number;
  /** The time under which those leases are stored. They are delivered at most `slackMs` after it. */
  expectedAtMs: number;
  /** When the pause ends, or else when the oldest bucket leaves. */
  dueAtMs: number;
}

export class KeyWindows implements StateTable {
  #rateMax = NEVER;
  #periodMs = 0;
  readonly #byKey = new Map<number, KeyWindow>();
  readonly #byDueTime = new IndexedHeap<KeyWindow>((window) => window.dueAtMs);
  readonly #pauses = new Map<number, KeyPause>();
  /** The keys that were refused because there are too many windows, oldest first. */
  readonly #waitingForRoom = new Set<number>();
  readonly #changed = new Set<KeyWindow>();
  #bucketCount = 0;
  #pauseBytes = 0;
  #hasStoredRows = false;

  constructor(readonly sizeMax: number) {}

  get size(): number {
    return this.#byKey.size;
  }

  get sizeBytes(): number {
    return this.size * WINDOW_BYTES + this.#bucketCount * BUCKET_BYTES + this.#pauseBytes;
  }

  get hasRateLimit(): boolean {
    return this.#rateMax !== NEVER;
  }

  /** Whether some key has a job that waits only because there is no room for its window. */
  get isRefusingKeys(): boolean {
    return this.#waitingForRoom.size > 0 && this.#room <= 0;
  }

  get pauses(): ReadonlyMap<number, KeyPause> {
    return this.#pauses;
  }

  get nextDueAtMs(): number {
    if (this.#waitingForRoom.size > 0 && this.#room > 0) return 0;
    return this.#byDueTime.peek()?.dueAtMs ?? NEVER;
  }

  get #room(): number {
    return this.hasRateLimit ? this.sizeMax - this.size : NEVER;
  }

  /** How much later than its stored time a job may be delivered. It is infinite without a rate limit. */
  get slackMs(): number {
    return this.hasRateLimit ? slackMsOf(this.#periodMs) : NEVER;
  }

  /** Returns whether that has changed anything. The caller must then look at all waiting jobs again. */
  setLimit(rateMax: number | null, periodMs: number): boolean {
    const wanted = rateMax ?? NEVER;
    if (wanted === this.#rateMax && periodMs === this.#periodMs) return false;
    const hadRateLimit = this.hasRateLimit;
    this.#rateMax = wanted;
    this.#periodMs = periodMs;
    this.#waitingForRoom.clear();
    for (const window of this.#byKey.values()) this.#place(window);
    return hadRateLimit || this.hasRateLimit;
  }

  /**
   * Returns how many more jobs of the key may be leased now. Ask only about a key that has a job to deliver: if there is no room for its
   * window, the key joins those that wait for room.
   */
  allowanceOf(key: number): number {
    if (key === 0) return NEVER;
    const window = this.#byKey.get(key);
    if (window !== undefined) {
      if (this.#pauses.has(key)) return 0;
      return Math.max(0, window.buckets.reduce((left, { count }) => left - count, this.#rateMax) - window.unstoredCount);
    }
    if (this.#room <= 0) this.#waitingForRoom.add(key);
    return this.#waitingForRoom.has(key) ? 0 : this.#rateMax;
  }

  /** Whether a key for which `isWaiting` returns true may get another job before this time. */
  opensBefore(timeMs: number, isWaiting: (key: number) => boolean): boolean {
    if (this.nextDueAtMs >= timeMs) return false;
    return this.#waitingForRoom.size > 0 || this.#byDueTime.items.some(({ key, dueAtMs }) => dueAtMs < timeMs && isWaiting(key));
  }

  /** Counts a new lease, which is expected to be durable at `expectedAtMs`. `noteStored` must follow. */
  noteLease(key: number, expectedAtMs: number): void {
    if (key === 0 || !this.hasRateLimit) return;
    const window = this.#windowOf(key);
    window.unstoredCount += 1;
    this.#expect(window, expectedAtMs);
  }

  /** Gives the key's leases that are not delivered yet a later time. Returns false if it has no such leases. */
  postpone(key: number, expectedAtMs: number): boolean {
    const window = this.#byKey.get(key);
    if (window === undefined || window.unstoredCount === 0) return false;
    this.#expect(window, expectedAtMs);
    return true;
  }

  #expect(window: KeyWindow, expectedAtMs: number): void {
    window.expectedAtMs = Math.max(window.expectedAtMs, expectedAtMs);
    this.#changed.add(window);
  }

  /** Call it once a lease is durable, and its job is delivered. Returns the bucket that counts it, if any does. */
  noteStored(key: number, nowMs: number): KeyBucket | undefined {
    const window = this.#byKey.get(key);
    if (window === undefined || window.unstoredCount === 0) return undefined;
    window.unstoredCount -= 1;
    const newest = window.buckets.at(-1);
    const widthMs = this.#periodMs / BUCKETS_PER_PERIOD;
    if (newest !== undefined && Math.floor(nowMs / widthMs) <= Math.floor(newest.lastMs / widthMs)) {
      newest.lastMs = Math.max(newest.lastMs, nowMs);
      newest.count += 1;
    } else {
      const bucket = { lastMs: nowMs, count: 1 };
      // Unlike `push`, this reserves no room for further buckets, which most keys never get.
      this.#setBuckets(window, newest === undefined ? [bucket] : window.buckets.concat([bucket]));
    }
    this.#place(window);
    // A stored time that is too late only makes the key wait longer after a load, so a small difference is not worth another row.
    if (window.expectedAtMs - nowMs > marginMsOf(this.#periodMs)) this.#changed.add(window);
    if (window.unstoredCount === 0) window.expectedAtMs = 0;
    return window.buckets.at(-1);
  }

  /** Takes a delivery out of the bucket that `noteStored` has returned for it, unless that has left the window. */
  refund(key: number, bucket: KeyBucket): void {
    const window = this.#byKey.get(key);
    if (window?.buckets.includes(bucket) !== true) return;
    bucket.count -= 1;
    const remaining = window.buckets.filter(({ count }) => count > 0);
    this.#setBuckets(window, remaining);
    this.#changed.add(window);
    this.#place(window);
  }

  /** Whether the key can be paused. A pause has the key's text, so all pauses together also have a limit in bytes. */
  hasRoomToPause(key: number): boolean {
    if (this.#pauses.has(key)) return true;
    return (this.#byKey.has(key) || this.size < this.sizeMax) && this.#pauseBytes < this.sizeMax * AVERAGE_PAUSE_BYTES_MAX;
  }

  /** Replaces the key's pause. Null ends it. */
  setPause(key: number, pause: KeyPause | null): void {
    const window = this.#windowOf(key);
    this.#putPause(key, pause);
    this.#changed.add(window);
    this.#place(window);
  }

  /** Ends the buckets and pauses that are over, and names their keys. That needs no write, because a load ends them again. */
  advance(nowMs: number, onOpened: (key: number) => void): void {
    for (let wakesLeft = WAKES_PER_ADVANCE_MAX; wakesLeft > 0; wakesLeft--) {
      const window = this.#byDueTime.peek();
      if (window === undefined || window.dueAtMs > nowMs) break;
      // A paused window is due only at the end of its pause.
      this.#putPause(window.key, null);
      const recent = window.buckets.filter((bucket) => this.#expiryMsOf(bucket) > nowMs);
      this.#setBuckets(window, recent);
      if (recent.length > 0 || window.unstoredCount > 0) this.#place(window);
      else {
        this.#byDueTime.remove(window);
        this.#byKey.delete(window.key);
      }
      onOpened(window.key);
    }
    if (this.#waitingForRoom.size === 0) return;
    for (const key of this.#waitingForRoom.values().take(Math.max(0, Math.min(this.#room, WAKES_PER_ADVANCE_MAX)))) {
      this.#waitingForRoom.delete(key);
      onOpened(key);
    }
  }

  /**
   * Follows a jump of the clock. Returns whether the caller must write a snapshot. That stores the windows that are too many for one
   * record. It also drops the rows of windows that have ended, which a load after a jump back would take for current ones.
   */
  shift(byMs: number): boolean {
    const fitsOneRecord = this.size <= ROWS_PER_RECORD_MAX;
    for (const [key, pause] of this.#pauses) this.#pauses.set(key, { ...pause, untilMs: pause.untilMs + byMs });
    for (const window of this.#byKey.values()) {
      for (const bucket of window.buckets) bucket.lastMs += byMs;
      if (window.unstoredCount > 0) window.expectedAtMs += byMs;
      this.#place(window);
      if (fitsOneRecord) this.#changed.add(window);
    }
    return !fitsOneRecord || (byMs < 0 && this.#hasStoredRows);
  }

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /** `atMs` lets a load notice if the clock has been set back since the rows were written. */
  takeChanges(into: RecordPart<"keyWindows" | "atMs">, nowMs: number): void {
    into.atMs = nowMs;
    // The window of a key may have ended since its change, and the key may have a new one. That is later in the set, so its row wins.
    into.keyWindows = Array.from(this.#changed, (window) => this.#rowOf(window));
    this.#changed.clear();
    this.#hasStoredRows = true;
  }

  *snapshot(nowMs: () => number): Generator<QueueRecord> {
    for (const windows of chunksOf(this.#byKey.values(), ROWS_PER_RECORD_MAX)) {
      yield { atMs: nowMs(), keyWindows: windows.map((window) => this.#rowOf(window)) };
    }
  }

  /** `setLimit` must follow the last record, because it gives the windows their due times. */
  apply({ keyWindows = [] }: QueueRecord): void {
    for (const { key, buckets, pause } of keyWindows) {
      this.#setBuckets(
        this.#windowOf(key),
        buckets.map(({ lastMs, count }) => ({ lastMs, count })),
      );
      this.#putPause(key, pause);
      this.#hasStoredRows = true;
    }
  }

  #rowOf({ key, buckets, unstoredCount, expectedAtMs }: KeyWindow): KeyWindowRow {
    const all = unstoredCount === 0 ? buckets : [...buckets, { lastMs: expectedAtMs, count: unstoredCount }];
    return { key, buckets: all, pause: this.#pauses.get(key) ?? null };
  }

  #windowOf(key: number): KeyWindow {
    let window = this.#byKey.get(key);
    if (window === undefined) {
      window = { key, buckets: [], unstoredCount: 0, expectedAtMs: 0, dueAtMs: NEVER, heapIndex: -1 };
      this.#byKey.set(key, window);
      this.#waitingForRoom.delete(key);
    }
    return window;
  }

  #setBuckets(window: KeyWindow, buckets: KeyBucket[]): void {
    this.#bucketCount += buckets.length - window.buckets.length;
    window.buckets = buckets;
  }

  #putPause(key: number, pause: KeyPause | null): void {
    this.#pauseBytes += sizeOfPause(pause) - sizeOfPause(this.#pauses.get(key) ?? null);
    if (pause === null) this.#pauses.delete(key);
    else this.#pauses.set(key, pause);
  }

  #expiryMsOf({ lastMs }: KeyBucket): number {
    return lastMs + this.#periodMs + marginMsOf(this.#periodMs);
  }

  /** Moves the window to its place in the heap. */
  #place(window: KeyWindow): void {
    const dueAtMs = this.#dueAtMsOf(window);
    if (dueAtMs === window.dueAtMs && window.heapIndex >= 0) return;
    this.#byDueTime.remove(window);
    window.dueAtMs = dueAtMs;
    this.#byDueTime.push(window);
  }

  #dueAtMsOf({ key, buckets, unstoredCount }: KeyWindow): number {
    const pause = this.#pauses.get(key);
    if (pause !== undefined) return pause.untilMs;
    const [oldest] = buckets;
    if (oldest !== undefined) return this.#expiryMsOf(oldest);
    // An empty window is due at once, so that `advance` drops it.
    return unstoredCount > 0 ? NEVER : 0;
  }
}

function sizeOfPause(pause: KeyPause | null): number {
  return pause === null ? 0 : PAUSE_BYTES + 2 * pause.text.length;
}
