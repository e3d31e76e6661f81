/**
 * Keeps one holder from using up a shared budget. A holder may have only a multiple of what it leaves free, so its share shrinks as
 * others use the budget, and there is always room for a newcomer. This is the "dynamic threshold" of network switches.
 */

export interface Holder {
  /** How much it may hold for each unit that stays free. Alone, a holder with 3 gets three quarters of the budget. */
  readonly heldPerFree: number;
  /** It is also charged for all that this holder has. */
  readonly parent: Holder | null;
}

/** A null holder is a request without a token, which only the budget's total limits. */
export class FairShares {
  readonly #held = new Map<Holder, number>();

  /** Whether the holder may take `count` more of the `free` units. One that has nothing may, so that any single request can succeed. */
  allows(holder: Holder | null, count: number, free: number): boolean {
    for (let each = holder; each !== null; each = each.parent) {
      const held = this.#held.get(each) ?? 0;
      if (held > 0 && held + count > each.heldPerFree * (free - count)) return false;
    }
    return true;
  }

  /** A negative count releases. */
  add(holder: Holder | null, count: number): void {
    for (let each = holder; each !== null; each = each.parent) {
      const held = (this.#held.get(each) ?? 0) + count;
      if (held === 0) this.#held.delete(each);
      else this.#held.set(each, held);
    }
  }
}
