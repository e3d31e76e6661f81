/**
 * Notices when a file or directory that this process has open is no longer at its path. Writes to a deleted file go on succeeding,
 * and so do their syncs, but nothing can read them once the process has ended. `mv` to another disk deletes the originals too.
 *
 * A path is compared by its device and inode. The file stays open meanwhile, so its inode cannot be given to another.
 */
import fs from "node:fs/promises";
import { isPathMissing, withFileErrors } from "./errors.ts";

export class PathWatch {
  readonly #identities = new Map<string, { readonly identity: string }>();
  readonly #directories: fs.FileHandle[] = [];

  /**
   * Watches a file that the caller keeps open. This opens nothing, because closing any descriptor of a file drops the locks that
   * SQLite holds on it. Throws `storage_failed`.
   */
  async addOpenFile(path: string): Promise<void> {
    this.#identities.set(path, { identity: await withFileErrors("open", path, () => identityOf(path)) });
  }

  /** Keeps the directory open until `close`. Throws `storage_failed`. */
  async addDirectory(path: string): Promise<void> {
    // On Windows, a directory with open files can be neither moved nor deleted.
    if (process.platform === "win32") return;
    this.#directories.push(await withFileErrors("open", path, () => fs.open(path, "r")));
    await this.addOpenFile(path);
  }

  /** Call before closing or deleting the file. */
  remove(path: string): void {
    this.#identities.delete(path);
  }

  /** Returns the paths that lead to nothing, or to another file. One that cannot be examined counts as unchanged. */
  async findChanged(): Promise<string[]> {
    const changed: string[] = [];
    for (const [path, watched] of [...this.#identities]) {
      const isChanged = await identityOf(path).then((identity) => identity !== watched.identity, isPathMissing);
      if (isChanged && this.#identities.get(path) === watched) changed.push(path);
    }
    return changed;
  }

  async close(): Promise<void> {
    this.#identities.clear();
    for (const directory of this.#directories.splice(0)) await directory.close();
  }
}

async function identityOf(path: string): Promise<string> {
  const { dev, ino } = await fs.stat(path, { bigint: true });
  return `${dev}:${ino}`;
}
