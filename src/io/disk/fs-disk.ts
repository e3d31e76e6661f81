/** Disks on `node:fs`. */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Random } from "../../lib/random.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { PRIVATE_MODES } from "../file-modes.ts";
import { isPathMissing, withFileErrors } from "../storage/file/errors.ts";
import type { Disk, DiskContent, DiskUsage } from "./disk.ts";

/** Neither an object's key nor a WAL file can start with `~`. */
export const RESERVE_FILE_NAME = "~reserve";
const FILL_BYTES = MIB;
/** The most that one call for random bytes returns. */
const RANDOM_BYTES_MAX = 64 * KIB;

export interface DiskDirectory {
  readonly content: DiskContent;
  /** Absolute. It need not exist yet. */
  readonly path: string;
}

/**
 * Groups the directories by file system, and creates nothing. A disk's path is its first directory, or `dataDirectory` if that is the
 * parent and on the same disk. Throws `storage_failed`.
 */
export async function findDisks(directories: readonly DiskDirectory[], dataDirectory: string, random: Random): Promise<Disk[]> {
  const disks = new Map<number, FsDisk>();
  for (const { content, path } of directories) {
    const device = await deviceOf(path);
    const isInDataDirectory = dirname(path) === dataDirectory && (await deviceOf(dataDirectory)) === device;
    const disk = disks.get(device) ?? new FsDisk(isInDataDirectory ? dataDirectory : path, random);
    disk.contents.add(content);
    disks.set(device, disk);
  }
  return [...disks.values()];
}

class FsDisk implements Disk {
  readonly contents = new Set<DiskContent>();
  readonly #reservePath: string;

  constructor(
    readonly path: string,
    private readonly random: Random,
  ) {
    this.#reservePath = join(path, RESERVE_FILE_NAME);
  }

  measure(): Promise<DiskUsage | null> {
    return withFileErrors("measure", this.path, async () => {
      const { blocks, bavail, bsize } = await onNearestExisting(this.path, (path) => fs.statfs(path));
      if (blocks <= 0) return null;
      return { totalBytes: blocks * bsize, freeBytes: bavail * bsize, reserveBytes: await this.#reserveBytes() };
    });
  }

  resizeReserve(sizeBytes: number): Promise<void> {
    return withFileErrors("resize", this.#reservePath, async () => {
      const handle = await fs.open(this.#reservePath, fs.constants.O_RDWR | fs.constants.O_CREAT, PRIVATE_MODES.file);
      try {
        let { size } = await handle.stat();
        if (size > sizeBytes) await handle.truncate(sizeBytes);
        while (size < sizeBytes) {
          const { bytesWritten } = await handle.write(this.#noise(), 0, Math.min(FILL_BYTES, sizeBytes - size), size);
          if (bytesWritten === 0) throw new Error(`write made no progress at byte ${size} of ${sizeBytes}`);
          size += bytesWritten;
        }
        // A journaling file system reuses freed blocks only after a commit.
        await handle.sync();
      } finally {
        await handle.close();
      }
    });
  }

  /** Zeros would take no space on a file system that compresses. */
  #noise(): Uint8Array {
    const bytes = new Uint8Array(FILL_BYTES);
    for (let at = 0; at < bytes.length; at += RANDOM_BYTES_MAX) bytes.set(this.random.bytes(RANDOM_BYTES_MAX), at);
    return bytes;
  }

  async #reserveBytes(): Promise<number> {
    try {
      return (await fs.stat(this.#reservePath)).size;
    } catch (error) {
      if (isPathMissing(error)) return 0;
      throw error;
    }
  }
}

function deviceOf(path: string): Promise<number> {
  return withFileErrors("open", path, async () => (await onNearestExisting(path, (existing) => fs.stat(existing))).dev);
}

/** A directory that cannot be reached is reported by the store that opens it, with the right advice. */
async function onNearestExisting<Result>(path: string, call: (path: string) => Promise<Result>): Promise<Result> {
  try {
    return await call(path);
  } catch (error) {
    if (dirname(path) === path) throw error;
    return onNearestExisting(dirname(path), call);
  }
}
