/**
 * Compares the state of this node with those of others (FAULTS L1): equal logs make equal states, so two hashes that differ at one
 * index are a defect of a program or a machine. Each node marks the same indexes, every `STATE_MARK_ROWS` rows and where the log
 * rests, and its heartbeats tell the newest mark.
 *
 * A node whose state is not that of most nodes stops: it may serve what is not its own, and a start loads the stored snapshot.
 * Of two nodes nobody can tell which is wrong; both go on, and say so.
 */

import { RecentMap } from "../../lib/collections/lru-map.ts";
import type { HashedRows } from "../state/state-hash.ts";

/** Nodes compare their states at the multiples of this many rows, and remember so many marks. */
export const STATE_MARK_ROWS = 64;
const STATE_MARKS_MAX = 64;

export interface StateMark {
  readonly index: number;
  /** Of all rows of the state behind that index. */
  readonly hash: string;
}

export interface HashedState {
  readonly appliedIndex: number;
  hash(): HashedRows;
}

export interface StateVerdict {
  /** Nodes whose state differs from this one's, with the index where that was seen last. */
  readonly differing: ReadonlyMap<string, number>;
  /** Index at which most nodes have one state, and this one another; null: there is none. */
  readonly outvotedAt: number | null;
}

export class StateMarks {
  /** By index: the hash of each node, by name. */
  readonly #marks = new RecentMap<number, Map<string, string>>(STATE_MARKS_MAX);
  #newest: StateMark | null = null;
  #restingIndex = 0;
  /** Until two hashes of one index have differed there are no votes to count. */
  #hasDiffered = false;

  constructor(
    private readonly self: string,
    private readonly state: HashedState,
  ) {}

  /** This node's own. */
  get newest(): StateMark | null {
    return this.#newest;
  }

  /** To be called behind each row. */
  noteApplied(): void {
    if (this.state.appliedIndex % STATE_MARK_ROWS === 0) this.#mark();
  }

  /** To be called now and then: marks an index that was there the last time, too. */
  noteTime(): void {
    const { appliedIndex } = this.state;
    if (appliedIndex === this.#restingIndex && this.#newest?.index !== appliedIndex) this.#mark();
    this.#restingIndex = appliedIndex;
  }

  /** `told`: the newest marks of all other live nodes, null for one that tells none. */
  compare(told: ReadonlyMap<string, StateMark | null>): StateVerdict {
    for (const [name, mark] of told) if (mark !== null) this.#take(name, mark);
    const differing = new Map<string, number>();
    let outvotedAt: number | null = null;
    if (!this.#hasDiffered) return { differing, outvotedAt };
    for (const [index, hashes] of this.#marks.entries()) {
      const own = hashes.get(this.self);
      if (own === undefined) continue;
      const votes = new Map<string, number>();
      for (const name of told.keys()) {
        const hash = hashes.get(name);
        if (hash === undefined || hash === own) continue;
        differing.set(name, index);
        votes.set(hash, (votes.get(hash) ?? 0) + 1);
      }
      if (Math.max(0, ...votes.values()) * 2 > told.size + 1) outvotedAt = index;
    }
    return { differing, outvotedAt };
  }

  #mark(): void {
    const { rowCount, rowSum } = this.state.hash();
    this.#newest = { index: this.state.appliedIndex, hash: `${rowSum.toString(16)}-${rowCount}` };
    this.#take(this.self, this.#newest);
  }

  #take(name: string, { index, hash }: StateMark): void {
    const hashes = this.#marks.get(index) ?? new Map<string, string>();
    for (const other of hashes.values()) if (other !== hash) this.#hasDiffered = true;
    hashes.set(name, hash);
    this.#marks.set(index, hashes);
  }
}
