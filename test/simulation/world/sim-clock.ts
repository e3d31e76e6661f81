/**
 * The clock of one process. It drifts slightly from true time, and the host's wall clock can be stepped in either direction at
 * any time. The monotonic clock starts at 0 in each process and never goes back.
 */
import { type Clock, POLL_TICK_MS, SharedTicks, type Timer } from "../../../src/lib/clock.ts";
import type { SimProcess } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";

/** The wall clock time at which every run starts. */
export const WALL_ORIGIN_MS = 1_760_000_000_000;

/** The wall clock of a host; outlives the processes on it. */
export class HostTime {
  /** The time that has passed on both of the host's clocks, but not for its timers. */
  sleptMs = 0;

  constructor(
    private readonly scheduler: Scheduler,
    /** Seconds gained per second of true time, such as 0.0001. */
    readonly drift: number,
    /** How far the clock is ahead of true time. */
    public offsetMs: number,
  ) {}

  wallMs(): number {
    return Math.floor(WALL_ORIGIN_MS + this.elapsedMs() + this.offsetMs);
  }

  /** Time since the start of the run, including this host's drift. */
  elapsedMs(): number {
    return this.scheduler.nowMs * (1 + this.drift) + this.sleptMs;
  }
}

const DELAY_MS_MAX = 24 * 24 * 3600 * 1000;
/** Short enough that leases are still renewed in time. */
const DOZE_MS = 4000;
/** Shorter timers pace work. Longer ones are polls, backoffs or timeouts. */
const POLL_MS_MIN = 100;

export class SimClock implements Clock {
  readonly #originMs: number;
  readonly #label: string;
  readonly #ticks = new SharedTicks(this);

  constructor(
    private readonly scheduler: Scheduler,
    private readonly host: HostTime,
    private readonly process: SimProcess,
  ) {
    this.#originMs = host.elapsedMs();
    this.#label = `${process.name} timer`;
  }

  nowMs(): number {
    return this.host.wallMs();
  }

  monotonicMs(): number {
    return this.host.elapsedMs() - this.#originMs;
  }

  /** Rounds the delay up to whole milliseconds, with a minimum of 1, like the runtime's timers. */
  schedule(delayMs: number, run: () => void, kind?: "poll"): Timer {
    if (kind === "poll" && delayMs >= POLL_TICK_MS && !this.scheduler.isDozing) return this.#ticks.schedule(delayMs, run);
    const soonestMs = this.scheduler.isDozing && delayMs >= POLL_MS_MIN ? DOZE_MS : 1;
    return this.#after(Math.min(Math.max(soonestMs, Math.ceil(delayMs)), DELAY_MS_MAX), run);
  }

  #after(delayMs: number, run: () => void): Timer {
    const trueMs = delayMs / (1 + this.host.drift);
    let isCancelled = false;
    const event = this.scheduler.schedule(trueMs, this.#label, () => {
      // A timer that came due during a pause can still be cancelled.
      this.process.deliver(() => {
        if (!isCancelled) run();
      });
    });
    return {
      cancel: () => {
        isCancelled = true;
        event.cancel();
      },
    };
  }

  soon(run: () => void): void {
    this.#after(0, run);
  }
}
