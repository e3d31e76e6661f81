/**
 * Limits the pages of topics that a node with little memory fills at the same time. Readers that wait for the same blocks all go on in
 * one turn of the event loop, in which nothing is sent and memory is not measured. Hundreds of them would take more than the node has.
 */
import { Semaphore } from "../../../lib/async/semaphore.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";

/** A read gives up its permit after this long, so that those which wait for a failed node or store do not stop the others. */
export const PERMIT_MS_MAX = 1000;

export class ReadPermits {
  readonly #permits: Semaphore;

  constructor(
    private readonly clock: Clock,
    count: number,
  ) {
    this.#permits = new Semaphore(count);
  }

  /** Rejects with `unavailable` if `signal` aborts before the read has begun. */
  async run<Page>(read: () => Promise<Page>, signal: AbortSignal = new AbortController().signal): Promise<Page> {
    const { clock } = this;
    if (!(await this.#permits.acquire(signal))) throw unavailable("the client disconnected");
    const page = read();
    // Reads from a cache would otherwise follow each other within one turn.
    void settlesWithin(clock, Promise.allSettled([page]), PERMIT_MS_MAX).then(() => clock.soon(() => this.#permits.release()));
    return page;
  }
}
