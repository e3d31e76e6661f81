/** The offsets that open transactions have sent to a group. They become its committed offsets if their transaction commits. */
import type { GroupRecord, PendingCommit, StoredOffset } from "./record-format.ts";

/** Notes the markers that arrive while a request waits for its transaction's number. */
export interface MarkerWatch extends Disposable {
  readonly producerId: string;
  endedNumber: number;
}

export class PendingOffsets {
  readonly #byProducerId = new Map<string, PendingCommit>();
  readonly #watches = new Set<MarkerWatch>();

  get size(): number {
    return this.#byProducerId.size;
  }

  all(): PendingCommit[] {
    return [...this.#byProducerId.values()];
  }

  of(producerId: string): PendingCommit | undefined {
    return this.#byProducerId.get(producerId);
  }

  offsets(): StoredOffset[] {
    return this.all().flatMap(({ offsets }) => offsets);
  }

  apply({ offsets = [], deletedOffsets = [], pending = [], endedProducerId }: GroupRecord): void {
    if (endedProducerId !== undefined) this.#byProducerId.delete(endedProducerId);
    // As in Kafka, the later of two commits wins, even if the marker of the earlier one arrives after it.
    else if (this.size > 0) this.#drop(new Set([...offsets.map(([streamId]) => streamId), ...deletedOffsets]));
    for (const commit of pending) {
      const known = this.of(commit.producerId);
      const earlier = known?.number === commit.number ? known.offsets : [];
      const latest = new Map([...earlier, ...commit.offsets].map((offset) => [offset[0], offset]));
      this.#byProducerId.set(commit.producerId, { ...commit, offsets: [...latest.values()] });
    }
  }

  #drop(streamIds: ReadonlySet<number>): void {
    for (const commit of this.all())
      this.#byProducerId.set(commit.producerId, { ...commit, offsets: commit.offsets.filter(([streamId]) => !streamIds.has(streamId)) });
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
