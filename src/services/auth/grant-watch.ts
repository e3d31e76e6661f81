/** Tells live reads and open connections that their token has been revoked or has expired. It is idle while nothing is watched. */
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Grant } from "./grant.ts";

/** The longest that an expiry goes unnoticed. */
export const EXPIRY_CHECK_MS = 250;

export class GrantWatch {
  readonly #watchers = new Map<Grant, Set<() => void>>();
  #timer: Timer | null = null;

  constructor(private readonly clock: Clock) {}

  /** Returns a function that cancels the watch. */
  add(grant: Grant, onEnded: () => void): () => void {
    const watchers = this.#watchers.get(grant) ?? new Set();
    this.#watchers.set(grant, watchers.add(onEnded));
    this.#schedule();
    return () => {
      if (watchers.delete(onEnded) && watchers.size === 0) this.#watchers.delete(grant);
    };
  }

  /** Notifies the watchers of revoked and expired grants. */
  check(): void {
    for (const [grant, watchers] of this.#watchers) {
      if (grant.isValid) continue;
      const ended = [...watchers];
      watchers.clear();
      this.#watchers.delete(grant);
      for (const onEnded of ended) onEnded();
    }
  }

  #schedule(): void {
    this.#timer ??= this.clock.schedule(EXPIRY_CHECK_MS, () => {
      this.#timer = null;
      this.check();
      if (this.#watchers.size > 0) this.#schedule();
    });
  }
}
