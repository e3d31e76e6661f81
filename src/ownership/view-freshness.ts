/**
 * Whether the view has what other nodes knew a moment ago, before somebody is sent away on its word. A node sends clients to
 * the target of a transfer only after `TRANSFER_NOTICE_MS`: a target whose view is younger than that knows of the transfer, and
 * does not send them back.
 *
 * The log is read all the time, so this costs nothing but on a node that lags. Where the database does not answer, requests
 * are routed by the last view: at once, until it has been asked in vain for a while.
 */
import { type Clock, sleep } from "../lib/clock.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import { TRANSFER_NOTICE_MS } from "./limits.ts";

/** A redirect waits this long for a view that lags, and none for as long behind that. */
export const ROUTE_CATCH_UP_MS = 1000;

export class ViewFreshness {
  /** Monotonic time until which the database is not asked again. */
  #restUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly metadata: Pick<Metadata, "viewAgeMs" | "catchUp">,
    private readonly clock: Clock,
  ) {}

  /** False where `refresh` is worth its wait. */
  get isEnough(): boolean {
    return this.metadata.viewAgeMs <= TRANSFER_NOTICE_MS || this.clock.monotonicMs() < this.#restUntilMs;
  }

  /** Resolves when the view holds what was in the log at this call, or after a bounded time. */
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
    if (!isFresh) this.#restUntilMs = clock.monotonicMs() + ROUTE_CATCH_UP_MS;
  }
}
