/**
 * Tracks the index at which each row last changed, so that a snapshot writes only the changes since the previous snapshot,
 * whichever node wrote it.
 *
 * Invariant: keys are in ascending order of the index that last changed them.
 */
export class DirtyRows {
  readonly #touchedAt = new Map<string, number>();

  get size(): number {
    return this.#touchedAt.size;
  }

  /** `index` must not decrease between calls. */
  mark(key: string, index: number): void {
    // Deleting first moves the key to the end of the map's order.
    this.#touchedAt.delete(key);
    this.#touchedAt.set(key, index);
  }

  /** Forgets the rows last changed at or before `index`, which a stored snapshot now covers. */
  forgetUpTo(index: number): void {
    for (const [key, touchedAt] of this.#touchedAt) {
      if (touchedAt > index) return;
      this.#touchedAt.delete(key);
    }
  }

  keys(): readonly string[] {
    return [...this.#touchedAt.keys()];
  }
}
