/** The periodic work of a queue: it frees memory, trims the source, logs a stall, and lets an idle coordinator end. */

import type { Parents } from "../children/parents.ts";
import type { Watchers } from "../children/watchers.ts";
import type { FairReading } from "../fair/fair-reading.ts";
import type { FinishedAppender } from "../finished/appender.ts";
import type { DeadLetters } from "../letters/dead-letters.ts";
import { adviceForMoreRoom, isNearSleepersMax } from "../messages/capacity.ts";
import type { QueueContext } from "../messages/context.ts";
import type { Intake } from "../messages/intake.ts";
import type { TickAppender } from "../schedules/tick-appender.ts";
import type { StepCleaner } from "../steps/step-cleaner.ts";
import { mayNeedTrim, type Trimmer, type TrimmerDeps } from "../trimming/trimmer.ts";
import type { Receivers } from "./receivers.ts";

/** The interval between two runs, while there is anything to do. */
export const UPKEEP_MS = 10_000;
/** A queue can stay near its limit of sleepers for weeks, so the warning is repeated. */
const SLEEPERS_WARNING_INTERVAL_MS = 3_600_000;

interface UpkeepParts {
  readonly intake: Intake;
  readonly fairReading: FairReading;
  readonly receivers: Receivers;
  readonly deadLetters: DeadLetters;
  readonly ticks: TickAppender;
  readonly finished: FinishedAppender;
  readonly stepCleaner: StepCleaner;
  readonly parents: Parents;
  readonly watchers: Watchers;
  readonly trimmer: Trimmer;
  readonly endIfIdle: (isBusy: boolean) => void;
}

export class Upkeep {
  #isTrimming = false;
  #lastStall: string | null = null;
  #hasLoggedForgottenIds = false;
  /** A monotonic time. */
  #nextSleepersWarningMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: TrimmerDeps,
    private readonly parts: UpkeepParts,
  ) {}

  /**
   * Whether `run` should be called at its interval. Delayed jobs and schedules need that too, although a timer is set for their times. The
   * timer is monotonic, so the queue notices a step of the cluster's clock only when it wakes.
   */
  get isNeeded(): boolean {
    const { state } = this.context;
    return (
      !state.isEmpty ||
      state.stepEnds.isTracking ||
      this.context.jobStreams.isBusy ||
      !this.context.mustRunFlag.isUnused ||
      mayNeedTrim(this.context) ||
      this.parts.trimmer.mustStayLoaded
    );
  }

  /** Why the queue cannot ingest jobs, send ticks, track children, or store dead letters or finished jobs, or null if it can. */
  get stall(): string | null {
    const { intake, fairReading, deadLetters, ticks, finished, parents } = this.parts;
    const stall = intake.stall ?? deadLetters.appender.failure ?? ticks.failure ?? parents.stall ?? fairReading.stall;
    // Finished jobs that wait may be the cause of the other stall, by filling the memory or the disk.
    return stall !== null && finished.stall !== null ? `${finished.stall}. Also, ${stall}` : (stall ?? finished.stall);
  }

  /** Whether the queue has work that keeps its coordinator in memory, even without requests. */
  get #isBusy(): boolean {
    if (this.parts.finished.mustRun || this.parts.fairReading.mustRun || this.context.jobStreams.isBusy) return true;
    const { entries, schedules } = this.context.state;
    const { receivers, deadLetters, stepCleaner, trimmer } = this.parts;
    const { leased, reserved, dead } = entries.counts;
    const hasWorkInProgress = this.#isTrimming || trimmer.mustStayLoaded || deadLetters.taker.isBusy || stepCleaner.isBusy;
    return (
      hasWorkInProgress || this.parts.parents.isBusy || leased + reserved + dead > 0 || receivers.size > 0 || schedules.byName.size > 0
    );
  }

  run(): void {
    const { records, ended, inBackground } = this.context;
    const { intake, deadLetters, stepCleaner, endIfIdle } = this.parts;
    const wasBusy = this.#isBusy;
    intake.followView();
    // Following the view may have ended jobs as lost.
    endIfIdle(wasBusy || this.parts.finished.mustRun);
    if (ended.aborted) return;
    records.clear();
    intake.duplicates.index.prune();
    inBackground(this.context.mustRunFlag.keepUp());
    inBackground(stepCleaner.keepUp());
    this.context.jobStreams.keepUp();
    this.parts.parents.keepUp();
    this.parts.watchers.keepUp();
    deadLetters.streamOptions.setInBackground();
    this.#logForgottenIds();
    this.#forgetOldIds();
    this.#logManySleepers();
    this.#logNewStall();
    this.#startTrim();
  }

  /** Ids and unique names expire by how far the queue has read, and not by the time, because the backlog may still hold their duplicates. */
  #forgetOldIds(): void {
    const { state } = this.context;
    const ingestedUntilMs = this.parts.intake.ingestedUntilMs - UPKEEP_MS;
    state.ids.expireBefore(ingestedUntilMs - state.config.settings.deduplicationMs);
    state.uniques.forgetBefore(ingestedUntilMs);
  }

  #logForgottenIds(): void {
    const { queue, state } = this.context;
    const { ids, uniques } = state;
    if (this.#hasLoggedForgottenIds || ids.forgottenEarly + uniques.forgottenEarly === 0) return;
    this.#hasLoggedForgottenIds = true;
    const { deduplicationMs } = state.config.settings;
    const keptMs = ids.keptMs(deduplicationMs, this.parts.intake.ingestedUntilMs);
    const message = "a queue forgot ids or unique names early, so duplicates may run; give the node more memory, or use several queues";
    this.deps.log.warn(message, { queue, ids: ids.forgottenEarly, names: uniques.forgottenEarly, deduplicationMs, keptMs });
  }

  #logManySleepers(): void {
    const { queue, state, clock } = this.context;
    const { sleepersMax } = state;
    const sleepers = state.entries.counts.delayed;
    if (!isNearSleepersMax(sleepers, sleepersMax) || clock.monotonicMs() < this.#nextSleepersWarningMs) return;
    this.#nextSleepersWarningMs = clock.monotonicMs() + SLEEPERS_WARNING_INTERVAL_MS;
    const message = `a queue has many sleeping jobs, and starts no new jobs at its limit; ${adviceForMoreRoom(state)}`;
    this.deps.log.warn(message, { queue, sleepers, sleepersMax });
  }

  #logNewStall(): void {
    const reason = this.stall;
    if (reason !== null && this.#lastStall === null) this.deps.log.warn("a queue is stalled", { queue: this.context.queue, reason });
    this.#lastStall = reason;
  }

  #startTrim(): void {
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    const trimmed = this.parts.trimmer.trim().finally(() => {
      this.#isTrimming = false;
    });
    this.context.inBackground(trimmed);
  }
}
