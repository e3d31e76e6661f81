/** The requests that a member holds open while it waits for records. They are interrupted when their connections or permits are needed. */
import { Deadline } from "../core/async/deadline.ts";
import type { ClientClock, ClientTimer } from "../core/environment.ts";

/** How often a member with long polls checks that its token has a connection left. */
const SPARE_CHECK_MS = 5000;

export class LongPolls {
  readonly #clock: ClientClock;
  /** Each open long poll, with its probe. */
  readonly #open = new Map<Deadline, () => Promise<unknown>>();
  #spareCheck: ClientTimer | null = null;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /** Returns null if the poll is interrupted. `probe` is a read that returns at once, without records. */
  async run<T>(send: (signal: AbortSignal) => Promise<T>, probe: () => Promise<unknown>, signal: AbortSignal): Promise<T | null> {
    const poll = new Deadline(this.#clock, signal);
    this.#open.set(poll, probe);
    if (!signal.aborted) this.#scheduleSpareCheck();
    try {
      return await send(poll.signal);
    } catch (error) {
      if (poll.signal.aborted) return null;
      throw error;
    } finally {
      this.#open.delete(poll);
      poll.end();
    }
  }

  endAll(): void {
    for (const poll of this.#open.keys()) poll.end(true);
    this.#spareCheck?.cancel();
    this.#spareCheck = null;
  }

  /**
   * Long polls that take exactly all of the token's connections are never refused, but its other members and its appends are. One more
   * read finds that out. Any other error of that read is ignored, because the long poll gets it too.
   */
  #checkForSpareConnection(): void {
    this.#spareCheck = null;
    const [probe] = this.#open.values();
    if (probe === undefined) return;
    probe().catch(() => {});
    this.#scheduleSpareCheck();
  }

  #scheduleSpareCheck(): void {
    this.#spareCheck ??= this.#clock.schedule(SPARE_CHECK_MS, () => this.#checkForSpareConnection());
  }
}
