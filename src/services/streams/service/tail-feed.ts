/**
 * Tells the nodes that run subscriptions which of this node's streams have grown. Each reader has a set of changes, with one entry per
 * stream. An append costs one map update per reader, however many subscriptions there are.
 *
 * A change is reported until the reader acknowledges it, so a lost reply loses nothing. If changes are dropped, the reader's `feedId`
 * changes, and it must look up the tails itself.
 */
import { Wakeup } from "../../../lib/async/wakeup.ts";
import type { Clock } from "../../../lib/clock.ts";

const STREAMS_PER_READER_MAX = 100_000;
const READER_IDLE_MS = 60_000;

/** Identifies a reply, so that the next request can acknowledge it. */
export interface FeedPosition {
  readonly feedId: number;
  readonly batch: number;
}

export interface TailChanges extends FeedPosition {
  readonly tails: readonly (readonly [streamId: number, durableTail: number])[];
}

interface Reader {
  readonly feedId: number;
  batch: number;
  /** Durable tails by stream id. */
  readonly fresh: Map<number, number>;
  readonly unacknowledged: Map<number, number>;
  /** The polls that are waiting for a change. */
  readonly waiters: Set<() => void>;
  lastPolledMs: number;
}

export class TailFeed {
  readonly #readers = new Map<string, Reader>();
  /** The same readers. Every append goes through them, and an array needs no iterator object. */
  #readerList: readonly Reader[] = [];
  #nextFeedId = 1;

  constructor(private readonly clock: Clock) {}

  note(streamId: number, durableTail: number): void {
    for (const reader of this.#readerList) {
      const { fresh, unacknowledged, waiters } = reader;
      fresh.set(streamId, durableTail);
      if (waiters.size > 0) for (const wake of waiters) wake();
      if (fresh.size + unacknowledged.size > STREAMS_PER_READER_MAX) this.#drop((other) => other === reader);
    }
  }

  /** Returns the changes after `acknowledged`. If there are none, it waits for one, for `waitMs` or until `signal` aborts. */
  async poll(readerName: string, acknowledged: FeedPosition | null, waitMs: number, signal: AbortSignal): Promise<TailChanges> {
    const reader = this.#readers.get(readerName) ?? this.#open(readerName);
    const { feedId, fresh, unacknowledged } = reader;
    reader.lastPolledMs = this.clock.monotonicMs();
    const isKnown = acknowledged?.feedId === feedId;
    if (isKnown && acknowledged.batch === reader.batch) unacknowledged.clear();
    if (isKnown && fresh.size + unacknowledged.size === 0 && waitMs > 0 && !signal.aborted) await this.#whenChanged(reader, waitMs, signal);
    if (fresh.size > 0) reader.batch += 1;
    for (const [streamId, tail] of fresh) unacknowledged.set(streamId, tail);
    fresh.clear();
    return { feedId, batch: reader.batch, tails: [...unacknowledged] };
  }

  dropIdleReaders(): void {
    const cutoffMs = this.clock.monotonicMs() - READER_IDLE_MS;
    this.#drop(({ lastPolledMs, waiters }) => lastPolledMs < cutoffMs && waiters.size === 0);
  }

  #open(readerName: string): Reader {
    const reader: Reader = {
      feedId: this.#nextFeedId++,
      batch: 0,
      fresh: new Map(),
      unacknowledged: new Map(),
      waiters: new Set(),
      lastPolledMs: 0,
    };
    this.#readers.set(readerName, reader);
    this.#readerList = [...this.#readers.values()];
    return reader;
  }

  #drop(isDropped: (reader: Reader) => boolean): void {
    for (const [name, reader] of this.#readers) if (isDropped(reader)) this.#readers.delete(name);
    this.#readerList = [...this.#readers.values()];
  }

  async #whenChanged({ waiters }: Reader, waitMs: number, signal: AbortSignal): Promise<void> {
    using wakeup = new Wakeup(signal);
    waiters.add(wakeup.wake);
    await wakeup.wait(this.clock, waitMs);
    waiters.delete(wakeup.wake);
  }
}
