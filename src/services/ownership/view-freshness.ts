/**
 * Ensures that the view is recent before a client is redirected based on it. Nodes send clients to a transfer's target only
 * after `TRANSFER_NOTICE_MS`, so a target whose view is fresher than that knows about the transfer and does not send them back.
 *
 * The log is tailed continuously, so only a lagging node pays for this. If a refresh fails or times out, requests are routed by
 * the last view, without waiting, until the next attempt.
 */
import { type Clock, sleep } from "../../lib/clock.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { TRANSFER_NOTICE_MS } from "./transfer-wait.ts";

/** How long a redirect waits for a lagging view. After a failed refresh, redirects skip the wait for the same duration. */
export const ROUTE_CATCH_UP_MS = 1000;

export class ViewFreshness {
  /** Monotonic time before which no refresh is attempted. */
  #retryAtMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly metadata: Pick<Metadata, "viewAgeMs" | "catchUp">,
    private readonly clock: Clock,
  ) {}

  /** False if the caller should wait for `refresh`. */
  get isEnough(): boolean {
    return this.metadata.viewAgeMs <= TRANSFER_NOTICE_MS || this.clock.monotonicMs() < this.#retryAtMs;
  }

  /** Resolves once the view includes everything that was in the log at this call, or after a timeout. */
  async refresh(): Promise<void> {
    const { metadata, clock } = this;
    const done = new AbortController();
    const isRead = metadata.catchUp().then(
      () => true,
      () => false,
    );
    const isLate = sleep(clock, ROUTE_CATCH_UP_MS, done.signal).then(() => false);
    const isFresh = await Promise.race([isRead, isLate]);
    done.abort();
    if (!isFresh) this.#retryAtMs = clock.monotonicMs() + ROUTE_CATCH_UP_MS;
  }
}
