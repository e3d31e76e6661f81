/** Enough for a caller that is a few `await`s away from its next call. */
const TURNS = 8;

/** Lets short chains of promises finish, so that their calls can share a request. A timer would too, but takes a millisecond. */
export async function afterMicrotasks(): Promise<void> {
  for (let turn = 0; turn < TURNS; turn++) await undefined;
}

/**
 * Returns a function that waits for at least this many turns of the microtask queue. The calls of one turn share their wait, so it costs no
 * more for a hundred jobs that have got a response together than for one.
 */
export function waitOfTurns(turnCount: number): () => Promise<void> {
  let joinable: Promise<void> | null = null;
  const wait = async (): Promise<void> => {
    await undefined;
    joinable = null;
    for (let turn = 0; turn < turnCount; turn++) await undefined;
  };
  return () => {
    joinable ??= wait();
    return joinable;
  };
}

/** Returns a function that schedules `run` for after the microtasks. All of its calls until then share that one run. */
export function onceAfterMicrotasks(run: () => void): () => void {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    void afterMicrotasks().then(() => {
      isDue = false;
      run();
    });
  };
}
