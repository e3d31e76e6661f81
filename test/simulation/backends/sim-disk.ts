/**
 * The disk of a simulated host, which outlives its processes. Killing a process loses no writes, because the page cache
 * survives. A power cut can lose anything that was not synced, including directory entries, and can tear pages at sector
 * boundaries.
 */
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";

export const PAGE_BYTES = 4096;
const SECTOR_BYTES = 512;

/** A file's contents, both in the page cache and on disk. */
export class SimInode {
  cached: Uint8Array;
  durable: Uint8Array;
  /** Pages written since they were last synced. */
  dirtyPages = new Set<number>();

  constructor(sizeBytes: number) {
    this.cached = new Uint8Array(sizeBytes);
    this.durable = new Uint8Array(0);
  }

  /** Writes through the page cache; the position must lie inside the file. */
  write(bytes: Uint8Array, position: number): void {
    this.cached.set(bytes, position);
    if (bytes.length === 0) return;
    const last = Math.floor((position + bytes.length - 1) / PAGE_BYTES);
    for (let page = Math.floor(position / PAGE_BYTES); page <= last; page++) this.dirtyPages.add(page);
  }

  /** Writes a cached page to disk, growing the file on disk if necessary. */
  storePage(page: number): void {
    if (this.durable.length < this.cached.length) {
      const grown = new Uint8Array(this.cached.length);
      grown.set(this.durable);
      this.durable = grown;
    }
    const start = page * PAGE_BYTES;
    this.durable.set(this.cached.subarray(start, start + PAGE_BYTES), start);
  }

  /** Simulates a failed write-back: each page may or may not be stored, and some are evicted from the cache. */
  failPages(pages: Iterable<number>, prng: Prng): void {
    for (const page of pages) {
      const start = page * PAGE_BYTES;
      if (prng.chance(0.3)) this.storePage(page);
      else if (prng.chance(0.5)) this.cached.set(this.durable.subarray(start, start + PAGE_BYTES), start);
    }
  }

  truncate(sizeBytes: number): void {
    this.cached = this.cached.slice(0, sizeBytes);
    this.durable = this.durable.slice(0, sizeBytes);
    for (const page of this.dirtyPages) if (page * PAGE_BYTES >= sizeBytes) this.dirtyPages.delete(page);
  }

  /** Makes the whole file durable, including its size. */
  storeAll(): void {
    this.durable = this.cached.slice();
    this.dirtyPages.clear();
  }

  /** Simulates a power cut: each sector of a dirty page may or may not be stored, and the cache is lost. */
  losePower(prng: Prng): void {
    if (this.durable.length < this.cached.length) {
      // An unsynced file may have any size between its durable size and its cached size.
      const grown = new Uint8Array(prng.between(this.durable.length, this.cached.length));
      grown.set(this.durable);
      this.durable = grown;
    }
    for (const page of [...this.dirtyPages].sort((left, right) => left - right)) {
      if (prng.chance(0.4)) continue;
      const isTorn = prng.chance(0.5);
      for (let sector = 0; sector < PAGE_BYTES / SECTOR_BYTES; sector++) {
        if (isTorn && prng.chance(0.5)) continue;
        const start = page * PAGE_BYTES + sector * SECTOR_BYTES;
        const end = Math.min(start + SECTOR_BYTES, this.durable.length);
        if (start < end) this.durable.set(this.cached.subarray(start, end), start);
      }
    }
    this.dirtyPages.clear();
    this.cached = this.durable.slice();
  }
}

export class SimDisk {
  /** Directory entries as processes see them. */
  entries = new Map<string, SimInode>();
  /** Directory entries on disk. */
  durableEntries = new Map<string, SimInode>();
  lockHolder: SimProcess | null = null;
  /** No space for new files while true. */
  isFull = false;
  /** Set by a `SimVolume`. */
  freeBytes = (): number => Number.POSITIVE_INFINITY;

  constructor(
    readonly name: string,
    readonly prng: Prng,
  ) {}

  /** Makes every creation and removal so far durable, whichever process made it. */
  syncDirectory(): void {
    this.durableEntries = new Map(this.entries);
  }

  /** The removed files that a power cut can bring back, by name. */
  unsyncedRemovals(): [string, SimInode][] {
    return [...this.durableEntries].filter(([name, inode]) => this.entries.get(name) !== inode);
  }

  /** An unsynced creation or removal may or may not have happened. */
  losePower(): void {
    const names = [...new Set([...this.entries.keys(), ...this.durableEntries.keys()])].sort();
    const left = new Map<string, SimInode>();
    for (const name of names) {
      const cached = this.entries.get(name);
      const durable = this.durableEntries.get(name);
      const kept = cached === durable || this.prng.chance(0.5) ? durable : cached;
      if (kept !== undefined) left.set(name, kept);
    }
    for (const inode of new Set(left.values())) inode.losePower(this.prng);
    this.entries = left;
    this.durableEntries = new Map(left);
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.entries = new Map();
    this.durableEntries = new Map();
  }
}
