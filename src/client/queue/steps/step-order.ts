/**
 * Gives a handler the results of its steps and waits one at a time, in the order of their records. Each result's consequences run before the
 * next is given. So every delivery of a job sees the same order, and a `Promise.race` has the same winner each time.
 */
import { afterMicrotasks } from "../../core/after-microtasks.ts";

/** A result may pass through many layers of a program's async functions before it reaches a race or the next step. */
const SETTLE_ROUNDS = 8;

export class StepOrder {
  readonly #waiting: { readonly index: number; readonly resolve: () => void }[] = [];
  #isReleasing = false;

  /** `onIdle` is called when the handler has had the last result, and has made the calls that follow directly from it. */
  constructor(private readonly onIdle: () => void) {}

  get isIdle(): boolean {
    return !this.#isReleasing;
  }

  /** Resolves when it is the turn of the record with this index. */
  turnOf(index: number): Promise<void> {
    this.wake();
    return new Promise((resolve) => this.#waiting.push({ index, resolve }));
  }

  /** Leads to a call of `onIdle`, even if no result is waiting. */
  wake(): void {
    if (!this.#isReleasing) void this.#releaseAll();
  }

  async #releaseAll(): Promise<void> {
    this.#isReleasing = true;
    await letPromisesSettle();
    while (this.#waiting.length > 0) {
      const earliest = this.#waiting.sort((left, right) => right.index - left.index).pop();
      earliest?.resolve();
      await letPromisesSettle();
    }
    this.#isReleasing = false;
    this.onIdle();
  }
}

async function letPromisesSettle(): Promise<void> {
  for (let round = 0; round < SETTLE_ROUNDS; round++) await afterMicrotasks();
}
