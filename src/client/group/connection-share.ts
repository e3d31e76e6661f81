/**
 * Keeps a member's reads within its token's limit on connections, which the member learns of only when a read is refused. From then on,
 * fewer reads are open at once, in FIFO order, until none has been refused for a while.
 */
import { Semaphore } from "../../lib/async/semaphore.ts";
import type { ClientClock } from "../core/environment.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import type { RequestGate } from "../http/transport.ts";

/** The member tries its full number of reads again this long after the last refusal. */
const LIMITED_MS = 60_000;

export class ConnectionShare implements RequestGate {
  readonly #clock: ClientClock;
  readonly #onRefused: () => void;
  readonly #unlimited = new Semaphore(Number.POSITIVE_INFINITY);
  #reduced = this.#unlimited;
  #limitedUntilMs = Number.NEGATIVE_INFINITY;
  #openCount = 0;

  constructor(clock: ClientClock, onRefused: () => void) {
    this.#clock = clock;
    this.#onRefused = onRefused;
  }

  get isLimited(): boolean {
    return this.#clock.monotonicMs() < this.#limitedUntilMs;
  }

  get #turns(): Semaphore {
    return this.isLimited ? this.#reduced : this.#unlimited;
  }

  async pass<T>(send: () => Promise<T>, signal: AbortSignal = new AbortController().signal): Promise<T> {
    const turns = await this.#takeTurn(signal);
    this.#openCount += 1;
    try {
      return await send();
    } catch (error) {
      if (isStreamError(error) && error.facts.limit === "connections") this.#noteRefusal(turns);
      throw error;
    } finally {
      this.#openCount -= 1;
      turns.release();
    }
  }

  /** Returns the semaphore to release. A turn does not count if the share has changed during the wait for it. */
  async #takeTurn(signal: AbortSignal): Promise<Semaphore> {
    for (;;) {
      const turns = this.#turns;
      if (!(await turns.acquire(signal))) throw signal.reason;
      if (turns === this.#turns) return turns;
      turns.release();
    }
  }

  /** Reads that were sent together are refused together, so only the first refusal under each share reduces it. */
  #noteRefusal(turns: Semaphore): void {
    const otherReads = this.#openCount - 1;
    if (turns === this.#turns) this.#reduced = new Semaphore(Math.max(1, Math.floor(otherReads / 2)));
    this.#limitedUntilMs = this.#clock.monotonicMs() + LIMITED_MS;
    this.#onRefused();
  }
}
