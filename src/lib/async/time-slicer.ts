/**
 * Splits long work into slices and yields to the event loop between them. A slice ends at a limit on bytes, steps or time,
 * whichever comes first. Bytes alone underestimate many small entries, and steps alone underestimate a slow step.
 */
import { type Clock, sleep } from "../clock.ts";
import { MIB } from "../units.ts";

/** Long-running work yields to the event loop after this many bytes or steps, which take a millisecond or two. */
export const WORK_SLICE_BYTES = 1 * MIB;
export const WORK_SLICE_STEPS = 512;
/** It also yields after this much time, because one step can be slow (walking thousands of forks, for example). */
export const WORK_SLICE_MS = 10;

/** Limits background work to half of the event loop's time: each slice is followed by a pause of the same length. */
export interface Throttle {
  /** Aborting it ends a pause early. */
  readonly signal: AbortSignal;
}

/** Slices grow once the other tasks of a turn take longer than this, up to `SCALE_MAX` times. */
const TURN_MS_USUAL = 3;
const SCALE_MAX = 8;
/** Once they take this long, a slice may also last as long. It would otherwise get only a small share of the time. */
export const LONG_TURN_MS = 50;

export class TimeSlicer {
  #bytes = 0;
  #steps = 0;
  /** Work before `#resumedMs` that no pause has made up for yet. */
  #workedMs = 0;
  #resumedMs: number;
  /** Multiplies the limits on bytes and steps. */
  #scale = 1;
  #hasLongTurns = false;

  /** With `keepsUp`, slices grow with the load. For work that must not fall behind the requests that cause it. */
  constructor(
    private readonly clock: Clock,
    private readonly throttle: Throttle | null = null,
    private readonly keepsUp = false,
    private readonly sliceBytes: number = WORK_SLICE_BYTES,
  ) {
    this.#resumedMs = clock.monotonicMs();
  }

  /** Whether other tasks made the last pause long. It is always false without `keepsUp`. */
  get hasLongTurns(): boolean {
    return this.#hasLongTurns;
  }

  /** Counts one step. If the slice is used up, returns a promise to await before the next step; otherwise returns null. */
  step(bytes: number): Promise<void> | null {
    this.#bytes += bytes;
    this.#steps += 1;
    const isLong = this.clock.monotonicMs() - this.#resumedMs >= (this.#hasLongTurns ? LONG_TURN_MS : WORK_SLICE_MS);
    if (!isLong && this.#bytes < this.sliceBytes * this.#scale && this.#steps < WORK_SLICE_STEPS * this.#scale) return null;
    this.#bytes = 0;
    this.#steps = 0;
    return this.#pause();
  }

  /** Awaits a promise, such as a store request, without counting the wait as work. */
  async idle<Result>(wait: Promise<Result>): Promise<Result> {
    this.#workedMs += this.clock.monotonicMs() - this.#resumedMs;
    try {
      return await wait;
    } finally {
      this.#resumedMs = this.clock.monotonicMs();
    }
  }

  async #pause(): Promise<void> {
    const pausedMs = this.clock.monotonicMs();
    const workedMs = this.#workedMs + pausedMs - this.#resumedMs;
    // Timers cannot wait for less than a millisecond, but other tasks must still get a turn.
    if (this.throttle !== null && workedMs >= 1) await sleep(this.clock, workedMs, this.throttle.signal);
    else await new Promise<void>((resolve) => this.clock.soon(resolve));
    this.#workedMs = workedMs >= 1 ? 0 : workedMs;
    this.#resumedMs = this.clock.monotonicMs();
    if (!this.keepsUp) return;
    const turnMs = this.#resumedMs - pausedMs;
    this.#scale = Math.min(Math.max(turnMs / TURN_MS_USUAL, 1), SCALE_MAX);
    this.#hasLongTurns = turnMs >= LONG_TURN_MS;
  }
}
