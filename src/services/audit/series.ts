/**
 * Sorts acts into series of similar ones, so that a routine can be summarized while an unusual act stands out.
 *
 * The series form a tree with one level for each trait. A node has a bounded number of children, and an act that finds no room joins the
 * series of the node that it has reached. A flood whose names follow no pattern is therefore still summarized, and it hides only the acts
 * that share its more general traits.
 */

/** A series ends after this long without an act. */
export const QUIET_MS = 30 * 60_000;
const CHILDREN_MAX = 20;

export class Series {
  /** The acts that this series has taken itself. */
  count = 0;
  readonly #children = new Map<string, Series>();
  /** Of the latest act in this series or below it, on the monotonic clock. */
  #lastAtMs = 0;

  /** The first trait has few values, so the root has no bound. */
  constructor(private readonly childrenMax = Number.POSITIVE_INFINITY) {}

  /** Counts an act, and returns its series. */
  add([trait, ...rest]: readonly string[], nowMs: number): Series {
    this.#lastAtMs = nowMs;
    const child = trait === undefined ? null : this.#childFor(trait, nowMs);
    if (child !== null) return child.add(rest, nowMs);
    this.count += 1;
    return this;
  }

  #childFor(trait: string, nowMs: number): Series | null {
    for (const [key, child] of this.#children) if (nowMs - child.#lastAtMs >= QUIET_MS) this.#children.delete(key);
    if (!this.#children.has(trait) && this.#children.size < this.childrenMax) this.#children.set(trait, new Series(CHILDREN_MAX));
    return this.#children.get(trait) ?? null;
  }
}
