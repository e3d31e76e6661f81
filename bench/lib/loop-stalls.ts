/** Measures the longest stalls of this process's event loop. */

/** The sampling interval; shorter stalls are not detected. */
const TICK_MS = 1;

export interface Stall {
  /** Wall-clock time, which is longer on a busy machine. */
  readonly clockMs: number;
  /** CPU time of the event loop's thread: the part of the stall that the program itself caused. */
  readonly threadMs: number;
}

export class LoopStalls {
  readonly #timer: Timer;
  #worst: Stall = { clockMs: 0, threadMs: 0 };
  #lastMs = performance.now();
  #lastThreadMs = threadMs();

  constructor() {
    this.#timer = setInterval(() => this.#sample(), TICK_MS);
  }

  /** Returns the maximum of each measure since the last call. The two may come from different stalls. */
  take(): Stall {
    this.#sample();
    const worst = this.#worst;
    this.#worst = { clockMs: 0, threadMs: 0 };
    return worst;
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    const nowMs = performance.now();
    const usedMs = threadMs();
    this.#worst = {
      clockMs: Math.max(this.#worst.clockMs, nowMs - this.#lastMs),
      threadMs: Math.max(this.#worst.threadMs, usedMs - this.#lastThreadMs),
    };
    this.#lastMs = nowMs;
    this.#lastThreadMs = usedMs;
  }
}

function threadMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
