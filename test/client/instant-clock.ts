/** A clock that records retry delays and ends them immediately. Request timeouts never fire. */

import { globalSeams } from "../../src/client/core/environment.ts";
import type { ClientClock, ClientSeams, Fetch } from "../../src/client/index.ts";

/** Longer delays are request timeouts. */
const PAUSE_MS_MAX = 10_000;

export class InstantClock implements ClientClock {
  /** The requested delays, in milliseconds. */
  readonly pauses: number[] = [];
  #nowMs = 1_760_000_000_000;

  nowMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  schedule(delayMs: number, run: () => void): { cancel(): void } {
    if (delayMs > PAUSE_MS_MAX) return { cancel: () => undefined };
    let isCancelled = false;
    this.pauses.push(delayMs);
    this.#nowMs += delayMs;
    queueMicrotask(() => {
      if (!isCancelled) run();
    });
    return {
      cancel: () => {
        isCancelled = true;
      },
    };
  }
}

/** Client dependencies with this clock, jitter that always gives the longest delay, and the given `fetch`. */
export function instantSeams(clock: InstantClock, fetch: Fetch = globalSeams.fetch): ClientSeams {
  return { clock, fetch, random: { fraction: () => 1 } };
}
