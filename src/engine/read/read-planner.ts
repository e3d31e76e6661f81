/**
 * Prefetches the next pages of many streams at once. Streams with neighbouring ids lie next to each other in data objects, so their
 * blocks are found in the indexes first, and then loaded with a few large, concurrent requests.
 *
 * The readers have loans, so a plan leaves out the blocks that they will read into pooled memory.
 *
 * A plan is a guess. Neither a wrong one nor an error changes a page.
 */
import { PrunedMap } from "../../lib/collections/pruned-map.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import type { IndexEntry } from "../objects/format.ts";
import { lengthOf } from "./block-loader.ts";
import type { IsLiveObject } from "./live-objects.ts";
import type { ObjectReader } from "./object-reader.ts";
import type { ReadAhead } from "./read-ahead.ts";

/** Streams are looked up in groups that grow, because a few may already fill the plan. */
const GROUP_STREAMS_MIN = 4;
const GROUP_STREAMS_MAX = 64;

/** About `bytes` of a stream's offsets `[from, end)`. */
export interface PlannedRead {
  readonly streamId: number;
  readonly from: number;
  readonly end: number;
  readonly bytes: number;
}

/** The blocks of each object. */
type Blocks = Map<ObjectEntry, readonly IndexEntry[]>;

export interface ReadPlannerDeps {
  readonly objects: ObjectReader;
  readonly readAhead: Pick<ReadAhead, "holdersOf">;
  /** Returns the id under which a stream's offset is stored, and where that part of the stream ends. Null if the offset is gone. */
  readonly originOf: (streamId: number, offset: number) => { readonly streamId: number; readonly end: number } | null;
  readonly isLive: IsLiveObject;
  readonly nextTurn: () => Promise<void>;
}

export class ReadPlanner {
  /** The objects of each planned page, in order. A search for them would read blocks that the plan has left out. */
  readonly #pages: PrunedMap<string, ObjectEntry[]>;

  constructor(
    private readonly deps: ReadPlannerDeps,
    pagesMax: number,
  ) {
    this.#pages = new PrunedMap(pagesMax, (_key, objects) => objects.some(({ objectId }) => deps.isLive(objectId)));
  }

  /** Returns and forgets the objects of the page that starts at the offset, if it was planned. */
  takeObjects(streamId: number, offset: number): ObjectEntry[] | undefined {
    const key = `${streamId}:${offset}`;
    const objects = this.#pages.get(key);
    this.#pages.delete(key);
    return objects;
  }

  /**
   * Starts to load the leading reads, up to about `bytes` together, and returns the bytes that each has added. An optional plan needs
   * room in the prefetch budget. Never rejects.
   */
  async prefetch(reads: readonly PlannedRead[], bytes: number, isOptional: boolean): Promise<readonly number[]> {
    const { objects, nextTurn } = this.deps;
    const bytesMax = Math.min(bytes, objects.cache.prefetchBytesMax);
    if (isOptional && !objects.canReadAhead(bytesMax)) return [];
    const plan = new Map<ObjectEntry, Map<number, IndexEntry>>();
    const sizes: number[] = [];
    let totalBytes = 0;
    while (sizes.length < reads.length && totalBytes < bytesMax) {
      if (sizes.length >= GROUP_STREAMS_MAX) await nextTurn();
      const count = Math.min(Math.max(sizes.length, GROUP_STREAMS_MIN), GROUP_STREAMS_MAX);
      const group = reads.slice(sizes.length, sizes.length + count);
      // The read itself reports an error.
      for (const blocks of await Promise.all(group.map((read) => this.#find(read).catch((): Blocks => new Map())))) {
        if (totalBytes >= bytesMax) break;
        const size = this.#addBlocks(plan, blocks);
        sizes.push(size);
        totalBytes += size;
      }
    }
    for (const [object, entries] of plan) objects.preload(object, [...entries.values()], isOptional);
    return sizes;
  }

  async #find({ streamId, from, end, bytes }: PlannedRead): Promise<Blocks> {
    const { objects, readAhead, originOf } = this.deps;
    const blocks: Blocks = new Map();
    const origin = originOf(streamId, from);
    if (origin === null) return blocks;
    let [offset, bytesLeft] = [from, bytes];
    for (const holder of await readAhead.holdersOf(origin.streamId, from)) {
      if (bytesLeft <= 0 || offset >= Math.min(end, origin.end)) break;
      if (holder.end <= offset) continue;
      const entries = await objects.findBlocks(holder.object, origin.streamId, offset, end, bytesLeft);
      blocks.set(holder.object, entries);
      // The index does not show how a block is shared. Charging it to the stream that it begins with is right on average.
      bytesLeft -= lengthOf(entries.filter((entry) => entry.streamId === origin.streamId && entry.offset >= offset));
      offset = holder.end;
    }
    this.#pages.set(`${streamId}:${from}`, [...blocks.keys()]);
    return blocks;
  }

  /** Adds the blocks by their positions, and returns the size of those that are new. */
  #addBlocks(plan: Map<ObjectEntry, Map<number, IndexEntry>>, blocks: Blocks): number {
    let bytes = 0;
    for (const [object, entries] of blocks) {
      const planned = plan.get(object) ?? new Map<number, IndexEntry>();
      plan.set(object, planned);
      bytes += lengthOf(entries.filter(({ position }) => !planned.has(position)));
      if (this.#willBePooled(entries)) continue;
      for (const entry of entries) planned.set(entry.position, entry);
    }
    return bytes;
  }

  /**
   * A stream shares its first and last blocks with its neighbours, whose plans may cache them. If the rest is then too little for pooled
   * memory, leaving it out would only split a large request into three.
   */
  #willBePooled(entries: readonly IndexEntry[]): boolean {
    const { objects } = this.deps;
    return objects.isPoolable(entries) && objects.isPoolable(entries.slice(1, -1));
  }
}
