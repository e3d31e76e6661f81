/** A local file system that holds some of a node's data. `fs-disk.ts` implements it on `node:fs`, and the simulator has its own. */

/** `files` are exported files and tables. Payloads are among the `objects`. */
export type DiskContent = "wal" | "objects" | "metadata" | "files";

export interface DiskUsage {
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The size of the reserve: a file whose only purpose is to keep space from other programs. It does not count as free. */
  readonly reserveBytes: number;
}

export interface Disk {
  /** One of the node's directories on this disk, for messages. */
  readonly path: string;
  readonly contents: ReadonlySet<DiskContent>;
  /** Returns null if the file system does not report its size. Throws `storage_failed`. */
  measure(): Promise<DiskUsage | null>;
  /** Shrinking needs no free space. After `storage_full` or `storage_failed`, the reserve may have grown by a part. */
  resizeReserve(sizeBytes: number): Promise<void>;
}
