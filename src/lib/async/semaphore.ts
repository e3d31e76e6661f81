/**
 * Lets calls through while there are places; the others wait in the order in which they came. A call may take several
 * places, and one that wants more than there are passes alone.
 */
export class CallGate {
  readonly #places: number;
  #taken = 0;
  /** Those who wait, and how many places each wants; each is told at most once. */
  readonly #waiting = new Map<() => void, number>();

  constructor(places: number) {
    this.#places = places;
  }

  /** Resolves with true when the places are taken, which `leave` gives back; with false when the signal came first. */
  enter(signal: AbortSignal, places = 1): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    if (this.#waiting.size === 0 && this.#isRoomFor(places)) {
      this.#taken += places;
      return Promise.resolve(true);
    }
    return new Promise((resolve) => {
      const settle = (isIn: boolean) => {
        this.#waiting.delete(admit);
        signal.removeEventListener("abort", giveUp);
        resolve(isIn);
      };
      const admit = () => settle(true);
      const giveUp = () => {
        settle(false);
        // It may have been all that those behind it waited for.
        this.#admit();
      };
      this.#waiting.set(admit, places);
      signal.addEventListener("abort", giveUp);
    });
  }

  /** As many places as were taken. */
  leave(places = 1): void {
    this.#taken -= places;
    this.#admit();
  }

  #admit(): void {
    for (const [admit, places] of this.#waiting) {
      if (!this.#isRoomFor(places)) return;
      this.#taken += places;
      admit();
    }
  }

  #isRoomFor(places: number): boolean {
    return this.#taken === 0 || this.#taken + places <= this.#places;
  }
}
