/**
 * Folders that survive a power cut. A new directory entry is durable only when the directory that holds
 * it is synced, so making a folder means syncing its parent, and adding a file means syncing its folder.
 */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { canSyncDirectories } from "../../lib/directory-sync.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { errnoOf, isAbsence } from "./errors.ts";

/**
 * Resolves when every entry that the folder has now is on the disk. `onFailure` is told where the sync itself failed,
 * and not where the folder could not be opened for it.
 */
export async function syncFolder(path: string, onFailure?: (error: unknown) => void): Promise<void> {
  // Callers also rely on the error for a missing directory.
  if (!canSyncDirectories(process.platform)) return fs.access(path);
  const handle = await fs.open(path, "r");
  try {
    await handle.sync();
  } catch (error) {
    onFailure?.(error);
    throw error;
  } finally {
    await handle.close();
  }
}

/**
 * Makes the folder and the missing ones above it, durably. The entry of an existing folder is synced too:
 * an earlier process may have died between making it and syncing it. A parent that we may not read is
 * left alone, which happens only where somebody else made the folder.
 */
export async function makeFolder(path: string): Promise<void> {
  const firstMade = await fs.mkdir(path, { recursive: true });
  const parent = dirname(path);
  try {
    await syncFolder(parent);
  } catch (error) {
    const isForeign = firstMade === undefined && (errnoOf(error) === "EACCES" || errnoOf(error) === "EPERM");
    if (!isForeign) throw error;
  }
  if (firstMade === undefined) return;
  let made = parent;
  while (made.length >= firstMade.length) {
    made = dirname(made);
    await syncFolder(made);
  }
}

/**
 * Folders below a root that exists, by their paths relative to it (`""` for itself), of which other processes may
 * make and remove some at any time. So the way to an entry is synced behind the entry: what holds something stays.
 *
 * A failed sync is the last one: the kernel has told of the error, a second sync would succeed on nothing, and only
 * another process finds out what the disk holds (FAULTS W2). A folder that could not be opened was not synced at
 * all, which the next sync makes good.
 */
export class DurableFolders {
  readonly #root: string;
  /** Folders with changes that no sync has covered yet, each with the mark of the last sync that was asked for. */
  readonly #unsynced = new Map<string, symbol>();
  #failure: PicoError | null = null;

  constructor(root: string) {
    this.#root = root;
  }

  /** Makes the folder and the missing ones above it. Nobody vouches for them before `sync`. */
  async make(relative: string): Promise<void> {
    for (const folder of wayTo([relative]).reverse()) {
      try {
        if (folder !== "") await fs.mkdir(join(this.#root, folder));
      } catch (error) {
        // Missing is the one above: somebody has removed it since. The caller finds out.
        if (errnoOf(error) !== "EEXIST" && errnoOf(error) !== "ENOENT") throw error;
      }
    }
  }

  /** Resolves when all changes in these folders are durable. One that is gone is gone for good then. */
  async sync(changed: readonly string[]): Promise<void> {
    const mark = Symbol();
    for (const folder of changed) this.#unsynced.set(folder, mark);
    for (const folder of wayTo(changed)) await this.#syncOne(folder);
    // A later one covers this one's changes, and not the other way round.
    for (const folder of changed) if (this.#unsynced.get(folder) === mark) this.#unsynced.delete(folder);
  }

  /** To be called before it is told what the folder holds: resolves when that is durable as far as this process changed it. */
  async settle(relative: string): Promise<void> {
    if (this.#unsynced.has(relative)) await this.sync([relative]);
  }

  /** Throws `durability` once a sync has failed. */
  assertSound(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  async #syncOne(relative: string): Promise<void> {
    this.assertSound();
    const path = join(this.#root, relative);
    try {
      await syncFolder(path, (error) => {
        this.#failure ??= new PicoError(
          "durability",
          `the folder ${path} could not be synced: ${messageOf(error)}; check the disk, and restart to go on with what it holds`,
          { path },
          error,
        );
      });
    } catch (error) {
      if (relative === "" || !isAbsence(error)) throw error;
    }
  }
}

/** Removes a folder below `root` that holds nothing. Any other stays, and one that the system keeps does no harm. */
export async function removeIfEmpty(root: string, relative: string): Promise<void> {
  if (relative !== "") await fs.rmdir(join(root, relative)).catch(() => undefined);
}

/** The folders and all above them, each once and before those above it. */
function wayTo(folders: readonly string[]): string[] {
  const way = new Set<string>([""]);
  for (const folder of folders) for (let at = folder; !way.has(at); at = folderOf(at)) way.add(at);
  return [...way].sort((left, right) => right.length - left.length);
}

/** The folder of a path that is relative to the root: `""` for the root itself. */
export function folderOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash === -1 ? "" : path.slice(0, slash);
}
