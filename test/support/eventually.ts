/** Waits for another process by polling its state. */

/** Polls grow apart in a long wait, because each takes CPU time from both processes. */
const POLL_SHARE = 0.05;
const POLL_MS_MIN = 20;
const POLL_MS_MAX = 100;
const LIMIT_MS = 30_000;

/** Resolves once `condition` returns true. Rejects after `limitMs` with an error that names `what`. */
export async function eventually(what: string, condition: () => Promise<boolean>, limitMs = LIMIT_MS): Promise<void> {
  const startedMs = performance.now();
  while (!(await condition())) {
    const waitedMs = performance.now() - startedMs;
    if (waitedMs > limitMs) throw new Error(`timed out after ${limitMs} ms waiting until ${what}`);
    await Bun.sleep(Math.min(POLL_MS_MAX, Math.max(POLL_MS_MIN, POLL_SHARE * waitedMs)));
  }
}
