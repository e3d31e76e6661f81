/**
 * Orders the changes of one key in a list of cancels or retries. Each change has a turn, which follows that of the change before it.
 *
 * A change normally waits until the earlier ones are applied, which means in the queue's memory, so that all of them share a write. A move
 * out of a dead-letter queue takes several writes before it is applied. So a further move waits only until the earlier ones are queued in
 * the mover, which keeps their order.
 */

/** Ends a change because an earlier one has failed, or because its request has run out of time. */
export class MissedTurn extends Error {
  override readonly name = "MissedTurn";
}

export class Turn {
  /** The same object for all turns of one key. */
  readonly sequence: object;
  /** Each resolves with false if this change or an earlier one has failed first. */
  readonly #queued = Promise.withResolvers<boolean>();
  readonly #applied = Promise.withResolvers<boolean>();

  constructor(
    private readonly earlier: Turn | undefined,
    private readonly isTooLate: () => boolean,
  ) {
    this.sequence = earlier?.sequence ?? {};
  }

  /** Throws `MissedTurn`. */
  async waitUntilQueued(): Promise<void> {
    if (this.earlier !== undefined) this.#check(await this.earlier.#queued.promise);
  }

  /** Throws `MissedTurn`. */
  async waitUntilApplied(): Promise<void> {
    if (this.earlier !== undefined) this.#check(await this.earlier.#applied.promise);
  }

  #check(mayGoOn: boolean): void {
    if (!mayGoOn || this.isTooLate()) throw new MissedTurn();
  }

  /** Call it only after `waitUntilQueued`. */
  noteQueued(): void {
    this.#queued.resolve(true);
  }

  /** Call it only after `waitUntilApplied`. */
  noteApplied(): void {
    this.#queued.resolve(true);
    this.#applied.resolve(true);
  }

  /** A change that has found nothing to do may end without having waited, so the next one must still wait for the earlier ones. */
  end({ hasFailed }: { readonly hasFailed: boolean }): void {
    const { earlier } = this;
    this.#queued.resolve(!hasFailed && (earlier === undefined || earlier.#queued.promise));
    this.#applied.resolve(!hasFailed && (earlier === undefined || earlier.#applied.promise));
  }
}
