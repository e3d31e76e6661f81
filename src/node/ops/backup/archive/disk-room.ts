/** Keeps a backup from filling a file system that its node uses. The node would reject appends long before the backup fails. */
import type { Disk } from "../../../../io/disk/disk.ts";
import { findDisks } from "../../../../io/disk/fs-disk.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { formatBytes } from "../../../../lib/format-count.ts";
import type { Random } from "../../../../lib/random.ts";
import { MIB } from "../../../../lib/units.ts";
import type { StorageSettings } from "../../../config/settings.ts";
import { directoriesOf, type Setup } from "../core/setup.ts";

/** Several times what a node holds back for itself, so that appends go on. A small disk is left a share of its size instead. */
const ROOM_BYTES = 512 * MIB;
const ROOM_SHARE_MAX = 1 / 4;

export class DiskRoom {
  #bytesInFlight = 0;

  private constructor(private readonly disk: Disk) {}

  /** Returns null unless the place is on a file system that has a part of the setup. */
  static async find(random: Random, setup: Setup, place: StorageSettings): Promise<DiskRoom | null> {
    if (place.kind !== "file") return null;
    const ofNode = directoriesOf(setup).map((path) => ({ content: "objects" as const, path }));
    const [disk] = await findDisks([{ content: "files", path: place.directory }, ...ofNode], "", random);
    return disk?.contents.has("objects") === true ? new DiskRoom(disk) : null;
  }

  /** Runs a write of this size. Throws `storage_full` instead if that would leave the node too little. */
  async take<Result>(bytes: number, write: () => Promise<Result>): Promise<Result> {
    this.#bytesInFlight += bytes;
    try {
      // Taken first, because a write that ends during the measurement may be missing from it.
      const neededBytes = this.#bytesInFlight;
      const usage = await this.disk.measure();
      const roomBytes = roomBytesOf(usage?.totalBytes ?? 0);
      if (usage === null || usage.freeBytes - neededBytes >= roomBytes) return await write();
      const problem = `the backup does not fit: ${this.disk.path} is on a disk of the node, which must keep ${formatBytes(Math.floor(roomBytes))} free`;
      throw new PicoError("storage_full", problem, { path: this.disk.path });
    } finally {
      this.#bytesInFlight -= bytes;
    }
  }
}

function roomBytesOf(totalBytes: number): number {
  return Math.min(ROOM_BYTES, totalBytes * ROOM_SHARE_MAX);
}

/** Returns how much a backup may still write to the place, or null if that is unknown. It is negative if the node has too little already. */
export async function measureSpareBytes(random: Random, place: StorageSettings, room: DiskRoom | null): Promise<number | null> {
  if (place.kind !== "file") return null;
  const [disk] = await findDisks([{ content: "files", path: place.directory }], "", random);
  const usage = (await disk?.measure()) ?? null;
  if (usage === null) return null;
  return usage.freeBytes - (room === null ? 0 : roomBytesOf(usage.totalBytes));
}

/** Without a `room`, it runs the write without checking the disk. */
export function takeRoom<Result>(room: DiskRoom | null | undefined, bytes: number, write: () => Promise<Result>): Promise<Result> {
  return room ? room.take(bytes, write) : write();
}
