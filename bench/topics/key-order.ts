/** Checks that each key's records arrive once and in order. A record carries its number among the records of its key, from 0. */

interface KeyProgress {
  /** The lowest number that has not arrived. */
  next: number;
  /** The higher numbers that have arrived. */
  readonly early: Set<number>;
}

export class KeyOrder {
  /** Without the repeated records. */
  delivered = 0;
  repeated = 0;
  /** Records that arrived before an earlier one of their key. */
  outOfOrder = 0;
  readonly #progressByKey = new Map<string, KeyProgress>();

  note(key: string, number: number): void {
    const progress = this.#progressByKey.get(key) ?? { next: 0, early: new Set() };
    this.#progressByKey.set(key, progress);
    if (number < progress.next || progress.early.has(number)) {
      this.repeated += 1;
      return;
    }
    this.delivered += 1;
    if (number !== progress.next) {
      this.outOfOrder += 1;
      progress.early.add(number);
      return;
    }
    progress.next += 1;
    while (progress.early.delete(progress.next)) progress.next += 1;
  }
}
