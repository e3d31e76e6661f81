/** The `WalDirectory` of one process, on its host's simulated disk. */

import type { WalDirectory, WalFile } from "../../../src/io/storage/file/wal-directory.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";
import { type DiskFaultProfile, NO_DISK_FAULTS } from "./disk-fault-profile.ts";
import { never } from "./service-link.ts";
import { type SimDisk, SimInode } from "./sim-disk.ts";
import { SimFile, type SimFileDeps } from "./sim-file.ts";

export class SimLocalDirectory implements WalDirectory {
  readonly path: string;

  constructor(
    private readonly world: World,
    private readonly process: SimProcess,
    private readonly disk: SimDisk,
    private readonly profile: DiskFaultProfile,
  ) {
    this.path = `/sim/${disk.name}`;
  }

  get #faults(): DiskFaultProfile {
    return this.world.faultsOn ? this.profile : NO_DISK_FAULTS;
  }

  lock(): Promise<void> {
    return this.call("lock", () => {
      const holder = this.disk.lockHolder;
      if (holder !== null && holder !== this.process && !holder.isDead) {
        throw new PicoError("locked", `${this.path} is locked by ${holder.name}`);
      }
      this.disk.lockHolder = this.process;
    });
  }

  unlock(): Promise<void> {
    return this.call("unlock", () => {
      if (this.disk.lockHolder === this.process) this.disk.lockHolder = null;
    });
  }

  list(): Promise<readonly string[]> {
    return this.call("list", () => [...this.disk.entries.keys()].sort());
  }

  async create(name: string, sizeBytes: number): Promise<WalFile> {
    const inode = await this.call(`create ${name}`, () => {
      if (this.disk.entries.has(name)) throw new PicoError("storage_failed", `${this.path}/${name} exists`);
      if (this.disk.isFull || sizeBytes > this.disk.freeBytes()) {
        this.world.trace.count("fault disk full");
        throw new PicoError("storage_full", `${this.path}: no space for ${name}`);
      }
      // A crash from here on may leave a file that is too short.
      const made = new SimInode(this.disk.prng.below(sizeBytes + 1));
      this.disk.entries.set(name, made);
      return made;
    });
    await this.call(`fill ${name}`, () => {
      inode.cached = new Uint8Array(sizeBytes);
    });
    await this.call(`sync ${name}`, () => {
      inode.storeAll();
      this.disk.syncDirectory();
    });
    return new SimFile(name, inode, this.#fileDeps());
  }

  open(name: string): Promise<WalFile> {
    return this.call(`open ${name}`, () => {
      const inode = this.disk.entries.get(name);
      if (inode === undefined) throw new PicoError("storage_failed", `${this.path}/${name} does not exist`);
      return new SimFile(name, inode, this.#fileDeps());
    });
  }

  truncate(name: string, sizeBytes: number): Promise<void> {
    return this.call(`truncate ${name}`, () => {
      const inode = this.disk.entries.get(name);
      if (inode === undefined) throw new PicoError("storage_failed", `${this.path}/${name} does not exist`);
      this.world.trace.count("WAL file truncated");
      inode.truncate(sizeBytes);
    });
  }

  async remove(name: string): Promise<void> {
    await this.call(`remove ${name}`, () => {
      this.disk.entries.delete(name);
    });
    await this.sync();
  }

  sync(): Promise<void> {
    return this.call("sync directory", () => this.disk.syncDirectory());
  }

  #fileDeps(): SimFileDeps {
    return {
      world: this.world,
      process: this.process,
      disk: this.disk,
      faults: () => this.#faults,
      call: (what, operate) => this.call(what, operate),
    };
  }

  /** Local calls are never lost. They run after a delay, unless the process dies first. */
  call<T>(what: string, operate: () => T): Promise<T> {
    const { world, process, disk } = this;
    const label = `${process.name} disk ${what}`;
    if (process.isDead) return never();
    world.trace.count("call disk");
    if (world.breakpoints.pass(process, label, "request")) return never();
    return new Promise<T>((resolve, reject) => {
      world.scheduler.schedule(disk.prng.around(this.#faults.delayMs), label, () => {
        process.deliver(() => {
          let respond: () => void;
          try {
            const value = operate();
            respond = () => resolve(value);
          } catch (error) {
            if (!(error instanceof PicoError)) world.record(error);
            respond = () => reject(error);
          }
          if (!world.breakpoints.pass(process, label, "effect")) process.deliver(respond);
        });
      });
    });
  }
}
