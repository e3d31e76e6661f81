/** Waits in real time for a condition. The client's cases use it under Node and in a browser too, so it needs nothing from Bun. */

const LIMIT_MS = 30_000;
/** Polls grow apart in a long wait, because each takes CPU time from the work that the test waits for. */
const POLL_SHARE = 0.05;
const POLL_MS_MAX = 100;
const POLL_MS_MIN = 1;
/** An asynchronous condition usually sends a request, which costs more than reading a variable. */
const ASYNC_POLL_MS_MIN = 20;

/** Completes "waiting until …". A function is called at the timeout, so it can report the last state. */
type Description = string | (() => string);
type Wait = [condition: () => boolean | Promise<boolean>, limitMs?: number, pollMs?: number];
type DescribedWait = [what: Description, ...wait: Wait];

/**
 * Calls `condition` until it returns true. An error from the condition ends the wait.
 * Rejects after `limitMs` with an error that quotes `what`, or else the condition's source.
 * `pollMs` fixes the pause between calls, for a condition that is costly or that holds only briefly.
 */
export function eventually(...wait: Wait): Promise<void>;
export function eventually(...wait: DescribedWait): Promise<void>;
export async function eventually(...wait: Wait | DescribedWait): Promise<void> {
  const described: DescribedWait = isDescribed(wait) ? wait : [String(wait[0]), ...wait];
  const [what, condition, limitMs = LIMIT_MS, pollMs] = described;
  const startedMs = performance.now();
  for (;;) {
    const returned = condition();
    if (await returned) return;

    const waitedMs = performance.now() - startedMs;
    if (waitedMs > limitMs) throw new Error(`timed out after ${limitMs} ms waiting until ${typeof what === "string" ? what : what()}`);
    const pauseMsMin = returned instanceof Promise ? ASYNC_POLL_MS_MIN : POLL_MS_MIN;
    const pauseMs = pollMs ?? Math.min(POLL_MS_MAX, Math.max(pauseMsMin, POLL_SHARE * waitedMs));
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

function isDescribed(wait: Wait | DescribedWait): wait is DescribedWait {
  return typeof wait[1] === "function";
}
