/**
 * Returns the results of a job's operations to its handler in the same order in every delivery, so that a `Promise.race` always has the
 * same winner. `step-records.ts` explains operations, `resultIndex` and `seen`.
 *
 * - The handler gets one result at a time, in the order of `resultIndex`. After each result, it runs as far as it can without I/O or a
 *   timer, and only then gets the next.
 * - The records may show that an earlier delivery had started some operation before it got the next result. If this delivery has not
 *   started that operation yet, the operation is missing, and the result is held back until the handler starts it. For example, the branch
 *   that won a race may do a `fetch` before its next step, and the loser must not win meanwhile.
 * - The handler's code may have changed, so that a missing operation never comes. So if the handler starts nothing for a while, the missing
 *   operations are skipped.
 * - If the handler starts a skipped operation after all, the skipped operations after it are expected again. That happens if the new code
 *   only runs a slow new step before the old ones.
 */
import type { Use } from "../../../../wire/call-dependents.ts";
import { waitOfTurns } from "../../../core/async/after-microtasks.ts";
import { parseSuffix } from "../../children/call-names.ts";
import { type KnownStep, type StepRecords, type StepResult, seenBy } from "../core/step-records.ts";
import { UnstartedOperations } from "./unstarted-operations.ts";

/**
 * How often `letPromisesSettle` yields. A result may pass through many layers of the program's async functions before it reaches a race or
 * the next step.
 */
const SETTLE_TURNS = 72;
/**
 * How long the handler must start no operation before the missing ones are skipped. Skipping too early changes the winner of a race, while
 * skipping late costs only time, so the first skip waits long. After that, the code has evidently changed, and later skips wait less.
 */
const FIRST_SKIP_AFTER_MS = 1000;
const SKIP_AFTER_MS = 250;
/**
 * How often in one delivery `skip` may let a step go ahead of a wait whose result is held back. Because of this bound, a signal reaches the
 * handler within a few seconds.
 */
const DEFERRALS_MAX = 10;

/** A result that is known, but has not been returned to the handler yet. */
interface Waiting {
  readonly result: StepResult;
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
}

export class ResultOrder {
  readonly #waiting: Waiting[] = [];
  /** Whether `#waiting` is in the order of `resultIndex`. A replay of concurrent steps adds thousands of results at once. */
  #isSorted = true;
  readonly #unstarted: UnstartedOperations;
  readonly #skippedOperations = new Map<string, KnownStep>();
  /** The `resultIndex` of each result that the handler has received in this delivery. */
  readonly #returnedIndexes = new Set<number>();
  readonly #returnedNames = new Set<string>();
  #lastReturnedIndex = -1;
  #seen = 0;
  #hasSkipped = false;
  #deferralCount = 0;
  #isReturning = false;
  #isHandlerReacting = false;

  /**
   * `onIdle` is called when the handler has received every result that is not held back, and has started the operations that follow
   * directly from them.
   *
   * `hasOpenCallBefore` returns whether a `call` or `callEach` has a lower `resultIndex` than the given one, but cannot return yet. That
   * happens while it checks for redriven children, or waits for them. The call keeps its position in the order, so later results wait for
   * it.
   */
  constructor(
    private readonly records: StepRecords,
    private readonly onIdle: () => void,
    private readonly hasOpenCallBefore: (resultIndex: number) => boolean,
  ) {
    this.#unstarted = new UnstartedOperations(records);
  }

  /** Whether the handler has received, in this delivery, both the result of this operation and the last one that it may depend on. */
  hasReturned({ name, usedCount }: Use): boolean {
    return this.#returnedNames.has(parseSuffix(name)?.name ?? name) && this.#returnedIndexes.has(usedCount - 1);
  }

  /** The `seen` for an operation that starts now: one more than the highest `resultIndex` that the handler has received. */
  get seen(): number {
    return this.#seen;
  }

  /** Whether a result is held back for a missing operation. Read it only while `isIdle`, since results may otherwise just be queued. */
  get isHoldingBack(): boolean {
    const [earliest] = this.#waiting;
    return earliest !== undefined && !this.hasOpenCallBefore(earliest.result.resultIndex);
  }

  /** False while results are being returned to the handler, and until the code that follows directly from them has run. */
  get isIdle(): boolean {
    return !this.#isReturning;
  }

  /** Whether the handler has just received a result, and is running the code that follows directly from it. */
  get isHandlerReacting(): boolean {
    return this.#isHandlerReacting;
  }

  /** Whether the records have results after the one that the handler got last. */
  get isReplaying(): boolean {
    return this.records.lastResultIndex > this.#lastReturnedIndex;
  }

  /**
   * Whether an earlier delivery has started an operation that this delivery has yet to reach. Operations that were started before the
   * handler's latest result do not count, because they may never come.
   */
  get hasOperationsAhead(): boolean {
    return this.#unstarted.some((operation) => seenBy(operation) >= this.#seen);
  }

  /** Like `hasOperationsAhead`, without the operations inside steps. Those come only when their step runs. */
  get hasOuterOperationsAhead(): boolean {
    return this.#unstarted.some((operation) => operation.outer === undefined && seenBy(operation) >= this.#seen);
  }

  /**
   * Whether the handler has yet to get the result of a wait, a call or a failed step, and an earlier delivery has gone on beyond that. It
   * may overtake a step that starts now.
   */
  get hasOvertakingAhead(): boolean {
    const { operations } = this.records;
    const seenMax = operations.reduce((most, { seen = 0 }) => Math.max(most, seen), 0);
    return operations.some(({ type, name, index, outer }) => {
      const canOvertake = type !== "step" || this.records.failures.failureIndexOf(name) === index;
      return canOvertake && outer === undefined && index < seenMax && !this.#returnedNames.has(name);
    });
  }

  /** How long the handler must have been inactive before `skip` is called. */
  get inactivityBeforeSkipMs(): number {
    return this.#hasSkipped ? SKIP_AFTER_MS : FIRST_SKIP_AFTER_MS;
  }

  /**
   * The names of the skipped operations, for a warning. Steps without `seen` are left out. Such a step may have been nested in another step
   * that is now stored, and then a replay is right not to start it.
   */
  get skippedNames(): string[] {
    return [...this.#skippedOperations.values()].filter(({ type, seen }) => type !== "step" || seen !== undefined).map(({ name }) => name);
  }

  /**
   * Detects a step that an earlier delivery seems to have given up on, and the operation that it started as a fallback. That is assumed if
   * the step's result is held back for a missing operation with the same `seen`, and no operation has ever followed from the step's value.
   * Only a warning depends on it.
   */
  get missingFallback(): { readonly name: string; readonly fallbackName: string } | null {
    const [earliest] = this.#waiting;
    if (earliest === undefined) return null;
    const { start, resultIndex } = earliest.result;
    if (start.type !== "step" || start.seen === undefined || this.records.operations.some(({ seen }) => seen === resultIndex + 1))
      return null;
    const fallback = this.#missingBefore(earliest.result).find(({ seen }) => seen === start.seen);
    return fallback === undefined ? null : { name: start.name, fallbackName: fallback.name };
  }

  wasSkipped(name: string): boolean {
    return this.#skippedOperations.has(name);
  }

  /** Notes that the handler has started this operation. If it had been skipped, it and the skipped ones after it are expected again. */
  noteOperation(name: string): void {
    this.#unstarted.noteStart(name);
    const skipped = this.#skippedOperations.get(name);
    if (skipped === undefined) return;
    for (const other of this.#skippedOperations.values()) if (seenBy(other) >= seenBy(skipped)) this.#skippedOperations.delete(other.name);
  }

  /** Resolves when this result may be returned to the handler. */
  waitUntilReturnable(result: StepResult): Promise<void> {
    this.wake();
    this.#isSorted = false;
    return new Promise((resolve, reject) => this.#waiting.push({ result, resolve, reject }));
  }

  /**
   * Skips the missing operations for which the earliest result is held back.
   *
   * There is one exception. If that result belongs to a wait that seems to have lost a race, and a step is running or held back, that step
   * goes first. A deployment may have added the step to the winning branch, in front of the missing operations. Skipping those would let
   * the wait win this time.
   */
  skip({ isStepRunning }: { readonly isStepRunning: boolean }): void {
    const [earliest] = this.#waiting;
    if (earliest === undefined) return;
    const heldBackStep = this.#waiting.find(({ result }) => result.start.type === "step");
    const mayDefer = (heldBackStep !== undefined || isStepRunning) && this.#deferralCount < DEFERRALS_MAX;
    if (mayDefer && this.#isUnusedWait(earliest.result)) {
      this.#deferralCount += 1;
      if (heldBackStep !== undefined) this.#returnResult(heldBackStep);
    } else {
      for (const operation of this.#missingBefore(earliest.result)) this.#skippedOperations.set(operation.name, operation);
    }
    this.#hasSkipped = true;
    this.wake();
  }

  /**
   * Rejects the results that are held back. Call it once the delivery has halted, for example to go to sleep, because the missing
   * operations can then no longer start. Returning the results out of order could let the wrong branch win a race.
   */
  rejectHeldBack(reason: unknown): void {
    for (const { reject } of this.#waiting.splice(0)) reject(reason);
  }

  /** Returns all results that are not held back to the handler, and then calls `onIdle`, even if there were none. */
  wake(): void {
    if (!this.#isReturning) void this.#returnAll();
  }

  async #returnAll(): Promise<void> {
    this.#isReturning = true;
    for (;;) {
      await letPromisesSettle();
      if (!this.#isSorted) this.#waiting.sort((left, right) => left.result.resultIndex - right.result.resultIndex);
      this.#isSorted = true;
      const [earliest] = this.#waiting;
      if (earliest === undefined || this.#missingBefore(earliest.result).length > 0) break;
      if (this.hasOpenCallBefore(earliest.result.resultIndex)) break;
      this.#returnResult(earliest);
    }
    this.#isReturning = false;
    this.#isHandlerReacting = false;
    this.onIdle();
  }

  /**
   * Returns the missing operations that hold this result back. An operation that is nested in a step's function holds back only results
   * within that same function, because it is never started again once the outer step is stored.
   */
  #missingBefore({ resultIndex, start }: StepResult): KnownStep[] {
    const outers = start.outer === undefined ? [undefined] : [undefined, start.outer];
    const expected = outers.flatMap((outer) => this.#unstarted.expectedBefore(resultIndex, outer));
    return expected.filter(({ name }) => !this.#skippedOperations.has(name)).sort((left, right) => left.index - right.index);
  }

  /**
   * Whether the result belongs to a wait that seems to have lost a race. That is assumed if both of these hold:
   * - This delivery has received the result after which an earlier delivery started the wait.
   * - No delivery has started an operation right after receiving the wait's result.
   */
  #isUnusedWait({ resultIndex, start }: StepResult): boolean {
    if (start.type === "step" || this.records.hasRecordWithoutSeenAfter(resultIndex)) return false;
    const isReachedAsBefore = start.seen === undefined || start.seen === 0 || this.#returnedIndexes.has(start.seen - 1);
    return isReachedAsBefore && !this.records.operations.some(({ seen }) => seen === resultIndex + 1);
  }

  #returnResult(waiting: Waiting): void {
    const { resultIndex } = waiting.result;
    this.#waiting.splice(this.#waiting.indexOf(waiting), 1);
    this.#returnedIndexes.add(resultIndex);
    this.#returnedNames.add(waiting.result.start.name);
    this.#lastReturnedIndex = resultIndex;
    this.#seen = Math.max(this.#seen, resultIndex + 1);
    this.#isHandlerReacting = true;
    waiting.resolve();
  }
}

/** Lets the handler run as far as it gets without I/O or a timer. */
export const letPromisesSettle: () => Promise<void> = /* @__PURE__ */ waitOfTurns(SETTLE_TURNS);
