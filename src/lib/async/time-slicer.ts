/**
 * Splits long work into slices and yields to the event loop between them. A slice ends at a limit on bytes, steps or time,
 * whichever comes first. Bytes alone underestimate many small entries, and steps alone underestimate a slow step.
 */
import type { Clock } from "../clock.ts";
import { WORK_SLICE_BYTES, WORK_SLICE_MS, WORK_SLICE_STEPS } from "../limits.ts";

export class TimeSlicer {
  #bytes = 0;
  #steps = 0;
  #sliceStartMs: number;

  constructor(private readonly clock: Clock) {
    this.#sliceStartMs = clock.monotonicMs();
  }

  /** Counts one step. If the slice is used up, returns a promise to await before the next step; otherwise returns null. */
  step(bytes: number): Promise<void> | null {
    this.#bytes += bytes;
    this.#steps += 1;
    const isLong = this.clock.monotonicMs() - this.#sliceStartMs >= WORK_SLICE_MS;
    if (!isLong && this.#bytes < WORK_SLICE_BYTES && this.#steps < WORK_SLICE_STEPS) return null;
    this.#bytes = 0;
    this.#steps = 0;
    return new Promise((resolve) =>
      this.clock.soon(() => {
        this.#sliceStartMs = this.clock.monotonicMs();
        resolve();
      }),
    );
  }
}
