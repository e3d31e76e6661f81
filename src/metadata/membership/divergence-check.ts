/**
 * Detects state divergence between nodes. Equal logs produce equal states, so different hashes at the same index indicate a
 * software or hardware fault. Every node records a mark (index and hash) each `STATE_MARK_ROWS` rows and when the log is idle,
 * and reports its latest mark in its heartbeats.
 *
 * A node that disagrees with the majority stops, because it might serve streams that it does not own; a restart reloads the
 * stored snapshot. With only two nodes there is no majority, so both continue and log an error.
 */

import { LruMap } from "../../lib/collections/lru-map.ts";
import type { HashedRows } from "../state/state-hash.ts";

/** States are compared at multiples of this index. The last `STATE_MARKS_MAX` marks are retained. */
export const STATE_MARK_ROWS = 64;
const STATE_MARKS_MAX = 64;

export interface StateMark {
  readonly index: number;
  /** Hash of the whole state after the row at `index` was applied. */
  readonly hash: string;
}

export interface HashedState {
  readonly appliedIndex: number;
  hash(): HashedRows;
}

export interface DivergenceResult {
  /** Nodes whose state differs from this node's, each with the last index at which it differed. */
  readonly differing: ReadonlyMap<string, number>;
  /** An index at which a majority agrees on a state that differs from this node's, or null if there is none. */
  readonly outvotedAt: number | null;
}

export class DivergenceCheck {
  /** Log index → node name → state hash. */
  readonly #marks = new LruMap<number, Map<string, string>>(STATE_MARKS_MAX);
  #newest: StateMark | null = null;
  #idleIndex = 0;
  /** Skips vote counting until two hashes have differed at some index. */
  #hasDiffered = false;

  constructor(
    private readonly self: string,
    private readonly state: HashedState,
  ) {}

  /** This node's latest mark. */
  get newest(): StateMark | null {
    return this.#newest;
  }

  /** Call after each applied row. */
  noteApplied(): void {
    if (this.state.appliedIndex % STATE_MARK_ROWS === 0) this.#mark();
  }

  /** Call periodically. Records a mark if the applied index has not changed since the previous call. */
  noteTime(): void {
    const { appliedIndex } = this.state;
    if (appliedIndex === this.#idleIndex && this.#newest?.index !== appliedIndex) this.#mark();
    this.#idleIndex = appliedIndex;
  }

  /** `reported` holds the latest mark of every other live node, or null for a node that reports none. */
  compare(reported: ReadonlyMap<string, StateMark | null>): DivergenceResult {
    for (const [name, mark] of reported) if (mark !== null) this.#record(name, mark);
    const differing = new Map<string, number>();
    let outvotedAt: number | null = null;
    if (!this.#hasDiffered) return { differing, outvotedAt };
    for (const [index, hashes] of this.#marks.entries()) {
      const own = hashes.get(this.self);
      if (own === undefined) continue;
      const votes = new Map<string, number>();
      for (const name of reported.keys()) {
        const hash = hashes.get(name);
        if (hash === undefined || hash === own) continue;
        differing.set(name, index);
        votes.set(hash, (votes.get(hash) ?? 0) + 1);
      }
      if (Math.max(0, ...votes.values()) * 2 > reported.size + 1) outvotedAt = index;
    }
    return { differing, outvotedAt };
  }

  #mark(): void {
    const { rowCount, rowSum } = this.state.hash();
    this.#newest = { index: this.state.appliedIndex, hash: `${rowSum.toString(16)}-${rowCount}` };
    this.#record(this.self, this.#newest);
  }

  #record(name: string, { index, hash }: StateMark): void {
    const hashes = this.#marks.get(index) ?? new Map<string, string>();
    for (const other of hashes.values()) if (other !== hash) this.#hasDiffered = true;
    hashes.set(name, hash);
    this.#marks.set(index, hashes);
  }
}
