/** The ids of recent messages, for deduplication. It compares the times at which messages were sent, so a backlog does not defeat it. */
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
  readonly #sentAtMs = new Map<string, number>();
  /** One iterator for all evictions, because a new one would pass over the deleted slots again. */
  #oldest: MapIterator<string> | null = null;
  #added: StoredId[] = [];
  /** The digests whose removal has not been stored. */
  readonly #removed: string[] = [];

  /** While this is true, `takeAdded` has more to store. */
  get hasRemovals(): boolean {
    return this.#removed.length > 0;
  }

  sentAtMs(digest: string): number | undefined {
    return this.#sentAtMs.get(digest);
  }

  /** Returns false for a duplicate. Otherwise it remembers the id. */
  admit(id: Uint8Array, timestampMs: number, windowMs: number): boolean {
    const digest = digestOf(id);
    const earlierMs = this.#sentAtMs.get(digest);
    if (earlierMs !== undefined && Math.abs(timestampMs - earlierMs) < windowMs) return false;
    this.put([digest, timestampMs]);
    this.#added.push([digest, timestampMs]);
    return true;
  }

  put([digest, timestampMs]: StoredId): void {
    this.#sentAtMs.delete(digest);
    if (timestampMs !== 0) this.#sentAtMs.set(digest, timestampMs);
    if (this.#sentAtMs.size <= QUEUE_IDS_MAX) return;
    this.#oldest ??= this.#sentAtMs.keys();
    this.#sentAtMs.delete(this.#oldest.next().value ?? "");
  }

  /** A forgotten id is stored with the time 0, which is outside every window. */
  forget(isForgotten: (digest: string, sentAtMs: number) => boolean): void {
    for (const [digest, sentAtMs] of this.#sentAtMs) {
      if (!isForgotten(digest, sentAtMs)) continue;
      this.#sentAtMs.delete(digest);
      this.#removed.push(digest);
    }
  }

  /** Does nothing if a later message has the id by now. */
  forgetOne(id: Uint8Array, sentAtMs: number): void {
    const digest = digestOf(id);
    if (this.#sentAtMs.get(digest) === sentAtMs && this.#sentAtMs.delete(digest)) this.#removed.push(digest);
  }

  forgetBefore(timestampMs: number): void {
    // An iterator that stands still keeps the map's earlier tables in memory.
    this.#oldest = null;
    for (const [digest, sentAtMs] of this.#sentAtMs) {
      if (sentAtMs >= timestampMs) return;
      this.#sentAtMs.delete(digest);
    }
  }

  takeAdded(): readonly StoredId[] {
    const added = this.#added;
    this.#added = [];
    for (const digest of this.#removed.splice(-REMOVALS_MAX)) if (!this.#sentAtMs.has(digest)) added.push([digest, 0]);
    return added;
  }

  all(): IteratorObject<StoredId> {
    return this.#sentAtMs.entries();
  }
}
