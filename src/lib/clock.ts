/**
 * The server's only source of time. No other module reads a clock or starts a timer, so a whole cluster can run on a simulated
 * clock.
 *
 * The two readings are never mixed. The wall clock gives timestamps and may step in either direction. The monotonic clock
 * measures durations and never decreases. Timeouts and ages use only the monotonic clock.
 */

/** A scheduled call. */
export interface Timer {
  /** Prevents the call if it has not started. Calling it again, or later, does nothing. */
  cancel(): void;
}

export interface Clock {
  /** Wall clock: whole milliseconds since 1970. May step backwards. */
  nowMs(): number;
  /** Monotonic clock: fractional milliseconds since an arbitrary origin. Never decreases. */
  monotonicMs(): number;
  /**
   * Calls `run` once, no sooner than `delayMs` from now. The delay is capped at about 24 days.
   *
   * A `poll` is the pause of periodic work, for which only the upper bound matters. It may end up to `POLL_TICK_MS` early.
   */
  schedule(delayMs: number, run: () => void, kind?: "poll"): Timer;
  /** Calls `run` once, at the end of this event loop turn, after pending I/O has been handled. */
  soon(run: () => void): void;
}

/** Polls end on multiples of this, so that they share a wake-up. On an idle node, waking costs more than the polls themselves. */
export const POLL_TICK_MS = 250;

/** `setTimeout` fires immediately for longer delays. */
const DELAY_MS_MAX = 2 ** 31 - 1;

/** Runs all polls that end on the same tick from one timer. */
export class SharedTicks {
  /** The calls that wait for each tick, by its time. */
  readonly #waiting = new Map<number, { readonly timer: Timer; readonly calls: Set<() => void> }>();
  #lastTickMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "schedule">) {}

  /** Calls `run` on the last tick within `delayMs`, which must be at least `POLL_TICK_MS`. */
  schedule(delayMs: number, run: () => void): Timer {
    const nowMs = this.clock.monotonicMs();
    // A timer may fire a fraction of a millisecond early, and its tick must not be used twice.
    const tickMs = Math.floor((Math.max(nowMs, this.#lastTickMs) + delayMs) / POLL_TICK_MS) * POLL_TICK_MS;
    const tick = this.#waiting.get(tickMs) ?? {
      timer: this.clock.schedule(Math.ceil(tickMs - nowMs), () => this.#fire(tickMs)),
      calls: new Set<() => void>(),
    };
    this.#waiting.set(tickMs, tick);
    // The same function may be scheduled twice.
    const call = () => run();
    tick.calls.add(call);
    return {
      cancel: () => {
        if (!tick.calls.delete(call) || tick.calls.size > 0) return;
        // A pending timer would keep the process alive.
        tick.timer.cancel();
        this.#waiting.delete(tickMs);
      },
    };
  }

  #fire(tickMs: number): void {
    const calls = this.#waiting.get(tickMs)?.calls ?? [];
    this.#waiting.delete(tickMs);
    this.#lastTickMs = tickMs;
    for (const call of calls) call();
  }
}

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  schedule(delayMs, run, kind) {
    if (kind === "poll" && delayMs >= POLL_TICK_MS) return systemTicks.schedule(delayMs, run);
    const handle = setTimeout(run, Math.min(Math.max(0, delayMs), DELAY_MS_MAX));
    return { cancel: () => clearTimeout(handle) };
  },
  soon(run) {
    setImmediate(run);
  },
};

const systemTicks = new SharedTicks(systemClock);

/** Resolves after `delayMs`, or as soon as `signal` aborts; never rejects. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal, kind?: "poll"): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const finish = () => {
      timer.cancel();
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = clock.schedule(delayMs, finish, kind);
    signal?.addEventListener("abort", finish, { once: true });
  });
}

/** The current waiters for each promise. A `then` callback cannot be removed, so it would leak on a promise that never settles. */
const waitersByPromise = new WeakMap<Promise<unknown>, Set<() => void>>();

/** Returns whether `promise` resolves or rejects within `delayMs`. Unlike `Promise.race`, repeated calls do not leak callbacks. */
export function settlesWithin(clock: Clock, promise: Promise<unknown>, delayMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const waiters = waitersOf(promise);
    const wake = () => {
      timer.cancel();
      resolve(true);
    };
    const timer = clock.schedule(delayMs, () => {
      waiters.delete(wake);
      resolve(false);
    });
    waiters.add(wake);
  });
}

function waitersOf(promise: Promise<unknown>): Set<() => void> {
  const known = waitersByPromise.get(promise);
  if (known !== undefined) return known;
  const waiters = new Set<() => void>();
  const wakeAll = () => {
    waitersByPromise.delete(promise);
    for (const wake of waiters) wake();
  };
  promise.then(wakeAll, wakeAll);
  waitersByPromise.set(promise, waiters);
  return waiters;
}
