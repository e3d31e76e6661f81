/**
 * The long polls that wait for a change in a job's output. They use no `AbortController`, because each abort builds a costly stack trace.
 */
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { EventText } from "../output-streams.ts";

/**
 * What a waiter is woken with. If one append wrote the whole output, as for a short job, these are its events, which saves the reader a
 * read. Otherwise it is null, and the reader must read the stream.
 */
export type WholeOutput = readonly EventText[] | null;

export class OutputWaiters {
  /** By the name of their stream. */
  readonly #waiters = new Map<string, Set<OutputWaiter>>();

  /** Add a waiter before reading, so that it notices a change during the read. It is also woken when `signal` aborts. */
  add(name: string, signal: AbortSignal): OutputWaiter {
    const waiters = this.#waiters.get(name) ?? new Set<OutputWaiter>();
    const wake = (): void => waiter.wake(null);
    const waiter: OutputWaiter = new OutputWaiter(() => {
      signal.removeEventListener("abort", wake);
      if (waiters.delete(waiter) && waiters.size === 0) this.#waiters.delete(name);
    });
    this.#waiters.set(name, waiters.add(waiter));
    signal.addEventListener("abort", wake);
    return waiter;
  }

  /** Wakes the readers of this output stream, because the stream or its job may have changed. */
  wake(name: string, whole: WholeOutput = null): void {
    for (const waiter of this.#waiters.get(name) ?? []) waiter.wake(whole);
  }

  wakeAll(): void {
    for (const name of this.#waiters.keys()) this.wake(name);
  }
}

class OutputWaiter implements Disposable {
  readonly #woken = Promise.withResolvers<WholeOutput>();
  #timer: Timer | null = null;

  constructor(private readonly remove: () => void) {}

  wake(whole: WholeOutput): void {
    this.#woken.resolve(whole);
  }

  /** Resolves immediately if the waiter has been woken already, and with null after the timeout. */
  wait(clock: Clock, timeoutMs: number): Promise<WholeOutput> {
    this.#timer = clock.schedule(timeoutMs, () => this.wake(null));
    return this.#woken.promise;
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
    this.remove();
  }
}
