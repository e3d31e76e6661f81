/** The requests that wait for a change in a group. Most members have one, so each is woken only when its own condition holds. */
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
    const { promise, resolve } = Promise.withResolvers<void>();
    const waiter: Waiter = { condition, wake: () => resolve() };
    const timer = Number.isFinite(timeoutMs) ? this.clock.schedule(timeoutMs, waiter.wake) : null;
    signal.addEventListener("abort", waiter.wake);
    this.#waiting.add(waiter);
    await promise;
    this.#waiting.delete(waiter);
    signal.removeEventListener("abort", waiter.wake);
    timer?.cancel();
  }

  /** Call it after each change that may make a condition hold. */
  wakeReady(): void {
    for (const { condition, wake } of this.#waiting) if (condition()) wake();
  }
}
