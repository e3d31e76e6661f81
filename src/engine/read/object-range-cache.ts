/**
 * Caches which offset ranges of a stream a data object does not contain, so that reading a long stream does not query every
 * object again for each page. Objects are immutable, so entries never go stale.
 *
 * The number of entries is bounded. The least recently updated entry is evicted first.
 */
import { PrunedMap } from "../../lib/collections/pruned-map.ts";
import type { IsLiveObject } from "./live-objects.ts";

/** What is known about one stream in one object. */
export interface ObjectRangeInfo {
  /** The object has no records of the stream in `[from, to)`. */
  readonly from: number;
  readonly to: number;
  /** The object has no records of the stream at or above this offset. Infinity if unknown. */
  readonly end: number;
  /** Whether records of the stream have been read from the object. */
  readonly isHolder: boolean;
}

const UNKNOWN: ObjectRangeInfo = { from: 0, to: 0, end: Number.POSITIVE_INFINITY, isHolder: false };

export class ObjectRangeCache {
  readonly #gaps: PrunedMap<string, ObjectRangeInfo>;

  constructor(countMax: number, isLive: IsLiveObject) {
    this.#gaps = new PrunedMap(countMax, (key) => isLive(objectIdOf(key)));
  }

  get count(): number {
    return this.#gaps.size;
  }

  /** Returns null if nothing is known. */
  find(objectId: number, streamId: number): ObjectRangeInfo | null {
    return this.#gaps.get(keyOf(objectId, streamId)) ?? null;
  }

  /** Notes that the object may contain the stream. */
  noteCandidate(objectId: number, streamId: number): void {
    this.#update(objectId, streamId, {});
  }

  /**
   * Notes that the object has no records of the stream in `[from, to)`. `to` may be Infinity. A gap that does not touch the
   * known gap replaces it.
   */
  noteGap(objectId: number, streamId: number, from: number, to: number): void {
    const known = this.find(objectId, streamId) ?? UNKNOWN;
    if (to === Number.POSITIVE_INFINITY) this.#update(objectId, streamId, { end: Math.min(known.end, from) });
    else if (known.from <= to && from <= known.to) {
      this.#update(objectId, streamId, { from: Math.min(known.from, from), to: Math.max(known.to, to) });
    } else this.#update(objectId, streamId, { from, to });
  }

  noteHolder(objectId: number, streamId: number): void {
    this.#update(objectId, streamId, { isHolder: true });
  }

  #update(objectId: number, streamId: number, update: Partial<ObjectRangeInfo>): void {
    const key = keyOf(objectId, streamId);
    this.#gaps.set(key, { ...(this.#gaps.get(key) ?? UNKNOWN), ...update });
  }
}

function objectIdOf(key: string): number {
  return Number.parseInt(key, 10);
}

function keyOf(objectId: number, streamId: number): string {
  return `${objectId}:${streamId}`;
}
