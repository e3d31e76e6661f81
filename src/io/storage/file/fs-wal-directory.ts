/**
 * The local-disk WAL directory on `node:fs`. Writes are synchronous and go to the page cache; the sync that makes them durable
 * runs off the event loop. Files are zero-filled on creation, so later writes never change the size and a sync does not wait
 * for the file system journal.
 *
 * Names that start with `~` are reserved for the lock and for incomplete files. A file gets its final name only after it is
 * zero-filled and synced, so a crash never leaves a file of the wrong size.
 */

import fs from "node:fs";
import fsPromises, { type FileHandle } from "node:fs/promises";
import { join, resolve } from "node:path";
import { assert } from "../../../lib/assert.ts";
import { PicoError } from "../../../lib/errors.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { PRIVATE_MODES } from "../../file-modes.ts";
import { isKeySegment } from "../object-key.ts";
import { durableMkdir, syncDirectory } from "./durable-mkdir.ts";
import { errnoOf, fileError, withFileErrors } from "./errors.ts";
import type { PathWatch } from "./path-watch.ts";
import { findLockHolder, type LockHolder, ProcessLock } from "./process-lock.ts";
import type { WalDirectory, WalFile } from "./wal-directory.ts";

const RESERVED_PREFIX = "~";
const LOCK_NAME = "~lock";
const INCOMPLETE_PREFIX = "~new-";

/** Size of the writes that zero-fill a new file. Linux caches a file in pieces as large as the writes, and visits a whole piece for each later write. */
const FILL_BYTES = 128 * KIB;
/** A new file is synced after this many bytes. One sync of all of it would keep the disk busy, and delay the WAL's syncs. */
const FILL_SYNC_BYTES = 2 * MIB;

export class FsWalDirectory implements WalDirectory {
  readonly path: string;
  #lock: ProcessLock | null = null;

  /** `watch` gets each file for as long as it is open. */
  constructor(
    path: string,
    private readonly watch?: PathWatch,
  ) {
    this.path = resolve(path);
  }

  async lock(): Promise<void> {
    assert(this.#lock === null, "the directory is not already locked by this instance");
    await withFileErrors("lock", this.path, async () => {
      await durableMkdir(this.path);
      this.#lock = ProcessLock.acquire(join(this.path, LOCK_NAME));
      try {
        await this.#removeIncomplete();
      } catch (error) {
        await this.unlock();
        throw error;
      }
    });
  }

  async unlock(): Promise<void> {
    this.#lock?.release();
    this.#lock = null;
  }

  async list(): Promise<readonly string[]> {
    const entries = await withFileErrors("list", this.path, () => fsPromises.readdir(this.path, { withFileTypes: true }));
    return entries
      .filter((entry) => entry.isFile() && !entry.name.startsWith(RESERVED_PREFIX))
      .map((entry) => entry.name)
      .sort();
  }

  async create(name: string, sizeBytes: number): Promise<WalFile> {
    assert(Number.isSafeInteger(sizeBytes) && sizeBytes >= 0, "the file size is a non-negative integer");
    const path = this.#pathOf("create", name);
    const incomplete = join(this.path, INCOMPLETE_PREFIX + name);
    return withFileErrors("create", path, async () => {
      await this.#checkFreeSpace(sizeBytes);
      const handle = await fsPromises.open(incomplete, "w+", PRIVATE_MODES.file);
      try {
        await fillWithZeros(handle, sizeBytes);
        await handle.sync();
        await fsPromises.link(incomplete, path);
        await fsPromises.unlink(incomplete);
        await syncDirectory(this.path);
        return await this.#watched(name, path, sizeBytes, handle);
      } catch (error) {
        await handle.close();
        // Free the space. If this fails, the next `lock` removes the file.
        await fsPromises.rm(incomplete, { force: true }).catch(() => undefined);
        throw error;
      }
    });
  }

  /** A file that is opened with "r" needs no permission to write, and must be neither written nor synced. */
  async open(name: string, mode: "r" | "r+" = "r+"): Promise<WalFile> {
    const path = this.#pathOf("open", name);
    return withFileErrors("open", path, async () => {
      const handle = await fsPromises.open(path, mode);
      try {
        return await this.#watched(name, path, (await handle.stat()).size, handle);
      } catch (error) {
        await handle.close();
        throw error;
      }
    });
  }

  async truncate(name: string, sizeBytes: number): Promise<void> {
    const path = this.#pathOf("truncate", name);
    this.watch?.remove(path);
    await withFileErrors("truncate", path, async () => {
      const handle = await fsPromises.open(path, "r+");
      try {
        await handle.truncate(sizeBytes);
        await handle.sync();
      } finally {
        await handle.close();
      }
    });
  }

  async remove(name: string): Promise<void> {
    const path = this.#pathOf("remove", name);
    this.watch?.remove(path);
    await withFileErrors("remove", path, async () => {
      try {
        await fsPromises.unlink(path);
      } catch (error) {
        if (errnoOf(error) !== "ENOENT") throw error;
      }
      // Sync even if the file was missing, because an earlier unlink may not be on disk yet.
      await syncDirectory(this.path);
    });
  }

  sync(): Promise<void> {
    return withFileErrors("sync", this.path, () => syncDirectory(this.path));
  }

  async #watched(name: string, path: string, sizeBytes: number, handle: FileHandle): Promise<WalFile> {
    await this.watch?.addOpenFile(path, sizeBytes);
    return new FsWalFile(name, path, sizeBytes, handle, () => this.watch?.remove(path));
  }

  /** Checks free space before writing, because filling the disk would affect all of its users. */
  async #checkFreeSpace(sizeBytes: number): Promise<void> {
    const { blocks, bavail, bsize } = await fsPromises.statfs(this.path);
    const freeBytes = bavail * bsize;
    // Some file systems do not report their size.
    if (blocks === 0 || freeBytes >= sizeBytes) return;
    throw Object.assign(new Error(`ENOSPC: ${sizeBytes} bytes are needed, ${freeBytes} are free`), { code: "ENOSPC" });
  }

  async #removeIncomplete(): Promise<void> {
    for (const name of await fsPromises.readdir(this.path)) {
      if (name.startsWith(INCOMPLETE_PREFIX)) await fsPromises.rm(join(this.path, name), { force: true });
    }
  }

  #pathOf(operation: string, name: string): string {
    if (!isKeySegment(name)) {
      throw new PicoError("storage_failed", `${operation} rejected: ${JSON.stringify(name)} is not a file name (A-Z a-z 0-9 . _ -)`, {
        operation,
        path: this.path,
      });
    }
    return join(this.path, name);
  }
}

class FsWalFile implements WalFile {
  readonly name: string;
  readonly sizeBytes: number;
  readonly #path: string;
  readonly #handle: FileHandle;
  readonly #onClose: () => void;
  /** The handle stays open until these reads and the last sync finish, or its descriptor could be reused for another file. */
  readonly #reads = new Set<Promise<unknown>>();
  /** The most recently requested sync, until it has finished. */
  #lastSync: Promise<void> | null = null;
  #syncFailure: unknown = null;
  #isClosed = false;

  constructor(name: string, path: string, sizeBytes: number, handle: FileHandle, onClose: () => void) {
    this.name = name;
    this.#path = path;
    this.sizeBytes = sizeBytes;
    this.#handle = handle;
    this.#onClose = onClose;
  }

  write(parts: readonly Uint8Array[], position: number): void {
    let end = position;
    for (const part of parts) end += part.length;
    assert(position >= 0 && end <= this.sizeBytes, "a write stays inside its file");
    try {
      this.#checkWritable();
      for (let at = position; at < end; ) {
        const written = fs.writevSync(this.#handle.fd, at === position ? parts : skipBytes(parts, at - position), at);
        if (written <= 0) throw new Error(`write made no progress at byte ${at}`);
        at += written;
      }
    } catch (error) {
      throw fileError("write", this.#path, null, error);
    }
  }

  async sync(): Promise<void> {
    // Serialize syncs. If two overlap, the kernel reports a failure that affects both to only one of them.
    const turn = this.#syncAfter(this.#lastSync);
    this.#lastSync = turn;
    try {
      await turn;
    } catch (error) {
      throw fileError("sync", this.#path, null, error);
    } finally {
      if (this.#lastSync === turn) this.#lastSync = null;
    }
  }

  async read(position: number, length: number, buffer?: Uint8Array): Promise<Uint8Array> {
    const start = Math.min(Math.max(0, position), this.sizeBytes);
    const size = Math.min(Math.max(0, length), this.sizeBytes - start);
    const bytes = buffer !== undefined && buffer.length >= size ? buffer.subarray(0, size) : new Uint8Array(size);
    const reading = this.#fill(bytes, start);
    this.#reads.add(reading);
    try {
      await reading;
      return bytes;
    } catch (error) {
      throw fileError("read", this.#path, null, error);
    } finally {
      this.#reads.delete(reading);
    }
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#onClose();
    await Promise.allSettled([...this.#reads, this.#lastSync]);
    await withFileErrors("close", this.#path, () => this.#handle.close());
  }

  async #syncAfter(previous: Promise<void> | null): Promise<void> {
    if (previous !== null) await Promise.allSettled([previous]);
    this.#checkWritable();
    try {
      await this.#handle.datasync();
    } catch (error) {
      this.#syncFailure = error;
      throw error;
    }
  }

  async #fill(bytes: Uint8Array, position: number): Promise<void> {
    this.#checkOpen();
    let filled = 0;
    while (filled < bytes.length) {
      const { bytesRead } = await this.#handle.read(bytes, filled, bytes.length - filled, position + filled);
      if (bytesRead === 0) throw new Error(`the file ends at byte ${position + filled}, but its size was ${this.sizeBytes}`);
      filled += bytesRead;
    }
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new Error("the file is closed");
  }

  /** After a failed sync the kernel may have dropped what was written, and a second sync would succeed. */
  #checkWritable(): void {
    this.#checkOpen();
    if (this.#syncFailure !== null) throw new Error("an earlier sync failed; reopen the WAL to recover from its contents on disk");
  }
}

/** The writes between two syncs start together. Each would otherwise take a turn of the event loop, and a busy node's WAL would stall. */
async function fillWithZeros(handle: FileHandle, sizeBytes: number): Promise<void> {
  const zeros = new Uint8Array(Math.min(FILL_BYTES, sizeBytes));
  for (let start = 0; start < sizeBytes; start += FILL_SYNC_BYTES) {
    const end = Math.min(start + FILL_SYNC_BYTES, sizeBytes);
    const writes: Promise<void>[] = [];
    for (let at = start; at < end; at += FILL_BYTES) writes.push(writeFully(handle, zeros.subarray(0, end - at), at));
    // After a failure the file is closed, so no write may still be in flight.
    await Promise.allSettled(writes);
    await Promise.all(writes);
    if (end < sizeBytes) await handle.datasync();
  }
}

async function writeFully(handle: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.length; ) {
    const { bytesWritten } = await handle.write(bytes, at, bytes.length - at, position + at);
    if (bytesWritten === 0) throw new Error(`write made no progress at byte ${position + at}`);
    at += bytesWritten;
  }
}

/** Returns `parts` without their first `count` bytes. */
function skipBytes(parts: readonly Uint8Array[], count: number): Uint8Array[] {
  let index = 0;
  let toSkip = count;
  for (let part = parts[index]; part !== undefined && toSkip >= part.length; part = parts[index]) {
    toSkip -= part.length;
    index += 1;
  }
  return parts.slice(index).map((part, i) => (i === 0 ? part.subarray(toSkip) : part));
}

/** Returns null if the directory's lock was released cleanly or never acquired. */
export function findDirectoryHolder(directory: string): LockHolder | null {
  return findLockHolder(join(directory, LOCK_NAME));
}
