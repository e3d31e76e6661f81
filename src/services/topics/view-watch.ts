/** Waits for conditions on the metadata view. Each is checked after every applied row, so it must be cheap. */
import { Wakeup } from "../../lib/async/wakeup.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";

export class ViewWatch {
  readonly #checks = new Set<() => void>();

  constructor(
    metadata: Pick<Metadata, "onApplied">,
    private readonly clock: Clock,
  ) {
    metadata.onApplied(() => {
      for (const check of this.#checks) check();
    });
  }

  /** Resolves with true once the condition holds, and with false after `timeoutMs` or when `signal` aborts. */
  async until(condition: () => boolean, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
    if (condition() || signal.aborted) return condition();
    using wakeup = new Wakeup<true>(signal);
    using _watch = this.wakeWhen(condition, wakeup);
    return (await wakeup.wait(this.clock, timeoutMs)) ?? condition();
  }

  /** Ends the wait with true once the condition holds, which it may already. The checks go on until the result is disposed of. */
  wakeWhen(condition: () => boolean, wakeup: Wakeup<true>): Disposable {
    const check = (): void => {
      if (condition()) wakeup.wakeWith(true);
    };
    check();
    this.#checks.add(check);
    return { [Symbol.dispose]: () => this.#checks.delete(check) };
  }
}
