/**
 * Runs a queue's background tasks after each change of its state, and when they are due. One timer serves all of them, and also the upkeep,
 * which is the queue's periodic work (`upkeep.ts`).
 */

import { POLL_TICK_MS, type Timer } from "../../../lib/clock.ts";
import type { QueueContext } from "../core/context.ts";
import type { Receivers } from "../core/delivery/receivers.ts";
import { RETRY_MS } from "../core/delivery/source-follower.ts";
import type { TaskList } from "./task-list.ts";
import { UPKEEP_MS, type Upkeep } from "./upkeep.ts";

interface DriverDeps {
  readonly tasks: TaskList;
  readonly receivers: Receivers;
  readonly upkeep: Upkeep;
  /** Returns the monotonic time from which the coordinator may leave memory. */
  readonly idleAtMs: () => number;
}

export class Driver {
  #timer: Timer | null = null;
  /** When the timer fires, in monotonic time. It is infinite while no timer is set. */
  #timerAtMs = Number.POSITIVE_INFINITY;
  /** When the next upkeep is due, in monotonic time. */
  #upkeepAtMs: number;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: DriverDeps,
  ) {
    this.#upkeepAtMs = deps.upkeep.progress.lastRunMs + UPKEEP_MS;
  }

  /** Does whatever the state calls for now, and sets the timer for what it will call for next. */
  react(): void {
    if (this.context.ended.aborted) return;
    const dueInMs = this.deps.tasks.react(this.context.nowMs());
    const nextUpkeepAtMs = this.context.clock.monotonicMs() + UPKEEP_MS;
    // `#onTimer` puts the next upkeep off until the queue is idle. If a task needs it sooner, bring it back to the regular interval.
    if (nextUpkeepAtMs < this.#upkeepAtMs && this.deps.tasks.need("upkeep")) this.#upkeepAtMs = nextUpkeepAtMs;
    this.#wakeWithin(dueInMs);
  }

  /**
   * Call it after background work has failed. A waiting receive may depend on that work, and perhaps no other event would repeat it. A fair
   * queue always retries, because it reads its source even while no receive waits. So does one whose jobs wait for messages.
   */
  retrySoon(): void {
    const { isFair, entries } = this.context.state;
    if (this.deps.receivers.size > 0 || isFair || entries.takers.count > 0) this.#wakeWithin(RETRY_MS);
  }

  /**
   * Runs the tasks for the first time. A queue that has been unloaded may be overdue for its upkeep. That then runs at once, before the
   * queue can be unloaded again.
   */
  start(): void {
    if (this.context.clock.monotonicMs() >= this.#upkeepAtMs) this.#onTimer();
    else this.react();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Makes the timer fire after `dueInMs` or at the next upkeep, whichever comes first, unless it is already set for an earlier time. */
  #wakeWithin(dueInMs: number): void {
    const { clock } = this.context;
    const monotonicMs = clock.monotonicMs();
    const atMs = Math.min(monotonicMs + dueInMs, this.#upkeepAtMs);
    // Keep the timer that is set, unless the new time is at least 1 ms earlier.
    if (atMs > this.#timerAtMs - 1) return;
    this.#timer?.cancel();
    this.#timerAtMs = atMs;
    // Timers of the kind "poll" fire together, so the upkeep of many queues wakes the process only once.
    this.#timer = clock.schedule(Math.max(1, atMs - monotonicMs), () => this.#onTimer(), atMs === this.#upkeepAtMs ? "poll" : undefined);
  }

  #onTimer(): void {
    const nowMs = this.context.clock.monotonicMs();
    this.#timerAtMs = Number.POSITIVE_INFINITY;
    // A "poll" timer is rounded to a multiple of `POLL_TICK_MS`, so the upkeep counts as due that much before its time.
    if (nowMs >= this.#upkeepAtMs - POLL_TICK_MS) {
      this.deps.upkeep.run();
      // Assume that no task needs another upkeep. The next one then only lets the idle queue leave memory, so it is set just after that
      // becomes possible, with a margin for the rounding. `react` brings it forward if the assumption is wrong.
      this.#upkeepAtMs = this.deps.idleAtMs() + 2 * POLL_TICK_MS;
    }
    this.react();
  }
}
