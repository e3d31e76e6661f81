/**
 * Counts the requests and the background work that a coordinator has in progress. Unloading it meanwhile would be as safe as a move, but
 * the work would start again after each load, and might never finish.
 */
export class WorkCount {
  #count = 0;
  readonly #increment = (): void => void this.#count++;
  readonly #decrement = (): void => void this.#count--;

  get isZero(): boolean {
    return this.#count === 0;
  }

  /** Counts the work until it settles, and returns it. */
  during<Result>(work: Promise<Result>): Promise<Result> {
    this.#increment();
    work.then(this.#decrement, this.#decrement);
    return work;
  }

  /** For counted work that pauses, as a long poll or a retry does. It does not count until the pause settles. Returns the pause. */
  except<Result>(pause: Promise<Result>): Promise<Result> {
    this.#decrement();
    pause.then(this.#increment, this.#increment);
    return pause;
  }
}
