/**
 * Knows for how long each taker has been taking messages in its current delivery. A job whose next message is always there never sleeps,
 * so it would keep its worker's slot from all other jobs.
 */
import type { Clock } from "../../../../lib/clock.ts";
import type { Entry } from "../../state/entries/entry.ts";

/** After this long, a taker makes way for other jobs. That costs it a replay, which should take a small share of its time. */
export const TAKING_MS_MAX = 5000;

export class TakingTimes {
  /** By taker, the monotonic time of the first take of a delivery. */
  readonly #firstTakes = new WeakMap<Entry, { readonly leaseId: number; readonly atMs: number }>();

  constructor(private readonly clock: Clock) {}

  noteTake(taker: Entry): void {
    const { leaseId } = taker;
    if (this.#firstTakes.get(taker)?.leaseId !== leaseId) this.#firstTakes.set(taker, { leaseId, atMs: this.clock.monotonicMs() });
  }

  /** It is false before the first take of a delivery, so that each delivery gets further. */
  isOver(taker: Entry): boolean {
    const first = this.#firstTakes.get(taker);
    return taker.state === "leased" && first?.leaseId === taker.leaseId && this.clock.monotonicMs() - first.atMs >= TAKING_MS_MAX;
  }
}
