/**
 * Cuts long work on the event loop into slices: between two of them everything else has its turn. A slice
 * ends by the bytes handled, by the number of steps or by the time, whichever comes first: many small entries
 * take longer than their bytes say, and a single step may take longer than others.
 */
import type { Clock } from "../clock.ts";
import { WORK_SLICE_BYTES, WORK_SLICE_MS, WORK_SLICE_STEPS } from "../limits.ts";

export class WorkSlices {
  #bytes = 0;
  #steps = 0;
  #beganMs: number;

  constructor(private readonly clock: Clock) {
    this.#beganMs = clock.monotonicMs();
  }

  /** Counts one step. Where the slice is used up, the promise is to be awaited before the next step; else null. */
  step(bytes: number): Promise<void> | null {
    this.#bytes += bytes;
    this.#steps += 1;
    const isLong = this.clock.monotonicMs() - this.#beganMs >= WORK_SLICE_MS;
    if (!isLong && this.#bytes < WORK_SLICE_BYTES && this.#steps < WORK_SLICE_STEPS) return null;
    this.#bytes = 0;
    this.#steps = 0;
    return new Promise((resolve) =>
      this.clock.soon(() => {
        this.#beganMs = this.clock.monotonicMs();
        resolve();
      }),
    );
  }
}
