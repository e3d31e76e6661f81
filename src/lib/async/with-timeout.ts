import type { Clock } from "../clock.ts";

/**
 * Settles like `work`, or rejects with the error from `onTimeout` if `timeoutMs` passes first. A timeout does not cancel
 * `work`; its result is discarded.
 */
export function withTimeout<T>(clock: Clock, timeoutMs: number, work: Promise<T>, onTimeout: () => Error): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.schedule(timeoutMs, () => reject(onTimeout()));
    work.then(
      (value) => {
        timer.cancel();
        resolve(value);
      },
      (error: unknown) => {
        timer.cancel();
        reject(error);
      },
    );
  });
}
