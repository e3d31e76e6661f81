/**
 * Makes a replay see what the earlier deliveries saw, so that a `Promise.race` has the same winner each time.
 *
 * - The handler gets its results one at a time, in the order of their places. Each result's consequences run before the next is given.
 * - A result is *held* while a call is *missing* that an earlier delivery had made before it got that result. The branch that makes the
 *   call may still be in a pause.
 * - The code may also have changed, so that the call never comes. After some quiet, the missing calls are therefore *skipped*. If the
 *   handler comes back to one, as it does after a step that was added at its top, the later ones are expected again.
 */
import { afterMicrotasks } from "../../core/after-microtasks.ts";
import { type KnownStep, type StepRecords, type StepResult, seenBy } from "./step-records.ts";

/** A result may pass through many layers of a program's async functions before it reaches a race or the next step. */
const SETTLE_ROUNDS = 8;
/**
 * A skip too early changes the winner of a race, and a late one costs only time. So the first allows for a pause that takes much longer
 * than it did in the earlier delivery. After it the code is known to have changed.
 */
const FIRST_SKIP_QUIET_MS = 1000;
const SKIP_QUIET_MS = 250;
/** Steps go before a wait in at most this many skips of a delivery, so that a signal is still seen within a few seconds. */
const DEFERRALS_MAX = 10;

interface Waiting {
  readonly result: StepResult;
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
}

export class StepOrder {
  readonly #waiting: Waiting[] = [];
  readonly #calledNames = new Set<string>();
  readonly #skippedCalls = new Map<string, KnownStep>();
  readonly #givenPlaces = new Set<number>();
  #lastGivenPlace = -1;
  #seen = 0;
  #hasSkipped = false;
  #deferralCount = 0;
  #isGiving = false;
  #isInTurn = false;

  /** `onIdle` is called when the handler has had every result that is not held, and has made the calls that follow directly from them. */
  constructor(
    private readonly records: StepRecords,
    private readonly onIdle: () => void,
  ) {}

  /** The mark for a call that is made now: one more than the highest place that the handler has been given. */
  get seen(): number {
    return this.#seen;
  }

  /** Meaningful while the order is idle. */
  get isHolding(): boolean {
    return this.#waiting.length > 0;
  }

  get isIdle(): boolean {
    return !this.#isGiving;
  }

  /** Whether the direct consequences of a result are running now. */
  get isInTurn(): boolean {
    return this.#isInTurn;
  }

  /** Whether the records have results after the one that the handler got last. */
  get isReplaying(): boolean {
    return this.records.lastPlace > this.#lastGivenPlace;
  }

  /** How long the handler must have been quiet before `skip`. */
  get skipQuietMs(): number {
    return this.#hasSkipped ? SKIP_QUIET_MS : FIRST_SKIP_QUIET_MS;
  }

  /** Leaves out the steps without marks, which may only be within a stored step. */
  get skippedNames(): string[] {
    return [...this.#skippedCalls.values()].filter(({ type, seen }) => type !== "step" || seen !== undefined).map(({ name }) => name);
  }

  wasSkipped(name: string): boolean {
    return this.#skippedCalls.has(name);
  }

  noteCall(name: string): void {
    this.#calledNames.add(name);
    const skipped = this.#skippedCalls.get(name);
    if (skipped === undefined) return;
    for (const other of this.#skippedCalls.values()) if (seenBy(other) >= seenBy(skipped)) this.#skippedCalls.delete(other.name);
  }

  /** Resolves when it is this result's turn. */
  turnOf(result: StepResult): Promise<void> {
    this.wake();
    return new Promise((resolve, reject) => this.#waiting.push({ result, resolve, reject }));
  }

  /**
   * Gives up on the calls that the earliest result is held for. But a wait that seems to have lost a race lets steps go first, because the
   * missing calls may come after a step that has been added to the winning branch.
   */
  skip({ isStepRunning }: { readonly isStepRunning: boolean }): void {
    const [earliest] = this.#waiting;
    if (earliest === undefined) return;
    const heldStep = this.#waiting.find(({ result }) => result.start.type === "step");
    const mayDefer = (heldStep !== undefined || isStepRunning) && this.#deferralCount < DEFERRALS_MAX;
    if (mayDefer && this.#isUnusedWait(earliest.result)) {
      this.#deferralCount += 1;
      if (heldStep !== undefined) this.#give(heldStep);
    } else {
      for (const call of this.#missingBefore(earliest.result)) this.#skippedCalls.set(call.name, call);
    }
    this.#hasSkipped = true;
    this.wake();
  }

  /** For a delivery that has halted. Out of their order, the results could let the wrong branch win a race. */
  rejectHeld(reason: unknown): void {
    for (const { reject } of this.#waiting.splice(0)) reject(reason);
  }

  /** Leads to a call of `onIdle`, even if no result is waiting. */
  wake(): void {
    if (!this.#isGiving) void this.#giveAll();
  }

  async #giveAll(): Promise<void> {
    this.#isGiving = true;
    for (;;) {
      await letPromisesSettle();
      const [earliest] = this.#waiting.sort((left, right) => left.result.place - right.result.place);
      if (earliest === undefined || this.#missingBefore(earliest.result).length > 0) break;
      this.#give(earliest);
    }
    this.#isGiving = false;
    this.#isInTurn = false;
    this.onIdle();
  }

  /** The calls within a step's function matter only to each other. Once the step is stored, they are never made again. */
  #missingBefore({ place, start }: StepResult): KnownStep[] {
    return this.records.calls.filter((call) => {
      const isExpected = seenBy(call) <= place && (call.outer === undefined || call.outer === start.outer);
      return isExpected && !this.#calledNames.has(call.name) && !this.#skippedCalls.has(call.name);
    });
  }

  /** Whether the handler has reached this wait as it did before, and no earlier delivery has made a call because of its result. */
  #isUnusedWait({ place, start }: StepResult): boolean {
    if (start.type === "step" || this.records.hasUnmarkedAfter(place)) return false;
    const isReachedAsBefore = start.seen === undefined || start.seen === 0 || this.#givenPlaces.has(start.seen - 1);
    return isReachedAsBefore && !this.records.calls.some(({ seen }) => seen === place + 1);
  }

  #give(waiting: Waiting): void {
    const { place } = waiting.result;
    this.#waiting.splice(this.#waiting.indexOf(waiting), 1);
    this.#givenPlaces.add(place);
    this.#lastGivenPlace = place;
    this.#seen = Math.max(this.#seen, place + 1);
    this.#isInTurn = true;
    waiting.resolve();
  }
}

/** Lets the handler run as far as it gets without I/O or a timer. */
export async function letPromisesSettle(): Promise<void> {
  for (let round = 0; round < SETTLE_ROUNDS; round++) await afterMicrotasks();
}
