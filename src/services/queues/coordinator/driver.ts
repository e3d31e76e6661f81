/**
 * Starts the work that follows from a queue's state and from the passing of time. It expires leases, gives ready jobs to the receives that
 * wait, and starts the appends of dead letters, ticks and finished jobs. One timer serves all of these, and the periodic upkeep.
 */

import { POLL_TICK_MS, type Timer } from "../../../lib/clock.ts";
import type { Watchers } from "../children/watchers.ts";
import { advance } from "../endings/settlement.ts";
import type { FairReading } from "../fair/fair-reading.ts";
import type { FinishedAppender } from "../finished/appender.ts";
import type { Outputs } from "../jobs/outputs.ts";
import type { LetterAppender } from "../letters/appender.ts";
import type { QueueContext } from "../messages/context.ts";
import type { Intake } from "../messages/intake.ts";
import type { TickAppender } from "../schedules/tick-appender.ts";
import type { StepCleaner } from "../steps/step-cleaner.ts";
import type { Limiter } from "./limiter.ts";
import type { Receivers } from "./receivers.ts";
import { UPKEEP_MS, type Upkeep } from "./upkeep.ts";

/** While receives wait, background work that has failed, such as a read of delayed jobs that are due, is tried again after this long. */
const RETRY_MS = 1000;

interface DriverDeps {
  readonly intake: Intake;
  readonly fairReading: FairReading;
  readonly limiter: Limiter;
  readonly receivers: Receivers;
  readonly appender: LetterAppender;
  readonly outputs: Outputs;
  readonly finished: FinishedAppender;
  readonly watchers: Watchers;
  readonly stepCleaner: StepCleaner;
  /** Null if the schedules must send nothing. */
  readonly ticks: TickAppender | null;
  readonly upkeep: Upkeep;
  /** Returns the monotonic time from which the coordinator may leave memory. */
  readonly idleAtMs: () => number;
}

export class Driver {
  #timer: Timer | null = null;
  /** This and `#upkeepAtMs` are monotonic times. */
  #timerAtMs = Number.POSITIVE_INFINITY;
  #upkeepAtMs: number;
  #isFilling = false;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: DriverDeps,
  ) {
    this.#upkeepAtMs = context.clock.monotonicMs() + UPKEEP_MS;
  }

  /** Does whatever the state calls for now, and sets the timer for what it will call for next. */
  react(): void {
    if (this.context.ended.aborted) return;
    const { state } = this.context;
    const { intake, limiter, receivers, appender, outputs, ticks, upkeep } = this.deps;
    const nowMs = this.context.nowMs();
    advance(state, nowMs);
    const rateDueAtMs = limiter.nextDueAtMs;
    receivers.distribute();
    appender.start();
    outputs.publishEndEvents();
    this.deps.watchers.react();
    this.deps.stepCleaner.react();
    this.context.jobStreams.react();
    const tickDueAtMs = ticks?.poll() ?? Number.POSITIVE_INFINITY;
    let dueInMs = Math.min(tickDueAtMs, state.entries.nextDueAtMs) - nowMs;
    dueInMs = Math.min(dueInMs, this.deps.finished.poll());
    if (receivers.size > 0) dueInMs = Math.min(dueInMs, rateDueAtMs - nowMs);
    this.deps.fairReading.noteUse();
    if (this.#wantsJobs) {
      const isBlockDue = state.blocks.nextDueAtMs <= nowMs;
      if (intake.hasDueBlocks && !this.#isFilling) this.#fillInBackground();
      intake.startLongPolls(() => this.#fill());
      dueInMs = Math.min(dueInMs, isBlockDue ? RETRY_MS : state.blocks.nextDueAtMs - nowMs);
    }
    const nextUpkeepAtMs = this.context.clock.monotonicMs() + UPKEEP_MS;
    if (nextUpkeepAtMs < this.#upkeepAtMs && upkeep.isNeeded) this.#upkeepAtMs = nextUpkeepAtMs;
    this.#wakeWithin(dueInMs);
  }

  /** Call it after background work has failed. A receive that waits may depend on that work, and no other event may repeat it. */
  retrySoon(): void {
    if (this.deps.receivers.size > 0 || this.context.state.isFair) this.#wakeWithin(RETRY_MS);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #wakeWithin(dueInMs: number): void {
    const { clock } = this.context;
    const monotonicMs = clock.monotonicMs();
    const atMs = Math.min(monotonicMs + dueInMs, this.#upkeepAtMs);
    if (atMs > this.#timerAtMs - 1) return;
    this.#timer?.cancel();
    this.#timerAtMs = atMs;
    // Timers of the kind "poll" fire together, so the upkeep of many queues wakes the process only once.
    this.#timer = clock.schedule(Math.max(1, atMs - monotonicMs), () => this.#onTimer(), atMs === this.#upkeepAtMs ? "poll" : undefined);
  }

  /** A fair queue reads although no worker waits. Its budget makes the intake stop. */
  get #wantsJobs(): boolean {
    const { limiter, receivers } = this.deps;
    return (receivers.size > 0 && !limiter.isReached) || this.context.state.isFair;
  }

  async #fill(): Promise<void> {
    const { intake, receivers } = this.deps;
    if (this.context.ended.aborted) return;
    if (receivers.size > 0 || this.context.state.isFair) await intake.fill(() => !this.#wantsJobs);
  }

  #fillInBackground(): void {
    this.#isFilling = true;
    const filled = this.#fill().finally(() => {
      this.#isFilling = false;
    });
    this.context.inBackground(filled);
  }

  #onTimer(): void {
    const nowMs = this.context.clock.monotonicMs();
    this.#timerAtMs = Number.POSITIVE_INFINITY;
    if (nowMs >= this.#upkeepAtMs - POLL_TICK_MS) {
      this.deps.upkeep.run();
      // An idle queue wakes only to see whether it may leave memory. `react` brings this forward whenever there is more to do.
      this.#upkeepAtMs = this.deps.idleAtMs() + 2 * POLL_TICK_MS;
    }
    this.react();
  }
}
