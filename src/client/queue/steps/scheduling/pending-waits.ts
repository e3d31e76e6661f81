/**
 * Tracks the sleeps, waits and calls of a delivery that are not over. While the job is still in the worker, it polls for their signals and
 * watches their deadlines, and resumes each one that ends.
 *
 * A step that waits for its next attempt is tracked too. But the end of its backoff only makes it due, and the scheduler resumes it.
 */
import type { ClientClock, ClientTimer } from "../../../core/environment.ts";
import type { Operation } from "../core/operation.ts";
import type { StepRecords } from "../core/step-records.ts";
import type { StepLog } from "../records/step-log.ts";

/** While a wait is pending, the worker polls for signals this long after the last response. */
const POLL_MS = 1000;

interface PendingWait {
  readonly operation: Operation;
  /** The wait's deadline, by the server's clock. */
  readonly untilMs: number;
  readonly resume: () => void;
  /** True for a step whose backoff is over. */
  isDue: boolean;
}

export class PendingWaits {
  #waits: PendingWait[] = [];
  #watchesDeadlines = true;
  #deadlineTimer: ClientTimer | null = null;
  #pollTimer: ClientTimer | null = null;

  /** `onStepDue` is called when the backoff of a step has ended. */
  constructor(
    private readonly clock: ClientClock,
    private readonly log: StepLog,
    private readonly records: StepRecords,
    private readonly onStepDue: () => void,
  ) {}

  /** The operations that are waiting, in the order in which they began to wait. */
  get operations(): Operation[] {
    return this.#waits.map(({ operation }) => operation);
  }

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  get dueSteps(): Operation[] {
    return this.#waits.filter(({ isDue }) => isDue).map(({ operation }) => operation);
  }

  /** Returns the time until the first deadline of these operations. */
  leftMsOf(operations: readonly Operation[]): number {
    const wanted = new Set(operations);
    return this.#leftMsOf(this.#waits.filter(({ operation }) => wanted.has(operation)));
  }

  #leftMsOf(waits: readonly PendingWait[]): number {
    return Math.min(...waits.map(({ untilMs, isDue }) => (isDue ? 0 : untilMs))) - this.log.serverNowMs;
  }

  /** Adds a wait. The promise resolves when `resumeEnded` finds that the wait is over, or through `resume` or `resumeAll`. */
  add(operation: Operation, untilMs: number): Promise<void> {
    return new Promise((resume) => this.#waits.push({ operation, untilMs, resume, isDue: false }));
  }

  /** Resumes the waits that have a signal or an offer, or are past their deadlines, and watches the others. Returns whether there were any. */
  resumeEnded(): boolean {
    if (this.isEmpty) return false;
    const nowMs = this.#watchesDeadlines ? this.log.serverNowMs : Number.NEGATIVE_INFINITY;
    for (const wait of this.#waits) {
      const { operation, untilMs, isDue } = wait;
      if (operation.kind !== "step" || isDue) continue;
      // An operator can end a backoff early.
      wait.isDue = untilMs <= nowMs || this.records.failures.retryAtMsOf(operation.name) === null;
      if (wait.isDue) this.onStepDue();
    }
    return this.#resume(({ operation, untilMs }) => (operation.kind !== "step" && untilMs <= nowMs) || this.#hasEnd(operation));
  }

  #hasEnd({ name, kind, signal }: Operation): boolean {
    if (kind === "step") return signal?.aborted === true || this.records.outcomeOf(name) !== undefined;
    if (kind === "next" && this.log.offer !== null) return true;
    return kind === "call" ? this.records.children.hasEnded(name) : this.records.find("end", name) !== undefined;
  }

  /** Until `watchDeadlines` is called, no wait ends because of its deadline. */
  ignoreDeadlines(): void {
    this.#watchesDeadlines = false;
  }

  watchDeadlines(): void {
    this.#watchesDeadlines = true;
  }

  resume(operations: readonly Operation[]): void {
    const wanted = new Set(operations);
    this.#resume(({ operation }) => wanted.has(operation));
  }

  resumeAll(): void {
    this.#resume(() => true);
  }

  /** Call it after each response about the job's steps. Every response has the new signals, so the next poll is postponed. */
  noteResponse(): void {
    this.#cancelPoll();
    this.resumeEnded();
  }

  #resume(isWanted: (wait: PendingWait) => boolean): boolean {
    // If the job wakes after several deadlines, the earliest must still win a race.
    const resumed = this.#waits.filter(isWanted).sort((left, right) => left.untilMs - right.untilMs);
    this.#waits = this.#waits.filter((wait) => !isWanted(wait));
    for (const { resume } of resumed) resume();
    this.#watch();
    return resumed.length > 0;
  }

  /** Sets the timers for the first deadline and for the next poll, or cancels them if no wait is left. */
  #watch(): void {
    this.#deadlineTimer?.cancel();
    if (this.isEmpty) {
      this.#cancelPoll();
      return;
    }
    const timed = this.#watchesDeadlines ? this.#waits.filter(({ isDue }) => !isDue) : [];
    if (timed.length > 0) this.#deadlineTimer = this.clock.schedule(Math.ceil(this.#leftMsOf(timed)), () => this.resumeEnded());
    this.#pollTimer ??= this.clock.schedule(POLL_MS, () => {
      this.#pollTimer = null;
      this.log.poll();
      this.#watch();
    });
  }

  #cancelPoll(): void {
    this.#pollTimer?.cancel();
    this.#pollTimer = null;
  }
}
