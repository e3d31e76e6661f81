/**
 * Gives a handler the results of its steps and waits one at a time, in the order of their places. Each result's consequences run before the
 * next is given. So every delivery of a job sees the same order, and a `Promise.race` has the same winner each time.
 *
 * A result is *held* while an earlier one is missing, because the branch that asks for that one may still be in a pause. But the code may
 * also have changed, so that nothing ever asks. After some quiet, the missing results are therefore *skipped*. If the handler comes back to
 * them, as it does after a step that was added at its top, they are given in order again.
 */
import { afterMicrotasks } from "../../core/after-microtasks.ts";
import type { StepRecords, StepResult } from "./step-records.ts";

/** A result may pass through many layers of a program's async functions before it reaches a race or the next step. */
const SETTLE_ROUNDS = 8;
/**
 * A skip too early changes the winner of a race, and a late one costs only time. So the first allows for a pause that takes much longer
 * than it did in the earlier delivery. After it the code is known to have changed.
 */
const FIRST_SKIP_QUIET_MS = 1000;
const SKIP_QUIET_MS = 250;

interface Waiting {
  readonly result: StepResult;
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
}

export class StepOrder {
  readonly #waiting: Waiting[] = [];
  readonly #givenPlaces = new Set<number>();
  #lastGivenPlace = -1;
  #hasSkipped = false;
  #isGiving = false;

  /** `onIdle` is called when the handler has had every result that is not held, and has made the calls that follow directly from them. */
  constructor(
    private readonly records: StepRecords,
    private readonly onIdle: () => void,
  ) {}

  /** Meaningful while the order is idle. */
  get isHolding(): boolean {
    return this.#waiting.length > 0;
  }

  get isIdle(): boolean {
    return !this.#isGiving;
  }

  /** Whether the records have results after the one that the handler got last. */
  get isReplaying(): boolean {
    return this.records.resultAfter(this.#lastGivenPlace) !== undefined;
  }

  /** How long the handler must have been quiet before `skip`. */
  get skipQuietMs(): number {
    return this.#hasSkipped ? SKIP_QUIET_MS : FIRST_SKIP_QUIET_MS;
  }

  /** Whether the handler has been given a later result before this one. */
  wasSkipped({ place }: StepResult): boolean {
    return this.#hasSkipped && place < this.#lastGivenPlace && !this.#givenPlaces.has(place);
  }

  /** Resolves when it is this result's turn. */
  turnOf(result: StepResult): Promise<void> {
    this.wake();
    return new Promise((resolve, reject) => this.#waiting.push({ result, resolve, reject }));
  }

  /** Gives the earliest result that is held. */
  skip(): void {
    this.#hasSkipped = true;
    this.#giveEarliest();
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
      if (earliest === undefined || this.#mustHold(earliest.result)) break;
      this.#giveEarliest();
    }
    this.#isGiving = false;
    this.onIdle();
  }

  /** Looks at the result just before this one, and at the one that is due next. They differ only after a skip. */
  #mustHold({ place }: StepResult): boolean {
    const isMissing = (other: StepResult | undefined): boolean =>
      other !== undefined && other.place < place && !this.#givenPlaces.has(other.place);
    return isMissing(this.records.resultBefore(place)) || isMissing(this.records.resultAfter(this.#lastGivenPlace));
  }

  #giveEarliest(): void {
    const earliest = this.#waiting.shift();
    if (earliest === undefined) return;
    this.#lastGivenPlace = earliest.result.place;
    this.#givenPlaces.add(earliest.result.place);
    earliest.resolve();
  }
}

/** Lets the handler run as far as it gets without I/O or a timer. */
export async function letPromisesSettle(): Promise<void> {
  for (let round = 0; round < SETTLE_ROUNDS; round++) await afterMicrotasks();
}
