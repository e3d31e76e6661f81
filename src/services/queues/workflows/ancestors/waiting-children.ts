/** The children that `child-gate.ts` withholds from workers, grouped by their parents. Nothing here is stored. */
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { Entry } from "../../state/entries/entry.ts";
import type { QueueState } from "../../state/state.ts";
import type { Fate } from "../children/fate.ts";

/** Parents can stay dead for weeks, and each question about one reads its dead letter. So they take turns, this many in each round. */
const DEAD_PARENTS_PER_ROUND = 100;

interface Siblings {
  /** The last known fate of their parent. */
  fate: Fate;
  /** Each child, with where it was first sent. */
  readonly children: Map<Entry, JobOrigin>;
}

export class WaitingChildren {
  /** By the parent's reference. The parent that has waited longest for its turn comes first. */
  readonly #byParent = new Map<string, Siblings>();
  readonly #entries = new Set<Entry>();
  /** Whether the state has been told to withhold these children. That is done once, when the first has to wait. */
  #hasRegisteredFilter = false;

  constructor(private readonly state: QueueState) {}

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** The number of children that wait because their parent or an earlier ancestor is dead. */
  get countOfDeadParents(): number {
    let count = 0;
    for (const { fate, children } of this.#byParent.values()) {
      if (fate.state !== "dead") continue;
      for (const entry of children.keys()) if (entry.state === "withheld") count += 1;
    }
    return count;
  }

  /** Returns undefined unless the parent has a waiting child. */
  fateOf(parent: string): Fate | undefined {
    return this.#byParent.get(parent)?.fate;
  }

  add(entry: Entry, first: JobOrigin, parent: string, fate: Fate): void {
    if (!this.#hasRegisteredFilter) this.state.entries.withholdIf((each) => this.#entries.has(each));
    this.#hasRegisteredFilter = true;
    const siblings = this.#byParent.get(parent) ?? { fate, children: new Map() };
    siblings.fate = fate;
    siblings.children.set(entry, first);
    this.#byParent.set(parent, siblings);
    this.#entries.add(entry);
  }

  /** Returns the parents to ask about in the next round: the dead ones whose turn it is, and all others. */
  takeRound(): string[] {
    const round: [string, Siblings][] = [];
    let deadCount = 0;
    for (const [parent, siblings] of this.#byParent) {
      if (siblings.fate.state === "dead") deadCount += 1;
      if (siblings.fate.state !== "dead" || deadCount <= DEAD_PARENTS_PER_ROUND) round.push([parent, siblings]);
    }
    for (const [parent, siblings] of round) {
      this.#byParent.delete(parent);
      this.#byParent.set(parent, siblings);
    }
    return round.map(([parent]) => parent);
  }

  /** Stops withholding the chosen children of this parent, and returns their number. Each is checked again when a receive reserves it. */
  release(parent: string, isChosen: (entry: Entry, first: JobOrigin) => boolean): number {
    const children = this.#byParent.get(parent)?.children;
    if (children === undefined) return 0;
    const countBefore = children.size;
    for (const [entry, first] of children) {
      if (!isChosen(entry, first)) continue;
      children.delete(entry);
      this.#entries.delete(entry);
      this.state.entries.reconsider(entry);
    }
    if (children.size === 0) this.#byParent.delete(parent);
    return countBefore - children.size;
  }
}
