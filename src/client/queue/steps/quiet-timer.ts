/**
 * Measures how long a handler has been quiet. Its work outside steps cannot be seen, so quiet is the only sign that it has none.
 *
 * The time is counted in short ticks, and a late tick counts no more than a punctual one. So if another handler blocks the event loop, this
 * one does not lose its time.
 */
import type { ClientClock, ClientTimer } from "../../core/environment.ts";

const TICK_MS = 50;
/** Reports break the quiet for this long at most, or a handler that reports on a timer would keep its job awake. */
const REPORTS_MS_MAX = 5000;

export class QuietTimer {
  #timer: ClientTimer | null = null;
  #openReportCount = 0;
  #hasReportEndedInTick = false;

  constructor(private readonly clock: ClientClock) {}

  async trackReport(report: Promise<void>): Promise<void> {
    this.#openReportCount += 1;
    try {
      await report;
    } finally {
      this.#openReportCount -= 1;
      this.#hasReportEndedInTick = true;
    }
  }

  /** Calls `run` after this much quiet, unless `cancel` or another `start` comes first. `isReporting` says that it gave up on quiet. */
  start(quietMs: number, run: (handler: { readonly isReporting: boolean }) => void): void {
    let leftMs = quietMs;
    let totalMs = 0;
    const tick = (): void => {
      const hasReported = this.#openReportCount > 0 || this.#hasReportEndedInTick;
      leftMs = hasReported ? Math.max(quietMs, TICK_MS) : leftMs - TICK_MS;
      totalMs += TICK_MS;
      if (leftMs <= 0 || totalMs >= quietMs + REPORTS_MS_MAX) run({ isReporting: leftMs > 0 });
      else scheduleTick();
    };
    const scheduleTick = (): void => {
      this.#hasReportEndedInTick = false;
      this.#timer = this.clock.schedule(Math.min(leftMs, TICK_MS), tick);
    };
    this.cancel();
    scheduleTick();
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
