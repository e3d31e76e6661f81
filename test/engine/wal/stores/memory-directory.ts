/** An in-memory `WalDirectory` that tracks what is synced. It can simulate failed calls, a full disk and a power cut. */

import type { WalDirectory, WalFile } from "../../../../src/io/storage/file/wal-directory.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { Random } from "../../../../src/lib/random.ts";

const PAGE_BYTES = 4096;

interface Inode {
  /** The contents of the page cache, which a process reads. */
  cached: Uint8Array;
  /** The contents on disk, which survive a power cut. */
  stored: Uint8Array;
  readonly dirtyPages: Set<number>;
}

export class MemoryDirectory implements WalDirectory {
  readonly path = "/memory/wal";
  readonly files = new Map<string, Inode>();
  isLocked = false;
  /** Maximum total size of the files. */
  capacityBytes = Number.POSITIVE_INFINITY;
  /** Called before each call takes effect; may throw or wait. */
  onSync: (name: string) => Promise<void> | void = () => {};
  onWrite: (name: string, position: number) => void = () => {};
  onRemove: (name: string) => Promise<void> | void = () => {};
  /** Every call that changed something, in order. */
  readonly changes: string[] = [];

  async lock(): Promise<void> {
    if (this.isLocked) throw new PicoError("locked", `${this.path} is locked`);
    this.isLocked = true;
  }

  async unlock(): Promise<void> {
    this.isLocked = false;
  }

  async list(): Promise<readonly string[]> {
    return [...this.files.keys()].sort();
  }

  async create(name: string, sizeBytes: number): Promise<WalFile> {
    if (this.files.has(name)) throw new PicoError("storage_failed", `${name} exists`);
    let usedBytes = 0;
    for (const { cached } of this.files.values()) usedBytes += cached.length;
    this.changes.push(`create ${name}`);
    const inode: Inode = { cached: new Uint8Array(0), stored: new Uint8Array(0), dirtyPages: new Set() };
    // On a full disk the empty file remains, as on a real file system.
    this.files.set(name, inode);
    if (usedBytes + sizeBytes > this.capacityBytes) throw new PicoError("storage_full", `no space for ${name}`);
    inode.cached = new Uint8Array(sizeBytes);
    inode.stored = new Uint8Array(sizeBytes);
    return this.#open(name, inode);
  }

  async open(name: string): Promise<WalFile> {
    const inode = this.files.get(name);
    if (inode === undefined) throw new PicoError("storage_failed", `${name} does not exist`);
    return this.#open(name, inode);
  }

  async truncate(name: string, sizeBytes: number): Promise<void> {
    const inode = this.files.get(name);
    if (inode === undefined) throw new PicoError("storage_failed", `${name} does not exist`);
    this.changes.push(`truncate ${name}`);
    inode.cached = inode.cached.slice(0, sizeBytes);
    inode.stored = inode.stored.slice(0, sizeBytes);
  }

  async remove(name: string): Promise<void> {
    await this.onRemove(name);
    this.changes.push(`remove ${name}`);
    this.files.delete(name);
  }

  async sync(): Promise<void> {
    // A removal is durable at once here. The simulator's disk has those that are not.
  }

  #open(name: string, inode: Inode): WalFile {
    return {
      name,
      sizeBytes: inode.cached.length,
      write: (parts, position) => {
        this.onWrite(name, position);
        this.changes.push(`write ${name}`);
        let at = position;
        for (const part of parts) {
          if (at + part.length > inode.cached.length) throw new Error("write beyond the end");
          inode.cached.set(part, at);
          at += part.length;
        }
        for (let page = Math.floor(position / PAGE_BYTES); page * PAGE_BYTES < at; page++) inode.dirtyPages.add(page);
      },
      sync: async () => {
        const pages = [...inode.dirtyPages];
        try {
          await this.onSync(name);
          for (const page of pages) storePage(inode, page);
        } finally {
          // As on Linux, a failed sync also marks the pages clean, so no later sync stores them.
          for (const page of pages) inode.dirtyPages.delete(page);
        }
      },
      read: async (position, length) => inode.cached.slice(position, position + length),
      close: async () => {},
    };
  }

  /** Simulates a process crash: its writes remain, synced or not. */
  kill(): void {
    this.isLocked = false;
    this.onSync = () => {};
    this.onWrite = () => {};
    this.onRemove = () => {};
  }

  /** Simulates a power cut: each unsynced page is stored, torn or lost at random. */
  powerCut(random: Random): void {
    this.kill();
    for (const inode of this.files.values()) {
      for (const page of inode.dirtyPages) {
        const roll = random.fraction();
        if (roll < 0.4) storePage(inode, page);
        else if (roll < 0.6) storePage(inode, page, 512 * Math.floor(random.fraction() * 8));
      }
      inode.dirtyPages.clear();
      inode.cached = inode.stored.slice();
    }
  }

  /** Returns a hash of each file's cached contents. */
  snapshot(): Record<string, string> {
    return Object.fromEntries([...this.files].map(([name, { cached }]) => [name, Bun.hash(cached).toString()]));
  }
}

function storePage(inode: Inode, page: number, bytes = PAGE_BYTES): void {
  const start = page * PAGE_BYTES;
  inode.stored.set(inode.cached.subarray(start, start + bytes), start);
}
