/**
 * Guards every delete from the store, including WAL trims. A delete that is justified by the command at some index is allowed
 * only once no loss of database state could make it a mistake: GC is not on hold, the log mirror (if there is one) has reached
 * that index, and a marker at or above it is stored (see `markers.ts`).
 *
 * Invariants:
 * - `allow` returns true only on positive evidence: a marker that the store confirmed to this process, or that was read back,
 *   with the row id that this process has applied.
 * - A lower marker is deleted only when a higher one is certainly stored. No marker is ahead of the mirror, except in `unmirroredScope`.
 * - If a marker records commands that this log is missing, no delete is allowed and the marker stays. Some node has seen more
 *   of the cluster's history than this one, and an operator must decide how to continue.
 * - The guard sends no request to the store until a caller asks for a delete or a marker.
 */

import { OBJECT_DELETE_KEYS_MAX } from "../../domain/limits.ts";
import type { DeleteFailure, ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../lib/telemetry/loop-stats.ts";
import { isGcHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { LOST_HISTORY } from "../../metadata/log/tailer.ts";
import { findLostMarkers } from "./lost-markers.ts";
import { encodeMarker, listMarkers, markerKey, readMarker, type StoreMarker, unmirroredScope } from "./markers.ts";

export interface DeleteGuardDeps {
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Identifies the database: 32 hex digits. */
  readonly clusterIdentity: string;
  readonly metadata: Metadata;
  readonly log: Logger;
  /** Resolves to true once the command log is mirrored up to `index`, where a restore can find it. Omit it if there is no mirror. */
  readonly cover?: (index: number) => Promise<boolean>;
  /** Whether the database may lose commands that the mirror does not have yet. @default false */
  readonly canDatabaseFailOver?: boolean | undefined;
}

export class DeleteGuard {
  /** Stores markers without waiting for the mirror, which needs the database. Null without a mirror, or if the database cannot fail over. */
  readonly unmirrored: Pick<DeleteGuard, "markedIndex" | "mark" | "markLostHistory" | "assertNoLostCommands"> | null;
  readonly #options: DeleteGuardDeps;
  /** The index of the highest marker that is certainly stored, or 0 until this process has stored one. */
  #markedIndex = 0;
  /** The marker write in flight, shared by all callers. */
  #marking: Promise<boolean> | null = null;
  /** The markers from the last listing, which this log is known to have reached. */
  #reached: ReadonlySet<number> = new Set();
  /** Whether the last delete of older markers was rejected. */
  #isDeleteFailing = false;
  #isClosed = false;

  constructor(options: DeleteGuardDeps) {
    this.#options = options;
    const { cover, ...withoutMirror } = options;
    const isNeeded = cover !== undefined && options.canDatabaseFailOver === true;
    this.unmirrored = isNeeded ? new DeleteGuard({ ...withoutMirror, clusterId: unmirroredScope(options.clusterId) }) : null;
  }

  /** The index of the highest marker that this process knows to be stored, or 0 if there is none yet. */
  get markedIndex(): number {
    return this.#markedIndex;
  }

  /**
   * Returns whether a delete justified by the command at `index` may be sent now. This node must have applied `index`. If the
   * result is false, or the store or the mirror fails, delete nothing and try again later. Throws `corrupt` if a marker in the
   * store does not match this log, and the node must then stop.
   */
  async allow(index: number): Promise<boolean> {
    const { metadata, cover } = this.#options;
    assert(index <= metadata.view.appliedIndex, "the command that justifies a delete has been applied");
    if (this.#isHeld) return false;
    if (cover !== undefined && !(await cover(index))) return false;
    while (this.#markedIndex < index) {
      if (this.#isHeld) return false;
      if (!(await this.#markOnce())) return false;
    }
    // Check again, because a hold may have been set or the guard closed in the meantime.
    return !this.#isHeld;
  }

  /**
   * Stores a marker at the applied index, without checking or deleting other markers. Returns false if the mirror has not
   * reached that index. Throws the same errors as `allow`.
   */
  async mark(): Promise<boolean> {
    const { store, clusterId, clusterIdentity, metadata, cover } = this.#options;
    const { appliedIndex: index, appliedRowId: rowId } = metadata.view;
    // A marker ahead of the mirror would make startup reject a database restored from that mirror.
    if (cover !== undefined && !(await cover(index))) return false;
    await this.#create(store, { index, rowId, clusterIdentity, clusterId });
    this.#markedIndex = Math.max(this.#markedIndex, index);
    return true;
  }

  /**
   * Stores a marker after the database has lost commands that this node or a peer had applied. This node may have acknowledged
   * writes that exist only in the history that replaced them. If the other history has a marker at the same index, ours goes
   * above it. It then matches neither history, so a node refuses to start on either. Rejects if the store fails.
   */
  async markLostHistory(): Promise<void> {
    const { store, clusterId, clusterIdentity, metadata } = this.#options;
    const { appliedIndex, appliedRowId: rowId } = metadata.view;
    for (let index = appliedIndex; ; index++) {
      try {
        return await this.#create(store, { index, rowId, clusterIdentity, clusterId });
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
      }
    }
  }

  /**
   * Throws `corrupt` if a marker records commands that this log is missing, and the node must then stop. Also rejects if the
   * store or the database fails.
   */
  async assertNoLostCommands(): Promise<void> {
    const { store, clusterId } = this.#options;
    const indexes = await listMarkers(store, clusterId);
    const unknown = indexes.filter((index) => !this.#reached.has(index));
    const [found] = await findLostMarkers(this.#options, unknown);
    if (found !== undefined) throw lostHistory(markerKey(clusterId, found.index), store, found.lost);
    this.#reached = new Set(indexes);
    await this.unmirrored?.assertNoLostCommands();
  }

  /** Denies all further deletes. Called when the node is shutting down. */
  close(): void {
    this.#isClosed = true;
  }

  get #isHeld(): boolean {
    return this.#isClosed || isGcHeld(this.#options.metadata);
  }

  /** Stores one marker at the applied index for all concurrent callers. Returns false if the mirror has not reached that index. */
  #markOnce(): Promise<boolean> {
    this.#marking ??= this.#replaceMarkers().finally(() => {
      this.#marking = null;
    });
    return this.#marking;
  }

  async #replaceMarkers(): Promise<boolean> {
    await this.assertNoLostCommands();
    if (!(await this.mark())) return false;
    await this.#deleteOlderMarkers();
    return true;
  }

  /** Resolves when exactly this marker is in the store. */
  async #create(store: ObjectStore, marker: StoreMarker): Promise<void> {
    try {
      if ((await store.create(markerKey(marker.clusterId, marker.index), encodeMarker(marker))) === "created") return;
    } catch (error) {
      if (!isPicoError(error, "unknown_outcome")) throw error;
      await this.#readBack(store, marker, error);
      return;
    }
    // Another node, or an earlier attempt by this one, created it first.
    await this.#readBack(store, marker, null);
  }

  async #readBack(store: ObjectStore, marker: StoreMarker, cause: unknown): Promise<void> {
    const key = markerKey(marker.clusterId, marker.index);
    const found = await readMarker(store, marker.clusterId, marker.index);
    if (found === null) {
      throw new PicoError("storage_failed", `cannot confirm that marker ${key} was stored; deletes are postponed`, { key }, cause);
    }
    if (found.rowId !== marker.rowId || found.clusterIdentity !== marker.clusterIdentity) {
      throw new PicoError(
        "corrupt",
        `marker ${key} was written for another database: it has row ${found.rowId} of ${found.clusterIdentity}, but this database has row ${marker.rowId} of ${marker.clusterIdentity}. ` +
          "Two databases share one bucket, or this one was rolled back; nothing was deleted. Continue with the newest database only",
        { where: found.clusterIdentity === marker.clusterIdentity ? LOST_HISTORY : `marker ${key}` },
      );
    }
  }

  /** A failure only leaves obsolete markers in the store. They are deleted after the next marker is written. */
  async #deleteOlderMarkers(): Promise<void> {
    const { clusterId, log } = this.#options;
    const index = this.#markedIndex;
    const older = [...this.#reached].filter((other) => other < index);
    this.#reached = new Set([...this.#reached, index]);
    try {
      this.#logChange(await this.#delete(older.map((other) => markerKey(clusterId, other))));
    } catch (error) {
      log.debug("failed to delete older markers; will retry", { reason: messageOf(error) });
    }
  }

  /** Returns the first failure, or null if all keys were deleted. */
  async #delete(keys: readonly string[]): Promise<DeleteFailure | null> {
    let failure: DeleteFailure | null = null;
    for (let at = 0; at < keys.length; at += OBJECT_DELETE_KEYS_MAX) {
      const outcomes = await this.#options.store.delete(keys.slice(at, at + OBJECT_DELETE_KEYS_MAX));
      for (const outcome of outcomes) if (!outcome.deleted) failure ??= outcome;
    }
    return failure;
  }

  /** Logs only changes, because every new marker retries the delete. */
  #logChange(failure: DeleteFailure | null): void {
    const { log } = this.#options;
    if (failure !== null && !this.#isDeleteFailing) {
      const { key, code, message } = failure;
      log.warn("the store rejected the delete of older markers; will retry. Check the permission to delete objects", {
        key,
        code,
        reason: boundedText(message, PROBLEM_CHARACTERS_MAX),
      });
    } else if (failure === null && this.#isDeleteFailing) log.info("the store accepts deletes of markers again");
    this.#isDeleteFailing = failure !== null;
  }
}

function lostHistory(key: string, { description }: ObjectStore, lost: string): PicoError {
  return new PicoError(
    "corrupt",
    `the command log is missing ${lost}, recorded by marker ${key} in ${description}. ` +
      "The database was rolled back or replaced; nothing was deleted. Restore its newest state, then start again",
    { where: LOST_HISTORY },
  );
}
