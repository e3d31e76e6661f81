/** The commits of one group for one unit, from which follows what a coordinator may report as the unit's offset. */

export interface SentCommit {
  readonly position: number;
  /** True times. `ackedMs` is infinite while the outcome is unknown, because the commit may then take effect at any time. */
  readonly sentMs: number;
  ackedMs: number;
}

export class OffsetHistory {
  /** All that were not definitely rejected. */
  readonly #commits = new Set<SentCommit>();

  add(position: number, sentMs: number): SentCommit {
    const commit = { position, sentMs, ackedMs: Number.POSITIVE_INFINITY };
    this.#commits.add(commit);
    return commit;
  }

  reject(commit: SentCommit): void {
    this.#commits.delete(commit);
  }

  /** The offsets that a request sent at `sentMs` may return. Null stands for no offset. */
  possibleAt(sentMs: number): (number | null)[] {
    const commits = [...this.#commits];
    const lastSentMs = Math.max(...commits.filter(({ ackedMs }) => ackedMs < sentMs).map((commit) => commit.sentMs));
    const positions = commits.filter(({ ackedMs }) => ackedMs > lastSentMs).map(({ position }) => position);
    return Number.isFinite(lastSentMs) ? positions : [null, ...positions];
  }

  get highest(): number {
    return Math.max(0, ...this.#commits.values().map(({ position }) => position));
  }

  /** Whether a commit may have taken effect after a higher one, and moved the offset back to `offset` or below. */
  mayRewindTo(offset: number): boolean {
    const commits = [...this.#commits];
    return commits.some(
      (low) => low.position <= offset && commits.some((high) => high.position > low.position && high.sentMs < low.ackedMs),
    );
  }
}
