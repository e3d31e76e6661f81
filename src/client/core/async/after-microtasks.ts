/** Enough for a caller that is a few `await`s away from its next call. */
const TURNS = 8;

/** Lets short chains of promises finish, so that their calls can share a request. A timer would too, but takes a millisecond. */
export async function afterMicrotasks(): Promise<void> {
  for (let turn = 0; turn < TURNS; turn++) await undefined;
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
