/** Waits for conditions on the metadata view. Each is checked after every applied row, so it must be cheap. */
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
  until(condition: () => boolean, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
    if (condition() || signal.aborted) return Promise.resolve(condition());
    return new Promise((resolve) => {
      const finish = () => {
        timer.cancel();
        this.#checks.delete(check);
        signal.removeEventListener("abort", finish);
        resolve(condition());
      };
      const check = () => {
        if (condition()) finish();
      };
      const timer = this.clock.schedule(timeoutMs, finish);
      signal.addEventListener("abort", finish, { once: true });
      this.#checks.add(check);
    });
  }
}
