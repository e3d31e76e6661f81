/**
 * Directory operations that survive a power failure. A new entry is durable only once its directory is synced, so creating a
 * directory requires syncing its parent, and adding a file requires syncing its directory.
 */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { canSyncDirectories } from "../../directory-sync.ts";
import { PRIVATE_MODES, passable } from "../../file-modes.ts";
import { errnoOf, isPathMissing } from "./errors.ts";

/**
 * Resolves when all current entries of the directory are on disk. Calls `onFailure` if the sync itself fails, but not if the
 * directory cannot be opened.
 */
export async function syncDirectory(path: string, onFailure?: (error: unknown) => void): Promise<void> {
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
 * Durably creates the directory and any missing parents. The entry of an existing directory is synced too, because an earlier
 * process may have died between creating and syncing it. An unreadable parent is skipped, which happens only if another user
 * created the directory. An existing directory keeps its mode.
 */
export async function durableMkdir(path: string, mode = PRIVATE_MODES.directory): Promise<void> {
  const firstCreated = await makeWithParents(path, mode);
  const parent = dirname(path);
  try {
    await syncDirectory(parent);
  } catch (error) {
    const isOwnedByOtherUser = firstCreated === undefined && (errnoOf(error) === "EACCES" || errnoOf(error) === "EPERM");
    if (!isOwnedByOtherUser) throw error;
  }
  if (firstCreated === undefined) return;
  let created = parent;
  while (created.length >= firstCreated.length) {
    created = dirname(created);
    await syncDirectory(created);
  }
}

/** Returns the first directory that it created. New parents are passable, because exported files may be put next to `path`. */
async function makeWithParents(path: string, mode: number): Promise<string | undefined> {
  const parent = dirname(path);
  const isParentMissing = (await fs.access(parent).then(() => null, errnoOf)) === "ENOENT";
  const firstParent = isParentMissing ? await fs.mkdir(parent, { recursive: true, mode: passable(mode) }) : undefined;
  const created = await fs.mkdir(path, { recursive: true, mode });
  return firstParent ?? created;
}

/**
 * Tracks the durability of directories under an existing root. Paths are relative to the root, which is `""`. Other processes
 * may create and remove directories at any time, so the path to an entry is synced after the entry is created: a non-empty
 * directory cannot be removed.
 *
 * A failed sync is permanent. The kernel reports the error only once, so a second sync would succeed without writing anything,
 * and only a new process can find out what the disk holds. Failing to open a directory is not permanent, because no sync was
 * attempted.
 */
export class DurableDirectories {
  readonly #root: string;
  readonly #mode: number;
  /** Directories with unsynced changes, each mapped to the token of its most recently requested sync. */
  readonly #unsynced = new Map<string, symbol>();
  #failure: PicoError | null = null;

  constructor(root: string, mode = PRIVATE_MODES.directory) {
    this.#root = root;
    this.#mode = mode;
  }

  /** Creates the directory and any missing parents. They are not durable until `sync` completes. */
  async make(relative: string): Promise<void> {
    for (const directory of withAncestors([relative]).reverse()) {
      try {
        if (directory !== "") await fs.mkdir(join(this.#root, directory), this.#mode);
      } catch (error) {
        // ENOENT means that the parent was removed concurrently. The caller's next operation detects that.
        if (errnoOf(error) !== "EEXIST" && errnoOf(error) !== "ENOENT") throw error;
      }
    }
  }

  /** Resolves when all changes in these directories are durable. If a directory no longer exists, its removal is made durable. */
  async sync(changed: readonly string[]): Promise<void> {
    const token = Symbol();
    for (const directory of changed) this.#unsynced.set(directory, token);
    for (const directory of withAncestors(changed)) await this.#syncOne(directory);
    // Only the most recent sync clears the entry, because an earlier one may not cover later changes.
    for (const directory of changed) if (this.#unsynced.get(directory) === token) this.#unsynced.delete(directory);
  }

  /** Resolves when this process's changes to the directory are durable. Call it before reporting the directory's contents. */
  async settle(relative: string): Promise<void> {
    if (this.#unsynced.has(relative)) await this.sync([relative]);
  }

  /** Throws `durability` once a sync has failed. */
  checkNoSyncFailed(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  async #syncOne(relative: string): Promise<void> {
    this.checkNoSyncFailed();
    const path = join(this.#root, relative);
    try {
      await syncDirectory(path, (error) => {
        this.#failure ??= new PicoError(
          "durability",
          `failed to sync directory ${path}: ${messageOf(error)}; check the disk, then restart to recover from its contents`,
          { path },
          error,
        );
      });
    } catch (error) {
      if (relative === "" || !isPathMissing(error)) throw error;
    }
  }
}

/** Removes a directory under `root` if it is empty. Errors are ignored, because a leftover directory is harmless. */
export async function removeIfEmpty(root: string, relative: string): Promise<void> {
  if (relative !== "") await fs.rmdir(join(root, relative)).catch(() => undefined);
}

/** Returns the directories and all their ancestors without duplicates, children before parents. */
function withAncestors(directories: readonly string[]): string[] {
  const all = new Set<string>([""]);
  for (const directory of directories) for (let at = directory; !all.has(at); at = directoryOf(at)) all.add(at);
  return [...all].sort((left, right) => right.length - left.length);
}

/** Returns the directory of a path relative to the root, or `""` for the root itself. */
export function directoryOf(path: string): string {
  const slash = path.lastIndexOf("/");
  return slash === -1 ? "" : path.slice(0, slash);
}
