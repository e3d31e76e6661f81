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

export interface AdvanceOptions {
  readonly stepMs?: number;
  /** In simulated time. */
  readonly limitMs?: number;
  /** Completes "waiting until …". The default is the condition's source. */
  readonly what?: string;
}

/** Advances a simulated clock in steps until `condition` holds, and returns the time that has passed on it. */
export async function advanceUntil(
  clock: Pick<ManualClock, "advance">,
  condition: () => boolean,
  options: AdvanceOptions = {},
): Promise<number> {
  const { stepMs = 100, limitMs = 60_000, what = String(condition) } = options;
  let passedMs = 0;
  while (!condition()) {
    if (passedMs >= limitMs) throw new Error(`timed out after ${limitMs} simulated ms waiting until ${what}`);
    await clock.advance(stepMs);
    passedMs += stepMs;
  }
  return passedMs;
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
