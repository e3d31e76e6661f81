/** An open file of one process. Writes go to the page cache immediately, and `sync` makes them durable. */

import type { WalFile } from "../../../src/io/storage/file/wal-directory.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";
import type { DiskFaultProfile } from "./disk-fault-profile.ts";
import { never } from "./service-link.ts";
import type { SimDisk, SimInode } from "./sim-disk.ts";

/** The dependencies that a file gets from its directory. */
export interface SimFileDeps {
  readonly world: World;
  readonly process: SimProcess;
  readonly disk: SimDisk;
  readonly faults: () => DiskFaultProfile;
  readonly call: <T>(what: string, operate: () => T) => Promise<T>;
}

export class SimFile implements WalFile {
  #isClosed = false;
  /** Set after a failed sync. The file's contents are then unknown, so any further write is a bug in the caller. */
  #isPoisoned = false;

  constructor(
    readonly name: string,
    private readonly inode: SimInode,
    private readonly deps: SimFileDeps,
  ) {}

  get sizeBytes(): number {
    return this.inode.cached.length;
  }

  write(parts: readonly Uint8Array[], position: number): void {
    const { world, process, disk } = this.deps;
    if (process.isDead) return;
    const bytes = concatBytes(parts);
    world.check(!this.#isClosed, () => `${process.name} wrote to ${this.name}, which it has closed`);
    world.check(!this.#isPoisoned, () => `${process.name} wrote to ${this.name} after a failed sync of it`);
    world.check(position >= 0 && position + bytes.length <= this.sizeBytes, () => `${process.name} wrote beyond the end of ${this.name}`);
    // The kernel may write pages back at any time.
    if (disk.prng.chance(0.05)) for (const page of this.inode.dirtyPages) if (disk.prng.chance(0.5)) this.inode.storePage(page);

    const label = `${process.name} disk write ${this.name}`;
    world.trace.count("call disk");
    if (world.breakpoints.pass(process, label, "request")) {
      world.trace.count("fault disk torn write");
      this.inode.write(bytes.subarray(0, disk.prng.below(bytes.length + 1)), position);
      return;
    }
    if (disk.prng.chance(this.deps.faults().writeFailChance)) {
      world.trace.count("fault disk write failed");
      this.inode.write(bytes.subarray(0, disk.prng.below(bytes.length + 1)), position);
      throw new PicoError("storage_failed", `${this.name}: write failed`);
    }
    this.inode.write(bytes, position);
    world.breakpoints.pass(process, label, "effect");
  }

  sync(): Promise<void> {
    const { process, world, disk, call, faults } = this.deps;
    if (process.isDead) return never();
    const pages = [...this.inode.dirtyPages];
    const fails = disk.prng.chance(faults().syncFailChance);
    return call(`sync ${this.name}`, () => {
      for (const page of pages) this.inode.dirtyPages.delete(page);
      if (!fails) {
        // Pages that were rewritten since the call are stored with their current contents.
        for (const page of pages) this.inode.storePage(page);
        return;
      }
      world.trace.count("fault disk sync failed");
      this.#isPoisoned = true;
      this.inode.failPages(pages, disk.prng);
      throw new PicoError("storage_failed", `${this.name}: sync failed`);
    });
  }

  read(position: number, length: number): Promise<Uint8Array> {
    return this.deps.call(`read ${this.name}`, () => this.inode.cached.slice(position, Math.max(position, position + length)));
  }

  close(): Promise<void> {
    return this.deps.call(`close ${this.name}`, () => {
      this.#isClosed = true;
    });
  }
}
