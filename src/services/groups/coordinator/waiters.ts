/** The requests that wait for a change in a group. Most members have one, so each is woken only when its own condition holds. */
import { Wakeup } from "../../../lib/async/wakeup.ts";
import type { Clock } from "../../../lib/clock.ts";

interface Waiter {
  readonly condition: () => boolean;
  readonly wake: () => void;
}

export class Waiters {
  readonly #waiting = new Set<Waiter>();

  constructor(private readonly clock: Clock) {}

  /** Also resolves when `signal` aborts, and after `timeoutMs`, which may be infinite. */
  async until(condition: () => boolean, timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (condition() || signal.aborted || timeoutMs < 1) return;
    using wakeup = new Wakeup(signal);
    const waiter: Waiter = { condition, wake: wakeup.wake };
    this.#waiting.add(waiter);
    await wakeup.wait(this.clock, timeoutMs);
    this.#waiting.delete(waiter);
  }

  /** Call it after each change that may make a condition hold. */
  wakeReady(): void {
    for (const { condition, wake } of this.#waiting) if (condition()) wake();
  }
}
