import type { ClientClock, ClientTimer } from "../environment.ts";

/** Resolves with whether the result of `start` settles in time. Rejects only if `start` itself throws. */
export function endsWithin(clock: ClientClock, timeoutMs: number, start: () => unknown): Promise<boolean> {
  let timer: ClientTimer | undefined;
  return new Promise<boolean>((resolve) => {
    const end = () => resolve(true);
    timer = clock.schedule(timeoutMs, () => resolve(false));
    Promise.resolve(start()).then(end, end);
  }).finally(() => timer?.cancel());
}
