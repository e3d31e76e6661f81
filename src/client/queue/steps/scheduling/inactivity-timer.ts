/**
 * Measures how long a handler has been inactive: it has started no step, wait or call, and has made no report. The worker cannot see work
 * outside steps, such as a `fetch`, so a period of inactivity is its only sign that the handler has nothing left to do.
 *
 * The time is counted in short ticks, and a late tick counts no more than a punctual one. So if another handler blocks the event loop, and
 * this handler cannot run, that time does not count as inactivity.
 */
import type { ClientClock, ClientTimer } from "../../../core/environment.ts";

const TICK_MS = 50;
/** Reports can delay the timer by this long at most. Otherwise a handler that reports at intervals would keep its job awake forever. */
const REPORTS_MS_MAX = 5000;

export class InactivityTimer {
  #timer: ClientTimer | null = null;
  #leftMs = 0;
  #openReportCount = 0;
  #hasReportEndedInTick = false;

  constructor(private readonly clock: ClientClock) {}

  /** How much longer the handler must stay inactive, as of the last tick. */
  get leftMs(): number {
    return this.#leftMs;
  }

  /** Counts the handler as active until this report has settled. */
  async trackReport(report: Promise<void>): Promise<void> {
    this.#openReportCount += 1;
    try {
      await report;
    } finally {
      this.#openReportCount -= 1;
      this.#hasReportEndedInTick = true;
    }
  }

  /**
   * Calls `run` once the handler has been inactive for `inactiveMs`, unless `cancel` or another `start` comes first. If reports have
   * delayed that by `REPORTS_MS_MAX`, it calls `run` anyway, with `isReporting` set. It also does so as soon as `endsEarly` returns true.
   */
  start(inactiveMs: number, run: (handler: { readonly isReporting: boolean }) => void, endsEarly: () => boolean = () => false): void {
    this.#leftMs = inactiveMs;
    let totalMs = 0;
    const tick = (): void => {
      const hasReported = this.#openReportCount > 0 || this.#hasReportEndedInTick;
      this.#leftMs = hasReported ? Math.max(inactiveMs, TICK_MS) : this.#leftMs - TICK_MS;
      totalMs += TICK_MS;
      if (this.#leftMs <= 0 || totalMs >= inactiveMs + REPORTS_MS_MAX || endsEarly()) run({ isReporting: this.#leftMs > 0 });
      else scheduleTick();
    };
    const scheduleTick = (): void => {
      this.#hasReportEndedInTick = false;
      this.#timer = this.clock.schedule(Math.min(this.#leftMs, TICK_MS), tick);
    };
    this.cancel();
    scheduleTick();
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
