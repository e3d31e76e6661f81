/**
 * The object store in a directory: a key is a path below it. Objects are written to a temporary name,
 * synced, and linked into place, so that a key names a whole object or none, and link(2) decides between
 * two who create the same key, also when they are different processes.
 *
 * ```
 * <root>/<cluster>/data/5f/…   objects, one file each
 * <root>/~temporary/<random>   being written; `~` cannot occur in a key
 * ```
 *
 * Invariants:
 * - Nothing is answered before it is durable: not `created`, not `exists`, not `deleted`.
 * - A failed sync of a folder is `durability` for every create to come, until another process reads what the disk
 *   holds (FAULTS W2). What was changed without a sync behind it is neither confirmed nor denied.
 * - A folder that a delete leaves empty goes, for there is one an object; so do those that a list finds empty. Only what holds
 *   nothing can go: whoever creates makes the folder again until the link holds it, and syncs it then.
 * - A create that has no answer in time cannot be stopped, and holds its bytes. Until all such have settled others are refused
 *   at once: who tries again and again at a file system that hangs fills no memory.
 *
 * Where the file system has no hard links every create is refused. An object cannot have the key of a
 * folder (`a` beside `a/b`): that create is refused too.
 */
import fs from "node:fs/promises";
import { join, resolve } from "node:path";
import { withDeadline } from "../../lib/async/with-timeout.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import { checkDeleteKeys, checkListArguments, checkObjectKey, clipRange } from "../object-key.ts";
import type { DeleteOutcome, ListPage, ObjectStore } from "../object-store.ts";
import { DurableFolders, folderOf, makeFolder, removeIfEmpty } from "./durable-mkdir.ts";
import { errnoOf, fileError, isAbsence, unknownFileOutcome } from "./errors.ts";
import { FILE_CALL_TIMEOUT_MS, TEMPORARY_FILE_KEEP_MS } from "./limits.ts";
import { listFiles } from "./list.ts";

const TEMPORARY_FOLDER = "~temporary";

/** Empty folders that are remembered until they are removed; a later list comes by the others. */
const EMPTY_FOLDERS_MAX = 100_000;

/** Others would have to remove an object's folder so many times in a row, each time just before the link. */
const LINK_ATTEMPTS_MAX = 10;

export interface FileObjectStoreOptions {
  /** The root directory; made if missing. */
  readonly path: string;
  readonly clock: Clock;
  readonly random: Random;
  /** @default FILE_CALL_TIMEOUT_MS */
  readonly timeoutMs?: number;
}

/** How far a create came, so that a deadline can tell what it interrupts. */
interface CreateProgress {
  /** The deadline passed: the object must not be linked any more. */
  isGivenUp: boolean;
  /** The link was asked for: the object may exist. */
  isLinking: boolean;
}

export class FileObjectStore implements ObjectStore {
  readonly description: string;
  readonly #root: string;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #timeoutMs: number;
  readonly #folders: DurableFolders;
  /** Empty folders that lists came by. */
  readonly #emptyFolders = new Set<string>();
  /** Creates whose deadline has passed, and that have not settled. */
  #overdueCreates = 0;
  #isSweeping = false;
  #isClosed = false;

  private constructor(options: FileObjectStoreOptions) {
    this.#root = resolve(options.path);
    this.#clock = options.clock;
    this.#random = options.random;
    this.#timeoutMs = options.timeoutMs ?? FILE_CALL_TIMEOUT_MS;
    this.#folders = new DurableFolders(this.#root);
    this.description = `file://${this.#root}`;
  }

  /**
   * Makes the root if missing and removes temporary files that nobody writes any more.
   * Throws `storage_failed` or `storage_full`.
   */
  static async open(options: FileObjectStoreOptions): Promise<FileObjectStore> {
    const store = new FileObjectStore(options);
    await store.#bounded("open", null, store.#prepare());
    return store;
  }

  async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    this.#checkCall("create", key);
    const path = this.#pathOf(key);
    if (this.#overdueCreates > 0) {
      throw fileError("create", path, key, new Error("the file system still owes the answer to an earlier create"));
    }
    const progress: CreateProgress = { isGivenUp: false, isLinking: false };
    const work = this.#create(key, bytes, progress);
    return withDeadline(this.#clock, this.#timeoutMs, work, () => {
      progress.isGivenUp = true;
      this.#overdueCreates += 1;
      const onSettled = () => {
        this.#overdueCreates -= 1;
      };
      work.then(onSettled, onSettled);
      const error = this.#lateness("create");
      return progress.isLinking ? unknownFileOutcome("create", path, key, error) : fileError("create", path, key, error);
    });
  }

  async read(key: string, range?: { readonly start: number; readonly end: number }): Promise<Uint8Array | null> {
    this.#checkCall("read", key);
    return this.#bounded("read", key, this.#read(key, range));
  }

  async size(key: string): Promise<number | null> {
    this.#checkCall("size", key);
    return this.#bounded("size", key, this.#size(key));
  }

  async list(prefix: string, options: { readonly after: string | null; readonly limit: number }): Promise<ListPage> {
    this.#checkOpen("list");
    checkListArguments(prefix, options.limit);
    const onEmpty = (folder: string) => {
      if (this.#emptyFolders.size < EMPTY_FOLDERS_MAX) this.#emptyFolders.add(folder);
    };
    try {
      return await this.#bounded("list", prefix, listFiles(this.#root, prefix, options.after, options.limit, onEmpty));
    } finally {
      void this.#sweep();
    }
  }

  async delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    this.#checkOpen("delete");
    checkDeleteKeys(keys);
    return withDeadline(this.#clock, this.#timeoutMs, this.#delete(keys), () =>
      unknownFileOutcome("delete", this.#root, keys[0] ?? null, this.#lateness("delete")),
    );
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  async #prepare(): Promise<void> {
    await makeFolder(this.#root);
    await this.#folders.make(TEMPORARY_FOLDER);
    const folder = join(this.#root, TEMPORARY_FOLDER);
    for (const name of await fs.readdir(folder)) {
      const path = join(folder, name);
      const ageMs = await fs.stat(path).then(
        (stats) => this.#clock.nowMs() - stats.mtimeMs,
        () => 0, // its writer has just removed it
      );
      if (ageMs > TEMPORARY_FILE_KEEP_MS) await fs.rm(path, { force: true });
    }
  }

  async #create(key: string, bytes: Uint8Array, progress: CreateProgress): Promise<"created" | "exists"> {
    const temporary = join(this.#root, TEMPORARY_FOLDER, randomHex(this.#random, 16));
    try {
      const outcome = await this.#writeAndLink(temporary, bytes, key, progress);
      // At once: from here on the key says nothing before its folder is synced.
      await this.#folders.sync([folderOf(key)]).catch((error) => {
        throw unknownFileOutcome("create", this.#pathOf(key), key, error);
      });
      return outcome;
    } finally {
      // What cannot be removed now is removed when a store is opened here an hour later.
      await fs.rm(temporary, { force: true }).catch(() => undefined);
    }
  }

  async #writeAndLink(temporary: string, bytes: Uint8Array, key: string, progress: CreateProgress): Promise<"created" | "exists"> {
    try {
      this.#folders.assertSound();
      await writeSynced(temporary, bytes);
      return await this.#link(temporary, key, progress);
    } catch (error) {
      throw fileError("create", this.#pathOf(key), key, error);
    }
  }

  async #link(temporary: string, key: string, progress: CreateProgress): Promise<"created" | "exists"> {
    const path = this.#pathOf(key);
    for (let attempt = 1; ; attempt++) {
      if (progress.isGivenUp) throw this.#lateness("create");
      progress.isLinking = true;
      try {
        await fs.link(temporary, path);
        return "created";
      } catch (error) {
        progress.isLinking = false;
        if (errnoOf(error) === "EEXIST") {
          if ((await fs.stat(path)).isFile()) return "exists";
          throw new Error("a folder has this name");
        }
        // No folder yet, or somebody has just removed it, empty.
        if (errnoOf(error) !== "ENOENT" || attempt === LINK_ATTEMPTS_MAX) throw error;
        await this.#folders.make(folderOf(key));
      }
    }
  }

  async #read(key: string, range: { readonly start: number; readonly end: number } | undefined): Promise<Uint8Array | null> {
    await this.#folders.settle(folderOf(key));
    const handle = await fs.open(this.#pathOf(key), "r").catch(nullIfAbsent);
    if (handle === null) return null;
    try {
      const stats = await handle.stat();
      if (!stats.isFile()) return null;
      const { start, end } = clipRange(range, stats.size);
      const bytes = new Uint8Array(end - start);
      let filled = 0;
      while (filled < bytes.length) {
        const { bytesRead } = await handle.read(bytes, filled, bytes.length - filled, start + filled);
        if (bytesRead === 0) throw new Error(`the file ends at byte ${start + filled}, its size says ${stats.size}`);
        filled += bytesRead;
      }
      return bytes;
    } finally {
      await handle.close();
    }
  }

  async #size(key: string): Promise<number | null> {
    await this.#folders.settle(folderOf(key));
    const stats = await fs.stat(this.#pathOf(key)).catch(nullIfAbsent);
    return stats?.isFile() ? stats.size : null;
  }

  async #delete(keys: readonly string[]): Promise<readonly DeleteOutcome[]> {
    const refusals = new Map<string, DeleteOutcome>();
    for (const key of keys) {
      try {
        await this.#unlink(key);
      } catch (error) {
        refusals.set(key, refusal(key, error));
      }
    }
    // A folder that refuses its own file must not refuse those of others.
    const folders = [...new Set(keys.filter((key) => !refusals.has(key)).map(folderOf))];
    try {
      await this.#folders.sync(folders);
    } catch (error) {
      return keys.map((key) => refusals.get(key) ?? refusal(key, error));
    }
    for (const folder of folders) await removeIfEmpty(this.#root, folder);
    return keys.map((key) => refusals.get(key) ?? { key, deleted: true });
  }

  /** Removes the empty folders behind a list, which they would hold up: there may be a great many, at milliseconds each. */
  async #sweep(): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    // Those that another list finds meanwhile are gone through as well.
    for (const folder of this.#emptyFolders) {
      if (this.#isClosed) return;
      await removeIfEmpty(this.#root, folder);
      this.#emptyFolders.delete(folder);
    }
    this.#isSweeping = false;
  }

  async #unlink(key: string): Promise<void> {
    const path = this.#pathOf(key);
    try {
      await fs.unlink(path);
    } catch (error) {
      if (isAbsence(error)) return;
      // Where a folder has the name, there is no object of that key.
      if ((await fs.stat(path)).isFile()) throw error;
    }
  }

  #checkOpen(operation: string): void {
    if (this.#isClosed) throw new PicoError("storage_failed", `${operation} refused: the store is closed`, { operation });
  }

  #checkCall(operation: string, key: string): void {
    this.#checkOpen(operation);
    checkObjectKey(operation, key);
  }

  /** Maps errors and the deadline of a call that changes nothing. */
  #bounded<T>(operation: string, key: string | null, work: Promise<T>): Promise<T> {
    const path = key === null ? this.#root : this.#pathOf(key);
    const mapped = work.catch((error: unknown) => {
      throw fileError(operation, path, key, error);
    });
    return withDeadline(this.#clock, this.#timeoutMs, mapped, () => fileError(operation, path, key, this.#lateness(operation)));
  }

  #lateness(operation: string): Error {
    return new Error(`${operation} had no answer within ${this.#timeoutMs} ms`);
  }

  #pathOf(key: string): string {
    return `${this.#root}/${key}`;
  }
}

function nullIfAbsent(error: unknown): null {
  if (isAbsence(error)) return null;
  throw error;
}

function refusal(key: string, error: unknown): DeleteOutcome {
  return { key, deleted: false, code: errnoOf(error) ?? "in_doubt", message: messageOf(error) };
}

/** Writes a new file and syncs its contents; its directory entry is not synced. */
async function writeSynced(path: string, bytes: Uint8Array): Promise<void> {
  const handle = await fs.open(path, "wx");
  try {
    let written = 0;
    while (written < bytes.length) {
      const { bytesWritten } = await handle.write(bytes, written, bytes.length - written);
      if (bytesWritten === 0) throw new Error(`no byte was taken at ${written} of ${bytes.length}`);
      written += bytesWritten;
    }
    await handle.datasync();
  } finally {
    await handle.close();
  }
}
