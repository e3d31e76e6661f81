/** Finds the local disks among a node's backends. */
import { dirname } from "node:path";
import type { Disk } from "../../io/disk/disk.ts";
import { DiskSpace } from "../../io/disk/disk-space.ts";
import { type DiskDirectory, findDisks } from "../../io/disk/fs-disk.ts";
import { systemClock } from "../../lib/clock.ts";
import { systemRandom } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Settings } from "../config/settings.ts";
import { defaultFilesRoot } from "./file-store.ts";

/** Only reads. Throws `storage_failed`. */
export function disksOf(settings: Settings): Promise<Disk[]> {
  const { wal, storage, metadata, files = defaultFilesRoot(settings) } = settings;
  // The WAL comes first, so that the reserve is in a directory that no other node shares.
  const directories: DiskDirectory[] = [];
  if (wal.kind === "local") directories.push({ content: "wal", path: wal.directory });
  if (storage.kind === "file") directories.push({ content: "objects", path: storage.directory });
  if (metadata.kind === "sqlite-file") directories.push({ content: "metadata", path: dirname(metadata.path) });
  if (files.kind === "file") directories.push({ content: "files", path: files.directory });
  return findDisks(directories, settings.dataDirectory, systemRandom);
}

/** Creates nothing. On a nearly full disk it releases the reserve, because even a lock needs a free block. */
export async function openDiskSpace(settings: Settings, log: Logger): Promise<DiskSpace> {
  const disks = await disksOf(settings);
  const space = new DiskSpace({ disks, clock: systemClock, log });
  await space.refresh();
  return space;
}
