/** The ids of recent messages, for deduplication. It compares the times at which messages were sent, so a backlog does not defeat it. */
import { formatRef, type JobOrigin } from "../../../wire/jobs.ts";
import { QUEUE_IDS_MAX } from "../../../wire/queue-settings.ts";
import type { StoredId } from "./record-format.ts";

const DIGEST_BYTES = 12;
/** The removals in one record. */
const REMOVALS_MAX = 10_000;

export function digestOf(id: Uint8Array): string {
  return Bun.CryptoHasher.hash("sha256", id).toString("base64", 0, DIGEST_BYTES);
}

export class MessageIds {
  /** By digest, in the order in which they were taken. */
  readonly #rows = new Map<string, StoredId>();
  /** One iterator for all evictions, because a new one would pass over the deleted slots again. */
  #oldest: MapIterator<string> | null = null;
  #added: StoredId[] = [];
  /** The digests whose removal has not been stored. */
  readonly #removed: string[] = [];

  get size(): number {
    return this.#rows.size;
  }

  /** While this is true, `takeAdded` has more to store. */
  get hasRemovals(): boolean {
    return this.#removed.length > 0;
  }

  sentAtMs(digest: string): number | undefined {
    const [, timestampMs] = this.#rows.get(digest) ?? [];
    return timestampMs;
  }

  /** Returns the job that has this id. Returns null if there is none, or if its position was not stored. */
  jobOf(id: Uint8Array): JobOrigin | null {
    const [, timestampMs, segmentId, offset] = this.#rows.get(digestOf(id)) ?? [];
    return timestampMs === undefined || segmentId === undefined || offset === undefined ? null : { segmentId, offset, timestampMs };
  }

  /** Returns false for a duplicate. Otherwise it remembers the id, with the position of its job if that is given. */
  admit(id: Uint8Array, timestampMs: number, windowMs: number, position?: Pick<JobOrigin, "segmentId" | "offset">): boolean {
    const digest = digestOf(id);
    const earlierMs = this.sentAtMs(digest);
    if (earlierMs !== undefined && Math.abs(timestampMs - earlierMs) < windowMs) return false;
    const row: StoredId = position === undefined ? [digest, timestampMs] : [digest, timestampMs, position.segmentId, position.offset];
    this.put(row);
    this.#added.push(row);
    return true;
  }

  put(row: StoredId): void {
    const [digest, timestampMs] = row;
    this.#rows.delete(digest);
    if (timestampMs !== 0) this.#rows.set(digest, row);
    if (this.#rows.size <= QUEUE_IDS_MAX) return;
    this.#oldest ??= this.#rows.keys();
    this.#rows.delete(this.#oldest.next().value ?? "");
  }

  /** A forgotten id is stored with the time 0, which is outside every window. */
  forget(isForgotten: (digest: string, sentAtMs: number) => boolean): void {
    for (const [digest, sentAtMs] of this.#rows.values()) {
      if (!isForgotten(digest, sentAtMs)) continue;
      this.#rows.delete(digest);
      this.#removed.push(digest);
    }
  }

  /**
   * Forgets the ids of the jobs at these offsets. The times tell them from the jobs of an earlier source of the same name. A null segment
   * and a time of 0 are unknown, and match any.
   */
  forgetJobs(segmentId: number | null, sentAtMsByOffset: ReadonlyMap<number, number>): void {
    this.forget((digest, sentAtMs) => {
      const [, , ownSegmentId, offset] = this.#rows.get(digest) ?? [];
      if (offset === undefined || (segmentId !== null && ownSegmentId !== segmentId)) return false;
      const jobSentAtMs = sentAtMsByOffset.get(offset);
      return jobSentAtMs === 0 || jobSentAtMs === sentAtMs;
    });
  }

  /** Forgets the ids of these jobs. Unless there are none, it looks at every id. */
  forgetOrigins(origins: readonly JobOrigin[]): void {
    if (origins.length === 0) return;
    const times = new Set(origins.map(({ timestampMs }) => timestampMs));
    const refs = new Set(origins.map((origin) => formatRef("", origin)));
    this.forget((digest, timestampMs) => {
      if (!times.has(timestampMs)) return false;
      const [, , segmentId, offset] = this.#rows.get(digest) ?? [];
      return segmentId !== undefined && offset !== undefined && refs.has(formatRef("", { segmentId, offset, timestampMs }));
    });
  }

  /** Does nothing if a later message has the id by now. */
  forgetOne(id: Uint8Array, sentAtMs: number): void {
    const digest = digestOf(id);
    if (this.sentAtMs(digest) === sentAtMs && this.#rows.delete(digest)) this.#removed.push(digest);
  }

  forgetBefore(timestampMs: number): void {
    // An iterator that is not advanced keeps the map's earlier tables in memory.
    this.#oldest = null;
    for (const [digest, sentAtMs] of this.#rows.values()) {
      if (sentAtMs >= timestampMs) return;
      this.#rows.delete(digest);
    }
  }

  takeAdded(): readonly StoredId[] {
    const added = this.#added;
    this.#added = [];
    for (const digest of this.#removed.splice(-REMOVALS_MAX)) if (!this.#rows.has(digest)) added.push([digest, 0]);
    return added;
  }

  all(): IteratorObject<StoredId> {
    return this.#rows.values();
  }
}
