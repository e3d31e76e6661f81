/** One wait for a wake, a timeout or an abort. It uses no `AbortController`, because each abort builds a costly stack trace. */
import type { Clock, Timer } from "../clock.ts";

export class Wakeup<Value = never> implements Disposable {
  readonly #woken = Promise.withResolvers<Value | null>();
  #timer: Timer | null = null;

  /** Ends the wait with null. It is bound, so it can serve as a callback. */
  readonly wake = (): void => this.#woken.resolve(null);

  constructor(
    private readonly signal: AbortSignal,
    private readonly onDispose?: () => void,
  ) {
    if (signal.aborted) this.wake();
    else signal.addEventListener("abort", this.wake);
  }

  wakeWith(value: Value | null): void {
    this.#woken.resolve(value);
  }

  /**
   * Resolves with the value of the first wake, even if that came before this call. It resolves with null if the signal aborts, or after
   * `timeoutMs`, which may be infinite. Call it at most once.
   */
  wait(clock: Clock, timeoutMs: number): Promise<Value | null> {
    if (timeoutMs !== Number.POSITIVE_INFINITY) this.#timer = clock.schedule(timeoutMs, this.wake);
    return this.#woken.promise;
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
    this.signal.removeEventListener("abort", this.wake);
    this.onDispose?.();
  }
}
