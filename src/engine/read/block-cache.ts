/**
 * An LRU cache of verified byte ranges from data objects (blocks, index leaves and object heads), bounded by size.
 *
 * Invariants:
 * - A key has at most one fetch in flight. Concurrent readers wait for that fetch.
 * - A failed fetch caches nothing. Its waiters get the error or, if it was a prefetch, fetch the bytes themselves.
 * - A cached block owns its buffer, alone or with the other blocks of its fetch, which are then evicted together. So a small
 *   block never retains a large buffer that is not counted.
 * - Unread prefetched bytes, including those in flight, never exceed `prefetchBytesMax`. They are less than half of the cache,
 *   so they are rarely evicted before they are used. Those that `expirePrefetched` has given up on count as ordinary entries.
 *   The exception is a cache that has just shrunk. It starts no prefetch until they are within the new limit.
 */

import type { GarbageMeter } from "../../domain/memory/memory-governor.ts";
import { assert } from "../../lib/assert.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { READ_AHEAD_BYTES_MAX } from "./limits.ts";

/** The share of the block cache that read-ahead may take. While a block waits, as much is read and as much again is prefetched. */
export const READ_AHEAD_CACHE_SHARE = 0.4;

/** The memory that an entry takes in addition to its bytes: the key, the array and the map slot. */
const ENTRY_OVERHEAD_BYTES = 256;
/** If one fetch exceeds this share of the cache, its blocks are copied so that they can be evicted individually. */
const GROUP_SHARE_MAX = 1 / 8;

/** One or more blocks that share a buffer and are evicted together. */
interface Group {
  readonly keys: readonly string[];
  /** Includes the overhead per entry. */
  readonly bytes: number;
}

interface Entry {
  readonly block: Uint8Array;
  readonly group: Group;
}

interface Fetch {
  readonly blocks: Promise<readonly Uint8Array[]>;
  /** The index of the key among the fetch's keys. */
  readonly index: number;
  readonly isPrefetch: boolean;
}

/** A block to fetch before any reader requests it. */
export interface PrefetchKey {
  readonly key: string;
  readonly length: number;
}

export class BlockCache {
  readonly #entries = new Map<string, Entry>();
  /** Least recently used first. */
  readonly #groups: LruMap<Group, null>;
  readonly #fetches = new Map<string, Fetch>();
  /** The prefetched blocks that have not been read yet, including those in flight. Oldest first. */
  readonly #prefetched = new Map<string, { readonly bytes: number; readonly startedMs: number }>();
  #prefetchBytes = 0;
  /** Counters for metrics. Waiting for a fetch in flight counts as a hit. */
  hitCount = 0;
  missCount = 0;
  evictionCount = 0;

  constructor(
    bytesMax: number,
    /** Told of evictions. A cached block lives so long that only a full collection frees it. */
    private readonly memory?: GarbageMeter,
  ) {
    this.#groups = new LruMap(bytesMax, (group) => this.#onEvicted(group));
  }

  get bytesMax(): number {
    return this.#groups.capacity;
  }

  /** The limit on unread prefetched bytes. 0 if the cache is too small for prefetching. */
  get prefetchBytesMax(): number {
    return Math.min(READ_AHEAD_BYTES_MAX, Math.floor(this.bytesMax * READ_AHEAD_CACHE_SHARE));
  }

  /** Prefetched bytes that have not been read yet, including those in flight. */
  get prefetchBytes(): number {
    return this.#prefetchBytes;
  }

  /** Cached bytes, including the overhead per entry. */
  get bytes(): number {
    return this.#groups.weight;
  }

  get count(): number {
    return this.#entries.size;
  }

  /** The number of keys being fetched. */
  get fetchCount(): number {
    return this.#fetches.size;
  }

  resize(bytesMax: number): void {
    this.#groups.resize(bytesMax);
  }

  /** Returns the cached bytes, or null if they are missing or still being fetched. */
  get(key: string): Uint8Array | null {
    const entry = this.#entries.get(key);
    if (entry === undefined) return null;
    if (this.#prefetchBytes > 0) this.#forgetPrefetched(key);
    this.#groups.touch(entry.group);
    this.hitCount += 1;
    return entry.block;
  }

  /**
   * Returns the cached bytes, a promise if they are being fetched, or null if the caller must `fetch` them. The promise
   * resolves to null if a prefetch fails, and the caller should then call `find` again.
   */
  find(key: string): Uint8Array | Promise<Uint8Array | null> | null {
    const cached = this.get(key);
    if (cached !== null) return cached;
    this.#forgetPrefetched(key);
    const fetch = this.#fetches.get(key);
    if (fetch === undefined) return null;
    this.hitCount += 1;
    const found = fetch.blocks.then((blocks) => blockAt(blocks, fetch.index));
    return fetch.isPrefetch ? found.catch(() => null) : found;
  }

  /** Whether the key is cached or being fetched. Does not change the LRU order. */
  has(key: string): boolean {
    return this.#entries.has(key) || this.#fetches.has(key);
  }

  /** Like `has`, for a block that will be read soon: it moves to the end of the LRU order. */
  renew(key: string): boolean {
    const group = this.#entries.get(key)?.group;
    if (group !== undefined) this.#groups.touch(group);
    return this.has(key);
  }

  /**
   * Fetches keys that are neither cached nor in flight with one call of `load`, which must verify the bytes and return them in
   * key order. Rejects if `load` does.
   */
  fetch(keys: readonly string[], load: () => Promise<readonly Uint8Array[]>): Promise<readonly Uint8Array[]> {
    return this.#startFetch(keys, load, false);
  }

  /**
   * Starts a background fetch of the longest prefix of `wanted` that is not cached or in flight and fits in the prefetch
   * budget. Passes the length of that prefix to `load`, and returns it. Readers get the bytes through `find`.
   */
  prefetch(wanted: readonly PrefetchKey[], load: (count: number) => Promise<readonly Uint8Array[]>, nowMs = 0): number {
    const keys: string[] = [];
    for (const { key, length } of wanted) {
      const bytes = length + ENTRY_OVERHEAD_BYTES;
      if (this.has(key) || this.#prefetchBytes + bytes > this.prefetchBytesMax) break;
      keys.push(key);
      this.#prefetched.set(key, { bytes, startedMs: nowMs });
      this.#prefetchBytes += bytes;
    }
    if (keys.length > 0) this.preload(keys, () => load(keys.length));
    return keys.length;
  }

  /** Like `fetch`, but ignores a failure. A reader that needs the bytes fetches them again and gets the error then. */
  preload(keys: readonly string[], load: () => Promise<readonly Uint8Array[]>): void {
    this.#startFetch(keys, load, true).catch(() => {});
  }

  /** Returns the budget of unread blocks that have arrived, if their prefetch started before `beforeMs`. They stay cached. */
  expirePrefetched(beforeMs: number): void {
    for (const [key, { startedMs }] of this.#prefetched) {
      if (startedMs >= beforeMs) return;
      if (!this.#fetches.has(key)) this.#forgetPrefetched(key);
    }
  }

  /** Caches verified bytes that arrived as part of another read. Does nothing if the key is cached or in flight. */
  offer(key: string, bytes: Uint8Array): void {
    if (!this.has(key)) this.#insert([key], [ownBytes(bytes)]);
  }

  #startFetch(keys: readonly string[], load: () => Promise<readonly Uint8Array[]>, isPrefetch: boolean): Promise<readonly Uint8Array[]> {
    const blocks = Promise.resolve().then(() => this.#load(keys, load));
    this.missCount += keys.length;
    for (const [index, key] of keys.entries()) {
      assert(!this.has(key), "a key has at most one fetch in flight");
      this.#fetches.set(key, { blocks, index, isPrefetch });
    }
    return blocks;
  }

  async #load(keys: readonly string[], load: () => Promise<readonly Uint8Array[]>): Promise<readonly Uint8Array[]> {
    try {
      const blocks = await load();
      assert(blocks.length === keys.length, "a fetch returns one block per key");
      if (fillOneBuffer(blocks) && costOf(blocks) <= this.bytesMax * GROUP_SHARE_MAX) {
        this.#insert(keys, blocks);
        return blocks;
      }
      const owned = blocks.map(ownBytes);
      for (const [index, key] of keys.entries()) this.#insert([key], [blockAt(owned, index)]);
      return owned;
    } catch (error) {
      for (const key of keys) this.#forgetPrefetched(key);
      throw error;
    } finally {
      for (const key of keys) this.#fetches.delete(key);
    }
  }

  /** Caches a group, unless it would take more than half of the cache. */
  #insert(keys: readonly string[], blocks: readonly Uint8Array[]): void {
    const group = { keys, bytes: costOf(blocks) };
    if (group.bytes > this.bytesMax / 2) return;
    for (const [index, key] of keys.entries()) this.#entries.set(key, { block: blockAt(blocks, index), group });
    this.#groups.set(group, null, group.bytes);
  }

  #onEvicted(group: Group): void {
    this.evictionCount += group.keys.length;
    for (const key of group.keys) {
      this.#entries.delete(key);
      this.#forgetPrefetched(key);
    }
    this.memory?.noteGarbage(group.bytes);
  }

  /** Returns a block's share of the prefetch budget once it is read or evicted, or its fetch fails. */
  #forgetPrefetched(key: string): void {
    const bytes = this.#prefetched.get(key)?.bytes;
    if (bytes === undefined) return;
    this.#prefetched.delete(key);
    this.#prefetchBytes -= bytes;
  }
}

function costOf(blocks: readonly Uint8Array[]): number {
  return blocks.reduce((sum, { length }) => sum + length + ENTRY_OVERHEAD_BYTES, 0);
}

/** Whether the blocks exactly fill one buffer, so that caching them retains no other memory. */
function fillOneBuffer(blocks: readonly Uint8Array[]): boolean {
  const [first] = blocks;
  if (first === undefined || blocks.some(({ buffer }) => buffer !== first.buffer)) return false;
  return first.buffer.byteLength === blocks.reduce((sum, { length }) => sum + length, 0);
}

/** Copies the bytes unless their buffer is theirs alone. That of a decompressed block may have one byte to spare. */
function ownBytes(bytes: Uint8Array): Uint8Array {
  return bytes.buffer.byteLength <= bytes.byteLength + 1 ? bytes : new Uint8Array(bytes);
}

function blockAt(blocks: readonly Uint8Array[], index: number): Uint8Array {
  const block = blocks[index];
  assert(block !== undefined, "a fetch returns one block per key");
  return block;
}
