/** A clock that only the test advances. Wall and monotonic time move together, except in `stepWall`. */
import type { Clock, Timer } from "../../src/lib/clock.ts";

interface Scheduled {
  readonly atMs: number;
  readonly run: () => void;
}

export class ManualClock implements Clock {
  #monotonicMs = 0;
  #timers = new Set<Scheduled>();

  constructor(private wallOffsetMs = 1_700_000_000_000) {}

  nowMs(): number {
    return Math.floor(this.wallOffsetMs + this.#monotonicMs);
  }

  monotonicMs(): number {
    return this.#monotonicMs;
  }

  schedule(delayMs: number, run: () => void): Timer {
    const scheduled = { atMs: this.#monotonicMs + Math.max(0, delayMs), run };
    this.#timers.add(scheduled);
    return { cancel: () => this.#timers.delete(scheduled) };
  }

  soon(run: () => void): void {
    setImmediate(run);
  }

  get timerCount(): number {
    return this.#timers.size;
  }

  stepWall(byMs: number): void {
    this.wallOffsetMs += byMs;
  }

  /** Advances time without running timers, as if the event loop were blocked. */
  stall(byMs: number): void {
    this.#monotonicMs += byMs;
  }

  /** Advances time and runs the due timers in order. Each timer's continuations finish before the next timer runs. */
  async advance(byMs: number): Promise<void> {
    const endMs = this.#monotonicMs + byMs;
    for (;;) {
      await quiet();
      const due = this.#earliestTimer();
      if (due === null || due.atMs > endMs) break;
      this.#timers.delete(due);
      this.#monotonicMs = Math.max(this.#monotonicMs, due.atMs);
      due.run();
    }
    this.#monotonicMs = endMs;
    await quiet();
  }

  /** Among timers for the same moment, returns the one that was scheduled first. */
  #earliestTimer(): Scheduled | null {
    let earliest: Scheduled | null = null;
    for (const timer of this.#timers) if (earliest === null || timer.atMs < earliest.atMs) earliest = timer;
    return earliest;
  }
}

/** Resolves once all pending promise continuations have run. */
export function quiet(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Awaits a promise without advancing time. Throws if it does not settle because it is waiting for a timer. */
export async function settled<T>(promise: Promise<T> | T): Promise<T> {
  let isOver = false;
  const over = Promise.resolve(promise).finally(() => {
    isOver = true;
  });
  over.catch(() => {});
  for (let turns = 0; turns < 2000 && !isOver; turns++) await quiet();
  if (!isOver) throw new Error("the promise waits for time");
  return over;
}
