/** An abort signal that fires when the caller's signal does, or after a timeout that can be reset. */

import { checkSignal } from "../arguments/option-names.ts";
import type { ClientClock, ClientTimer } from "../environment.ts";

/** The `cause` of an error when a request timed out. */
export class TimedOut extends Error {
  override readonly name = "TimedOut";
}

export class Deadline {
  readonly #clock: ClientClock;
  readonly #outer: AbortSignal | undefined;
  readonly #controller = new AbortController();
  readonly #follow = () => this.#controller.abort(this.#outer?.reason);
  #timer: ClientTimer | null = null;
  #isExpired = false;

  constructor(clock: ClientClock, outer: AbortSignal | undefined) {
    this.#clock = clock;
    this.#outer = checkSignal({ signal: outer });
    if (outer?.aborted) this.#follow();
    else outer?.addEventListener("abort", this.#follow, { once: true });
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** True if the timeout has fired. */
  get isExpired(): boolean {
    return this.#isExpired;
  }

  /** Sets the timeout to `afterMs` from now, replacing any earlier one. */
  set(afterMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.schedule(afterMs, () => this.expire());
  }

  /** Fires the timeout now. */
  expire(): void {
    this.#isExpired = true;
    this.#controller.abort();
  }

  /** Cancels the timeout but keeps following the caller's signal. */
  clear(): void {
    this.#timer?.cancel();
  }

  /** Releases the timer and the listener on the caller's signal. With `abort`, also aborts any work that still uses the signal. */
  end(abort = false): void {
    this.#timer?.cancel();
    this.#outer?.removeEventListener("abort", this.#follow);
    if (abort) this.#controller.abort();
  }
}
