/** Limits how long a worker that is stopping retries its last requests. The leases then expire, and the jobs are delivered again. */

import type { ClientClock } from "../../core/environment.ts";

/** As long as the client retries any other request by default. */
const STOP_RETRY_MS = 60_000;
/**
 * A job's reports, its result and its outcome are sent one after another, and would each wait out a minute. So this limit applies to a
 * request that first fails after another has been given up.
 */
const LATE_RETRY_MS = 10_000;

export class StopLimit {
  #stoppedAtMs: number | null = null;
  #firstGivenUpAtMs = Number.POSITIVE_INFINITY;

  constructor(private readonly clock: ClientClock) {}

  get isStopped(): boolean {
    return this.#stoppedAtMs !== null;
  }

  noteStop(): void {
    this.#stoppedAtMs ??= this.clock.monotonicMs();
  }

  /** Whether a request that has been failing since this monotonic time must be given up now. */
  givesUp(firstFailureMs: number): boolean {
    if (this.#stoppedAtMs === null) return false;
    const nowMs = this.clock.monotonicMs();
    const retryMs = firstFailureMs >= this.#firstGivenUpAtMs ? LATE_RETRY_MS : STOP_RETRY_MS;
    if (nowMs <= Math.max(this.#stoppedAtMs, firstFailureMs) + retryMs) return false;
    this.#firstGivenUpAtMs = Math.min(this.#firstGivenUpAtMs, nowMs);
    return true;
  }
}
