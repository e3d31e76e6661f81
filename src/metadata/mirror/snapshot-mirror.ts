/**
 * Copies the stored snapshot to the bucket, so that a restore has little log to replay, and deletes mirror objects that a
 * restore no longer needs.
 *
 * Invariants:
 * - The parts come from one consistent read of the database. The manifest is created only after all parts are stored and the
 *   log is mirrored up to the snapshot's index.
 * - A snapshot is complete once its manifest and parts have been read back and match its row count and sum.
 * - Only objects older than the second-newest complete snapshot are deleted. A manifest is deleted before its parts. Rejected
 *   deletes are retried. The exception is `discardAbove`.
 */

import { OBJECT_DELETE_KEYS_MAX } from "../../domain/limits.ts";
import { RowBuffer } from "../../io/sql/row-buffer.ts";
import type { SnapshotHead, SnapshotRow, SqlStore } from "../../io/sql/sql-store.ts";
import { type DeleteFailure, deleteAll, listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { equalBytes } from "../../lib/bytes.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { RowSum } from "../state/state-hash.ts";
import {
  checksumOf,
  logPrefix,
  type MirroredCluster,
  manifestKey,
  parseLogKey,
  parseSnapshotKey,
  partKey,
  snapshotPrefix,
} from "./object-format.ts";
import { encodeSnapshotManifest, encodeSnapshotPart, type SnapshotManifest } from "./snapshot-format.ts";
import { readSnapshotManifest, verifyMirroredSnapshot } from "./snapshot-reader.ts";

/** Target size of a snapshot part. A part can exceed it by one row. */
const MIRROR_PART_BYTES = 8 * MIB;

export interface SnapshotMirrorOptions {
  readonly store: ObjectStore;
  readonly sql: SqlStore;
  readonly cluster: MirroredCluster;
  /** Resolves with true once the log is mirrored up to the index. */
  readonly coversLog: (index: number) => Promise<boolean>;
}

export class SnapshotMirror {
  readonly #options: SnapshotMirrorOptions;
  /** Indexes of the snapshots with a manifest, ascending; the newest is known to be readable. Null until the bucket has been listed. */
  #indexes: readonly number[] | null = null;
  #newestBytes = 0;
  /** True if this node completed a snapshot and older objects may remain. */
  #hasOlder = false;

  constructor(options: SnapshotMirrorOptions) {
    this.#options = options;
  }

  /** Index of the newest snapshot with a readable manifest, or 0 if none is known. */
  get newestIndex(): number {
    return this.#indexes?.at(-1) ?? 0;
  }

  /** Total size of the newest snapshot's parts. 0 until its manifest has been read. */
  get newestBytes(): number {
    return this.#newestBytes;
  }

  get hasOlder(): boolean {
    return this.#hasOlder;
  }

  /** Lists the snapshots in the bucket. */
  async list(): Promise<void> {
    const { store, cluster } = this.#options;
    const indexes: number[] = [];
    for await (const { key } of listAll(store, snapshotPrefix(cluster.clusterId))) {
      const name = parseSnapshotKey(cluster.clusterId, key);
      if (name?.isManifest) indexes.push(name.index);
    }
    indexes.sort((left, right) => left - right);
    let newest: SnapshotManifest | null = null;
    // Ignore unreadable manifests, so that no delete relies on a snapshot that cannot be restored.
    for (let index = indexes.at(-1); index !== undefined && newest === null; index = indexes.at(-1)) {
      newest = await this.#readManifest(index);
      if (newest === null) indexes.pop();
    }
    this.#indexes = indexes;
    this.#newestBytes = newest === null ? 0 : bytesOf(newest);
  }

  /** Lists the snapshots unless that has already been done. */
  async ensureListed(): Promise<void> {
    if (this.#indexes === null) await this.list();
  }

  /**
   * Copies the stored snapshot. Returns false if it is not newer than the newest mirrored one, or if the log is not mirrored up
   * to it. Throws `corrupt` if the database's snapshot is corrupt.
   */
  async take(): Promise<boolean> {
    const { cluster, coversLog } = this.#options;
    await this.ensureListed();
    const parts: { bytes: number; checksum: bigint }[] = [];
    const sum = new RowSum();
    let rows = new RowBuffer();
    const flush = async (index: number) => {
      const part = encodeSnapshotPart(cluster, index, parts.length, rows);
      rows = new RowBuffer();
      await this.#create(partKey(cluster.clusterId, index, parts.length), part);
      parts.push({ bytes: part.length, checksum: checksumOf(part) });
    };
    const head = await this.#readSnapshot(async (page, { index }) => {
      for (const row of page) {
        sum.add(row.key, row.value);
        rows.add(row.key, row.value);
        if (rows.bytes >= MIRROR_PART_BYTES) await flush(index);
      }
    });
    if (head === null) return false;
    if (sum.rowCount !== head.rowCount || sum.rowSum !== head.rowSum) {
      throw new PicoError(
        "corrupt",
        `the metadata snapshot in ${this.#options.sql.description} is corrupt; the mirror keeps the previous snapshot`,
        {
          where: "metadata snapshot",
        },
      );
    }
    if (rows.length > 0) await flush(head.index);
    if (!(await coversLog(head.index))) return false;
    const manifest = { head, parts };
    await this.#create(manifestKey(cluster.clusterId, head.index), encodeSnapshotManifest(cluster, manifest));
    await this.#verify(manifest);
    this.#indexes = [...(this.#indexes ?? []).filter((index) => index !== head.index), head.index].sort((left, right) => left - right);
    this.#newestBytes = bytesOf(manifest);
    this.#hasOlder = true;
    return true;
  }

  /** Returns null, without delivering any rows, if the stored snapshot is not newer than the newest mirrored one. */
  async #readSnapshot(onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => Promise<void>): Promise<SnapshotHead | null> {
    const stale = new Error("nothing to copy");
    try {
      const head = await this.#options.sql.readSnapshot(async (rows, { index, ...others }) => {
        if (index <= this.newestIndex) throw stale;
        await onRows(rows, { index, ...others });
      });
      return head.index <= this.newestIndex ? null : head;
    } catch (error) {
      if (error === stale) return null;
      throw error;
    }
  }

  /**
   * Deletes the objects made obsolete by the second-newest complete snapshot. `isHeld` is checked before each delete, and
   * returns true if GC is on hold or this node has lost the lease. Returns the first rejected delete, if any.
   */
  async removeOlder(isHeld: () => boolean): Promise<DeleteFailure | null> {
    const { store, cluster } = this.#options;
    const { clusterId } = cluster;
    const keep = this.#indexes?.at(-2);
    if (!this.#hasOlder || isHeld()) return null;
    if (keep === undefined) {
      this.#hasOlder = false;
      return null;
    }
    const manifests: string[] = [];
    const parts: string[] = [];
    for await (const { key } of listAll(store, snapshotPrefix(clusterId))) {
      const name = parseSnapshotKey(clusterId, key);
      if (name === null || name.index >= keep) continue;
      (name.isManifest ? manifests : parts).push(key);
    }
    const chunks = await this.#chunksBelow(keep);
    // If a manifest could not be deleted, keep the parts too.
    const first = await this.#delete(manifests, isHeld);
    const { isDone, rejection } = first.isDone ? await this.#delete([...parts, ...chunks], isHeld) : first;
    this.#hasOlder = !isDone;
    if (isDone) this.#indexes = (this.#indexes ?? []).filter((index) => index >= keep);
    return rejection;
  }

  /** Deletes the snapshots after `index`, which may be of commands that the database has lost. Throws if a delete is rejected. */
  async discardAbove(index: number): Promise<void> {
    const { store, cluster } = this.#options;
    const manifests: string[] = [];
    const parts: string[] = [];
    for await (const { key } of listAll(store, snapshotPrefix(cluster.clusterId))) {
      const name = parseSnapshotKey(cluster.clusterId, key);
      if (name !== null && name.index > index) (name.isManifest ? manifests : parts).push(key);
    }
    this.#indexes = null;
    await deleteAll(store, manifests);
    await deleteAll(store, parts);
  }

  /** Returns the keys of chunks that end before `index`. A restore needs the row at `index` itself. */
  async #chunksBelow(index: number): Promise<string[]> {
    const { store, cluster } = this.#options;
    const stored: { readonly key: string; readonly first: number }[] = [];
    for await (const { key } of listAll(store, logPrefix(cluster.clusterId))) {
      const name = parseLogKey(cluster.clusterId, key);
      if (name !== null && name.first <= index) stored.push({ key, first: name.first });
    }
    const from = stored.reduce((highest, { first }) => Math.max(highest, first), 0);
    return stored.filter(({ first }) => first < from).map(({ key }) => key);
  }

  /** `isDone` is true if all keys were deleted. `rejection` is the first rejected delete. */
  async #delete(keys: readonly string[], isHeld: () => boolean): Promise<{ isDone: boolean; rejection: DeleteFailure | null }> {
    let rejection: DeleteFailure | null = null;
    for (let at = 0; at < keys.length; at += OBJECT_DELETE_KEYS_MAX) {
      if (isHeld()) return { isDone: false, rejection };
      const outcomes = await this.#options.store.delete(keys.slice(at, at + OBJECT_DELETE_KEYS_MAX));
      for (const outcome of outcomes) if (!outcome.deleted) rejection ??= outcome;
    }
    return { isDone: rejection === null, rejection };
  }

  /** Encoding is deterministic, so an existing object written by another node has the same bytes unless its build differs. */
  async #create(key: string, bytes: Uint8Array): Promise<void> {
    const { store } = this.#options;
    let cause: unknown = null;
    try {
      if ((await store.create(key, bytes)) === "created") return;
    } catch (error) {
      if (!isPicoError(error, "unknown_outcome")) throw error;
      cause = error;
    }
    const found = await store.read(key);
    if (found !== null && equalBytes(found, bytes)) return;
    const what = found === null ? "may not have been stored" : "already exists with different content";
    throw new PicoError("storage_failed", `${key} ${what}; the mirror will retry`, { key }, cause);
  }

  /** A snapshot that fails verification does not stop the node, because the next one will replace it. */
  async #verify(manifest: SnapshotManifest): Promise<void> {
    const { store, cluster } = this.#options;
    try {
      await verifyMirroredSnapshot(store, cluster.clusterId, manifest);
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      throw new PicoError(
        "storage_failed",
        `the mirrored snapshot ${manifest.head.index} failed verification: ${error.message}`,
        {},
        error,
      );
    }
  }

  async #readManifest(index: number): Promise<SnapshotManifest | null> {
    const { store, cluster } = this.#options;
    try {
      return await readSnapshotManifest(store, cluster.clusterId, index);
    } catch (error) {
      if (isPicoError(error, "corrupt")) return null;
      throw error;
    }
  }
}

function bytesOf({ parts }: SnapshotManifest): number {
  return parts.reduce((sum, { bytes }) => sum + bytes, 0);
}
