/** The latest acts, for the dashboard. When the list is full, the commonest kind of act gives up a row, so that rare ones stay. */
import { type AuditEntry, traitsOf } from "./entry.ts";

export const RECENT_ACTS_MAX = 200;

/** A row that stands for several acts shows the latest of them. */
export interface RecentAct extends AuditEntry {
  readonly count: number;
  /** Set if those acts do not all have the same `name`. */
  readonly hasSeveralTargets?: true;
  /** Shared by the rows of the same act on targets of a similar size and in the same folder. */
  readonly kind: string;
}

interface Row {
  readonly shown: RecentAct;
  readonly traits: readonly string[];
}

export class RecentActs {
  /** Oldest first. */
  readonly #rows = new Map<object, Row>();

  /** Newest first. */
  list(): RecentAct[] {
    return Array.from(this.#rows.values(), ({ shown }) => shown).reverse();
  }

  /** Entries with the same `key` share a row. */
  add(entry: AuditEntry, callerTraits: readonly string[], key: object = entry): void {
    const earlier = this.#rows.get(key)?.shown;
    const count = (earlier?.count ?? 0) + 1;
    const hasSeveralTargets = earlier !== undefined && (earlier.hasSeveralTargets === true || earlier.name !== entry.name);
    this.#rows.delete(key);
    const traits = [...traitsOf(entry), ...callerTraits];
    const kind = traits.slice(0, 2).join(" ");
    this.#rows.set(key, { shown: { ...entry, count, kind, ...(hasSeveralTargets && { hasSeveralTargets }) }, traits });
    if (this.#rows.size > RECENT_ACTS_MAX) this.#evict();
  }

  /**
   * Keeps narrowing the rows down to the largest group that shares one more trait, and drops the oldest row of the last group. A flood has
   * its target or its caller in common, and either leaves out the rare acts.
   */
  #evict(): void {
    let candidates = [...this.#rows];
    for (;;) {
      const levels = candidates[0]?.[1].traits.keys() ?? [];
      const byTrait = Array.from(levels, (level) => [...Map.groupBy(candidates, ([, { traits }]) => traits[level]).values()]);
      const groups = byTrait.filter((ofTrait) => ofTrait.length > 1);
      if (groups.length === 0) break;
      candidates = largestOf(groups.map(largestOf));
    }
    const [oldest] = candidates;
    if (oldest !== undefined) this.#rows.delete(oldest[0]);
  }
}

function largestOf<Item>(groups: readonly Item[][]): Item[] {
  return groups.reduce((largest, group) => (group.length > largest.length ? group : largest));
}
