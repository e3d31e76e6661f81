/** Waits for another process by polling its state. */

const POLL_MS = 20;
const LIMIT_MS = 30_000;

/** Resolves once `condition` returns true. Rejects after `limitMs` with an error that names `what`. */
export async function eventually(what: string, condition: () => Promise<boolean>, limitMs = LIMIT_MS): Promise<void> {
  const startedMs = performance.now();
  while (!(await condition())) {
    if (performance.now() - startedMs > limitMs) throw new Error(`timed out after ${limitMs} ms waiting until ${what}`);
    await Bun.sleep(POLL_MS);
  }
}
