/** Finds out that a running node's files have been moved, deleted or replaced, so that it stops acknowledging into them. */
import { resolveLinks } from "../../io/storage/file/path-info.ts";
import { PathWatch } from "../../io/storage/file/path-watch.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";

const CHECK_INTERVAL_MS = 1000;

export interface MovedFiles {
  readonly error: PicoError;
  /** The database and the objects are still there, so the node can save the records of its WAL from memory. */
  readonly canUpload: boolean;
}

export class LocalFiles {
  /** The open files of a local WAL. */
  readonly wal: PathWatch = new PathWatch();
  /** The SQLite database and the directory of objects. */
  readonly stores: PathWatch = new PathWatch();

  /** Call once SQLite has opened the database. Its latest changes are in the second file. */
  async addDatabase(path: string): Promise<void> {
    await this.stores.addOpenFile(path);
    // SQLite puts it beside the database itself, also if the path is a symbolic link.
    await this.stores.addOpenFile(`${await resolveLinks(path)}-wal`);
  }

  /** Resolves with null once `stopping` aborts. */
  async whenMoved(clock: Clock, stopping: AbortSignal): Promise<MovedFiles | null> {
    for (;;) {
      await sleep(clock, CHECK_INTERVAL_MS, stopping, "poll");
      // The WAL comes first, so that a directory that is being deleted is not taken for the loss of only the WAL.
      const wal = await this.wal.findChanged();
      const stores = await this.stores.findChanged();
      if (stopping.aborted) return null;
      if (stores[0] !== undefined) return { error: movedStoreError(stores[0]), canUpload: false };
      if (wal[0] !== undefined) return { error: movedWalError(wal[0]), canUpload: true };
    }
  }

  async close(): Promise<void> {
    await this.wal.close();
    await this.stores.close();
  }
}

/** It has the exit code of an invalid setting, after which systemd does not restart the node. A restart would create an empty cluster. */
function movedStoreError(path: string): PicoError {
  const risk = "a copy that was made meanwhile, as by mv to another disk, may lack the latest records";
  const remedy = "Start the node on its files' new location, and stop it before moving them";
  return new PicoError("settings", `${describeChange(path)}; ${risk}. ${remedy}`, { path });
}

function movedWalError(path: string): PicoError {
  return new PicoError("durability", `${describeChange(path)}; start the node again, and leave its WAL alone while it runs`, { path });
}

function describeChange(path: string): string {
  return `${path} was moved, deleted or replaced while the node was using it`;
}
