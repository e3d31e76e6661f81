/**
 * Detects that a file or directory that this process has open was moved or deleted. Writes to a deleted file still succeed,
 * and so do their syncs, but nothing can read them once the process has ended. `mv` to another disk deletes the originals too.
 *
 * A path is compared by its device and inode. The file stays open meanwhile, so its inode cannot be given to another.
 */
import fs from "node:fs/promises";
import { isPathMissing, withFileErrors } from "./errors.ts";

interface Watched {
  readonly identity: string;
  readonly sizeBytesMin: number;
}

export class PathWatch {
  readonly #watched = new Map<string, Watched>();
  readonly #directories: fs.FileHandle[] = [];

  /**
   * Watches a file that the caller keeps open. This opens nothing, because closing any descriptor of a file drops the locks that
   * SQLite holds on it. The file also counts as changed if it becomes shorter than `sizeBytesMin`. Throws `storage_failed`.
   */
  async addOpenFile(path: string, sizeBytesMin = 0): Promise<void> {
    const { identity } = await withFileErrors("open", path, () => examine(path));
    this.#watched.set(path, { identity, sizeBytesMin });
  }

  /** Keeps the directory open until `close`. Throws `storage_failed`. */
  async addDirectory(path: string): Promise<void> {
    // On Windows, a directory with open files can be neither moved nor deleted.
    if (process.platform === "win32") return;
    this.#directories.push(await withFileErrors("open", path, () => fs.open(path, "r")));
    await this.addOpenFile(path);
  }

  /** Call before closing, deleting or shortening the file. */
  remove(path: string): void {
    this.#watched.delete(path);
  }

  /** Returns the paths that lead to nothing, or to another file. One that cannot be examined counts as unchanged. */
  async findChanged(): Promise<string[]> {
    const changed: string[] = [];
    for (const [path, watched] of [...this.#watched]) {
      const isChanged = await examine(path).then(
        ({ identity, sizeBytes }) => identity !== watched.identity || sizeBytes < watched.sizeBytesMin,
        isPathMissing,
      );
      if (isChanged && this.#watched.get(path) === watched) changed.push(path);
    }
    return changed;
  }

  async close(): Promise<void> {
    this.#watched.clear();
    for (const directory of this.#directories.splice(0)) await directory.close();
  }
}

async function examine(path: string): Promise<{ readonly identity: string; readonly sizeBytes: number }> {
  const { dev, ino, size } = await fs.stat(path, { bigint: true });
  return { identity: `${dev}:${ino}`, sizeBytes: Number(size) };
}
