/** The offsets that open transactions have sent to a group. They become its committed offsets if their transaction commits. */
import type { GroupRecord, PendingCommit, StoredOffset } from "../core/record-format.ts";

/** Notes the markers that arrive while a request waits for its transaction's number. */
export interface MarkerWatch extends Disposable {
  readonly producerId: string;
  endedNumber: number;
}

export class PendingOffsets {
  /** In the order in which they were sent, so a transaction may have several. None is empty. */
  #commits: readonly PendingCommit[] = [];
  readonly #watches = new Set<MarkerWatch>();

  get size(): number {
    return this.#commits.length;
  }

  all(): readonly PendingCommit[] {
    return this.#commits;
  }

  /** With all the offsets of the producer's transaction. */
  of(producerId: string): PendingCommit | undefined {
    const own = this.#commits.filter((commit) => commit.producerId === producerId);
    return own[0] && { ...own[0], offsets: own.flatMap(({ offsets }) => offsets) };
  }

  offsets(): StoredOffset[] {
    return this.#commits.flatMap(({ offsets }) => offsets);
  }

  /** As in Kafka, of two offsets that get committed, the one that was sent later wins, in whichever order their markers arrive. */
  apply({ offsets = [], deletedOffsets = [], pending = [], endedProducerId }: GroupRecord): void {
    if (endedProducerId !== undefined) this.#end(endedProducerId, offsets.length > 0);
    else if (this.size > 0) {
      const replaced = new Set([...streamIdsOf(offsets), ...deletedOffsets]);
      this.#commits = this.#commits.flatMap((commit) => without(commit, replaced));
    }
    for (const commit of pending) this.#add(commit);
  }

  #add(added: PendingCommit): void {
    const replaced = new Set(streamIdsOf(added.offsets));
    const kept = this.#commits.flatMap((commit) => {
      if (commit.producerId !== added.producerId) return commit;
      return commit.number === added.number ? without(commit, replaced) : [];
    });
    this.#commits = [...kept, added];
  }

  #end(producerId: string, isCommit: boolean): void {
    const replaced = new Set<number>();
    const kept: PendingCommit[] = [];
    for (const commit of this.#commits.toReversed()) {
      if (commit.producerId !== producerId) kept.push(...without(commit, replaced));
      else if (isCommit) for (const streamId of streamIdsOf(commit.offsets)) replaced.add(streamId);
    }
    this.#commits = kept.reverse();
  }

  watch(producerId: string): MarkerWatch {
    const watch: MarkerWatch = { producerId, endedNumber: 0, [Symbol.dispose]: () => void this.#watches.delete(watch) };
    this.#watches.add(watch);
    return watch;
  }

  noteMarker(producerId: string, number: number): void {
    for (const watch of this.#watches) if (watch.producerId === producerId) watch.endedNumber = Math.max(watch.endedNumber, number);
  }
}

function streamIdsOf(offsets: readonly StoredOffset[]): number[] {
  return offsets.map(([streamId]) => streamId);
}

/** Returns nothing if no offset is left. */
function without(commit: PendingCommit, streamIds: ReadonlySet<number>): PendingCommit[] {
  const offsets = commit.offsets.filter(([streamId]) => !streamIds.has(streamId));
  return offsets.length === 0 ? [] : [{ ...commit, offsets }];
}
