/**
 * The reads that are parked on one stream until its durable tail passes their offset. The caller checks the tail and parks in
 * the same event loop turn, so no append can be missed. No records are queued for a waiter: it reads them itself once woken.
 */
import type { Clock } from "../../../lib/clock.ts";
import type { Waiter, WaitOutcome } from "../stream-service.ts";

/** Whether a stream with these offsets has moved past what the waiter knows. */
export function isBelow({ offset, watermarks }: Omit<Waiter, "wake">, stable: number, durable: number, start: number): boolean {
  return offset < stable || (watermarks !== undefined && (watermarks.high < durable || watermarks.low < start));
}

export class WaiterList {
  readonly #waiters = new Set<Waiter>();

  constructor(
    /** Called each time a waiter leaves the list, before it is woken. */
    private readonly onLeft: () => void,
  ) {}

  get size(): number {
    return this.#waiters.size;
  }

  add(waiter: Waiter): void {
    this.#waiters.add(waiter);
  }

  /** Removes a waiter without waking it. Returns false if it is not in the list. */
  remove(waiter: Waiter): boolean {
    if (!this.#waiters.delete(waiter)) return false;
    this.onLeft();
    return true;
  }

  wakeBelow(stableOffset: number, durableOffset: number = stableOffset, startOffset = 0): void {
    for (const waiter of this.#waiters) {
      if (isBelow(waiter, stableOffset, durableOffset, startOffset) && this.remove(waiter)) waiter.wake("data");
    }
  }

  wakeAll(outcome: WaitOutcome): void {
    for (const waiter of this.#waiters) {
      if (this.remove(waiter)) waiter.wake(outcome);
    }
  }

  /** Resolves when the waiter is woken, `timeoutMs` has passed or `signal` aborts. */
  wait(offset: number, timeoutMs: number, signal: AbortSignal | null, clock: Clock): Promise<WaitOutcome> {
    return new Promise((resolve) => {
      const giveUp = () => {
        if (this.remove(waiter)) waiter.wake("timeout");
      };
      const timer = clock.schedule(timeoutMs, giveUp);
      signal?.addEventListener("abort", giveUp, { once: true });
      const waiter: Waiter = {
        offset,
        wake: (outcome) => {
          timer.cancel();
          signal?.removeEventListener("abort", giveUp);
          resolve(outcome);
        },
      };
      this.add(waiter);
      if (signal?.aborted) giveUp();
    });
  }
}
