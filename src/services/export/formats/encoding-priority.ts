/**
 * Lets new rows go ahead of a merge or a backfill on the node's one encoding thread. Such a rewrite works in steps of about one row group,
 * and gives way before each. So new rows wait for at most one step at a time, and a rewrite gets one step a second however busy the node is.
 */
import { type Clock, settlesWithin } from "../../../lib/clock.ts";

const REWRITE_WAIT_MS_MAX = 1000;

export class EncodingPriority {
  #newFileCount = 0;
  /** Resolves when the count returns to 0. */
  #idle = Promise.withResolvers<void>();

  constructor(private readonly clock: Clock) {}

  /** Rewrites give way until `encode` has settled. */
  async encodeNewRows<Result>(encode: () => Promise<Result>): Promise<Result> {
    if (this.#newFileCount === 0) this.#idle = Promise.withResolvers();
    this.#newFileCount += 1;
    try {
      return await encode();
    } finally {
      this.#newFileCount -= 1;
      if (this.#newFileCount === 0) this.#idle.resolve();
    }
  }

  /** Resolves when a rewrite may take its next step. */
  async giveWay(): Promise<void> {
    if (this.#newFileCount > 0) await settlesWithin(this.clock, this.#idle.promise, REWRITE_WAIT_MS_MAX);
  }
}
