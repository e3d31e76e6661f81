/**
 * Measures the bytes that a stream's records take in the store, with their framing and after compression. Records that are not
 * uploaded yet count as they are in the WAL, and only their owner knows them. Trimmed records, payloads and the records that a fork
 * shares with its source do not count.
 *
 * The cost does not grow with the stream: a dedicated object is measured from the view, and a shared one from its index and at most
 * two blocks, once. A block or dedicated object that counts only in part is divided evenly, so the result is an estimate.
 */

import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { PrunedMap } from "../../lib/collections/pruned-map.ts";
import { unavailable } from "../../lib/errors.ts";
import { DEDICATED_LEVEL } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { ObjectEntry, StreamEntry } from "../../metadata/state/entries.ts";
import type { LogCache } from "../log-cache/log-cache.ts";
import { orMissing } from "../read/block-loader.ts";
import { liveObjectCheck } from "../read/live-objects.ts";
import { type BlockSize, type ObjectReader, shareFrom } from "../read/object-reader.ts";

const CONCURRENT_OBJECTS_MAX = 8;
/** How many times to measure if objects are replaced meanwhile. */
const ATTEMPTS_MAX = 3;

export class StreamSizes {
  /** Each key begins with the id of its object. */
  readonly #measured: PrunedMap<string, number>;

  constructor(
    private readonly metadata: Pick<Metadata, "view" | "catchUp">,
    private readonly cache: Pick<LogCache, "pendingBytes">,
    private readonly objects: Pick<ObjectReader, "measure" | "listBlocks" | "findBlocks">,
    measuredMax: number = AMPLE_BUDGETS.objectRanges,
  ) {
    const isLive = liveObjectCheck(metadata);
    this.#measured = new PrunedMap(measuredMax, (key) => isLive(Number.parseInt(key, 10)));
  }

  /** Throws `unavailable` if objects are replaced faster than they can be read, and otherwise what a read throws. */
  async sizeOf({ streamId, startOffset, name, base }: StreamEntry): Promise<number> {
    if (base === undefined || startOffset >= base.endOffset) return this.sizeFrom(streamId, startOffset, name);
    return (await this.sizeFrom(base.streamId, startOffset, name)) + (await this.sizeFrom(streamId, base.endOffset, name));
  }

  /** Measures what is stored under the id of a stream or base, from an offset on. Throws as `sizeOf` does. */
  async sizeFrom(streamId: number, startOffset: number, name: string): Promise<number> {
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      // Both are taken in one turn, so that an upload cannot come between them.
      const pendingBytes = this.cache.pendingBytes(streamId, startOffset);
      const objects = this.metadata.view.liveObjectsOf(streamId, startOffset);
      const sizes = await mapConcurrently(objects, CONCURRENT_OBJECTS_MAX, (object) => this.#sizeIn(object, streamId, startOffset));
      if (sizes.every((size) => size !== "object_missing")) return Math.round(sizes.reduce((sum, size) => sum + size, pendingBytes));
      await this.metadata.catchUp();
    }
    throw unavailable(`the size of stream ${name} cannot be measured now`);
  }

  /** Lists the blocks that hold only the stream's records within `[from, to)`, in order. Omits those of an object that was just replaced. */
  async listBlocks(streamId: number, from: number, to: number): Promise<BlockSize[]> {
    const objects = this.#objectsWith(streamId, from, to);
    const lists = await mapConcurrently(objects, CONCURRENT_OBJECTS_MAX, (object) => this.objects.listBlocks(object, streamId, from, to));
    return lists.flatMap((list) => (list === "object_missing" ? [] : list)).sort((left, right) => left.from - right.from);
  }

  /**
   * Returns the size before compression of all blocks that may hold the stream's records within `[from, to)`, or `bytesMax` if that size is
   * larger or unknown. Reads only indexes.
   */
  async blockBytesUpTo(streamId: number, from: number, to: number, bytesMax: number): Promise<number> {
    let bytes = 0;
    for (const object of this.#objectsWith(streamId, from, to)) {
      const blocks = await orMissing(() => this.objects.findBlocks(object, streamId, from, to, bytesMax));
      if (blocks === "object_missing") return bytesMax;
      for (const { logicalLength } of blocks) bytes += logicalLength;
      if (bytes >= bytesMax) return bytesMax;
    }
    return bytes;
  }

  #objectsWith(streamId: number, from: number, to: number): ObjectEntry[] {
    const startsLater = ({ summary }: ObjectEntry): boolean => summary?.first.streamId === streamId && summary.first.offset >= to;
    return this.metadata.view.liveObjectsOf(streamId, from).filter((object) => !startsLater(object));
  }

  async #sizeIn(object: ObjectEntry, streamId: number, from: number): Promise<number | "object_missing"> {
    const { objectId, summary } = object;
    if (summary?.level === DEDICATED_LEVEL) return summary.sizeBytes * shareFrom(from, summary.first.offset, summary.last.offset + 1);
    const key = `${objectId}/${streamId}/${from}`;
    const size = this.#measured.get(key) ?? (await this.objects.measure(object, streamId, from));
    if (size !== "object_missing") this.#measured.set(key, size);
    return size;
  }
}
