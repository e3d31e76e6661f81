/**
 * The file interface of the local-disk WAL: one flat directory of fixed-size files. `fs-wal-directory.ts` implements it on
 * `node:fs`. The simulator's implementation drops everything unsynced, including directory entries, on a power failure.
 *
 * Methods throw `storage_failed`, `storage_full` or `locked`. After a failed `sync` the file's contents are unknown, and the
 * caller must not write to it again.
 */

export interface WalFile {
  readonly name: string;
  readonly sizeBytes: number;
  /**
   * Writes `parts` contiguously at `position`, which must keep them within the file. Short writes are continued. After an
   * error, any portion may have been written.
   */
  write(parts: readonly Uint8Array[], position: number): void;
  /** Resolves when everything written before the call is on the disk (`fdatasync`). */
  sync(): Promise<void>;
  /** Reads `[position, position + length)`, clipped to the file's size. Reads into `buffer` if it is given and large enough. */
  read(position: number, length: number, buffer?: Uint8Array): Promise<Uint8Array>;
  close(): Promise<void>;
}

export interface WalDirectory {
  /** Absolute path, for messages. */
  readonly path: string;
  /**
   * Creates the directory if it is missing and takes its OS lock, which only `unlock` or process exit releases. Throws
   * `locked` with the directory and, if known, the holder's process id.
   */
  lock(): Promise<void>;
  unlock(): Promise<void>;
  /** Returns the sorted file names, excluding the lock files. */
  list(): Promise<readonly string[]>;
  /** Creates a zero-filled file of `sizeBytes` and syncs it and its directory entry. Fails if the file exists. */
  create(name: string, sizeBytes: number): Promise<WalFile>;
  open(name: string): Promise<WalFile>;
  /** Shortens a file durably. Its open handles keep their `sizeBytes`, and must not be used beyond the new end. */
  truncate(name: string, sizeBytes: number): Promise<void>;
  /** Resolves when the file is deleted and the directory is synced. A missing file is not an error. */
  remove(name: string): Promise<void>;
  /** Makes all removals so far durable. Until then, a power cut can bring back a file that `list` has left out. */
  sync(): Promise<void>;
}
