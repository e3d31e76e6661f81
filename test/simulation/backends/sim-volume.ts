/** A file system of limited size that holds a lone node's WAL and its objects. The database is elsewhere. */
import type { Disk } from "../../../src/io/disk/disk.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { SimBucket } from "./sim-bucket.ts";
import type { SimDisk } from "./sim-disk.ts";
import type { SimLocalDirectory } from "./sim-local-directory.ts";

export class SimVolume {
  reserveBytes = 0;
  /** What another program has taken. */
  takenBytes = 0;

  constructor(
    public sizeBytes: number,
    private readonly walDisk: SimDisk,
    private readonly bucket: SimBucket,
  ) {
    walDisk.freeBytes = () => this.freeBytes;
    bucket.freeBytes = () => this.freeBytes;
  }

  get freeBytes(): number {
    let usedBytes = this.reserveBytes + this.takenBytes;
    for (const { cached } of this.walDisk.entries.values()) usedBytes += cached.length;
    for (const key of this.bucket.keys()) usedBytes += this.bucket.peek(key)?.length ?? 0;
    return Math.max(0, this.sizeBytes - usedBytes);
  }

  takeAllBut(leftBytes: number): void {
    this.takenBytes += Math.max(0, this.freeBytes - leftBytes);
  }

  /** The volume as the process of `directory` sees it. */
  diskOf(directory: SimLocalDirectory): Disk {
    return {
      path: directory.path,
      contents: new Set(["wal", "objects"]),
      measure: () =>
        directory.call("measure", () => ({ totalBytes: this.sizeBytes, freeBytes: this.freeBytes, reserveBytes: this.reserveBytes })),
      resizeReserve: (sizeBytes) =>
        directory.call("resize the reserve", () => {
          this.reserveBytes = Math.min(sizeBytes, this.reserveBytes + this.freeBytes);
          if (this.reserveBytes < sizeBytes) throw new PicoError("storage_full", `${directory.path}: no space for the reserve`);
        }),
    };
  }
}
