import { S3_RETRY_MS_MAX } from "../../src/io/storage/s3/transport/retry.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";

/**
 * A system clock that shortens retry delays to almost nothing, for stores on a real socket. Timeouts keep their length unless a
 * test sets `haste`, which divides them and speeds up monotonic time by the same factor.
 */
export class HastyClock implements Clock {
  readonly #haste: number;
  readonly #aheadMs: number;

  /** `aheadMs` is how far the wall clock is ahead of the system's. */
  constructor({ haste = 1, aheadMs = 0 }: { readonly haste?: number; readonly aheadMs?: number } = {}) {
    this.#haste = haste;
    this.#aheadMs = aheadMs;
  }

  nowMs(): number {
    return systemClock.nowMs() + this.#aheadMs;
  }

  monotonicMs(): number {
    return systemClock.monotonicMs() * this.#haste;
  }

  schedule(delayMs: number, run: () => void) {
    return systemClock.schedule(delayMs <= S3_RETRY_MS_MAX ? delayMs / 100 : delayMs / this.#haste, run);
  }

  soon(run: () => void): void {
    systemClock.soon(run);
  }
}
