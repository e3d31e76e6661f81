/**
 * What every delete in the store asks first, WAL trims of every kind included. It lets a delete pass that
 * the command at an index allows, once nothing that happens to the database can make it a mistake: the
 * removal is not held, the mirror of the log (where there is one) reaches that index, and a marker at or
 * above it is stored (DESIGN 3, "the log proves itself").
 *
 * Invariants:
 * - `allow` answers true only behind a positive record: a marker that the store confirmed to this process,
 *   or that was read back, with the row id that this process itself has applied.
 * - A lower marker is deleted only when a higher one is certainly stored. None is above the mirror.
 * - Where a marker tells of commands that this log lacks nothing passes, and it stays: somebody has seen more of this cluster than this
 *   node, and an operator decides what to go on with.
 * - It asks the store for nothing unless somebody wants to delete, or a marker.
 */
import { assert } from "../../lib/assert.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { OBJECT_DELETE_KEYS_MAX, PROBLEM_CHARACTERS_MAX } from "../../lib/limits.ts";
import { boundedText } from "../../lib/plain-text.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { isRemovalHeld } from "../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { LOST_HISTORY } from "../../metadata/log/tailer.ts";
import type { DeleteRefusal, ObjectStore } from "../../storage/object-store.ts";
import { findLostMarkers } from "./lost-markers.ts";
import { encodeMarker, listMarkers, markerKey, readMarker, type StoreMarker } from "./markers.ts";

export interface RemovalGateOptions {
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Of the database, 32 hex digits. */
  readonly clusterIdentity: string;
  readonly metadata: Metadata;
  readonly log: Logger;
  /** Resolves with true once a copy of the command log up to `index` is where a restore would look for it. Absent: there is no such copy. */
  readonly cover?: (index: number) => Promise<boolean>;
}

export class RemovalGate {
  readonly #options: RemovalGateOptions;
  /** Index of the highest marker that is certainly stored; 0 before the first of this process. */
  #markedIndex = 0;
  /** The one write under way, for all who wait for a marker. */
  #marking: Promise<boolean> | null = null;
  /** Markers that the store had at the last look, and that this log has reached. */
  #reached: ReadonlySet<number> = new Set();
  /** The last deletes of older markers were refused. */
  #isRefused = false;
  #isClosed = false;

  constructor(options: RemovalGateOptions) {
    this.#options = options;
  }

  /** Index of the highest marker that this process knows to be stored; 0: none yet. */
  get markedIndex(): number {
    return this.#markedIndex;
  }

  /**
   * Whether what the command at `index` allows may be deleted now; `index` is applied here. False, or a
   * rejection as the store or the mirror makes it: delete nothing, and ask again later. Throws `corrupt`
   * where a marker in the store is not of this log: the node must stop.
   */
  async allow(index: number): Promise<boolean> {
    const { metadata, cover } = this.#options;
    assert(index <= metadata.view.appliedIndex, "what allows a delete is applied here");
    if (this.#isHeld) return false;
    if (cover !== undefined && !(await cover(index))) return false;
    while (this.#markedIndex < index) {
      if (this.#isHeld) return false;
      if (!(await this.#markOnce())) return false;
    }
    // Asked again: a hold, or the end of this node, may have come meanwhile.
    return !this.#isHeld;
  }

  /**
   * Stores a marker at the applied index, though nobody wants to delete, and whatever others tell, which all stay. False where the mirror
   * does not reach that. Errors as `allow`.
   */
  async mark(): Promise<boolean> {
    const { store, clusterId, clusterIdentity, metadata, cover } = this.#options;
    const { appliedIndex: index, appliedRowId: rowId } = metadata.view;
    // A marker above the mirror would refuse the very database that a restore makes of it.
    if (cover !== undefined && !(await cover(index))) return false;
    await this.#create(store, { index, rowId, clusterIdentity, clusterId });
    this.#markedIndex = Math.max(this.#markedIndex, index);
    return true;
  }

  /**
   * For a node whose database lost what was applied here, or by another node: this one may have acknowledged what only the history that took
   * its place has. Where a marker of the other history stands at the same index, ours goes above it: it fits neither, and a start on either
   * is refused. Rejects as the store does.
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

  /** Throws `corrupt` where a marker tells of commands that this log lacks: the node must stop. Rejects as store and database do. */
  async assertReached(): Promise<void> {
    const { store, clusterId } = this.#options;
    const indexes = await listMarkers(store, clusterId);
    const unknown = indexes.filter((index) => !this.#reached.has(index));
    const [found] = await findLostMarkers(this.#options, unknown);
    if (found !== undefined) throw lostHistory(markerKey(clusterId, found.index), store, found.lost);
    this.#reached = new Set(indexes);
  }

  /** Nothing passes any more: the node gives up. */
  close(): void {
    this.#isClosed = true;
  }

  get #isHeld(): boolean {
    return this.#isClosed || isRemovalHeld(this.#options.metadata);
  }

  /** Stores a marker at the applied index, which serves all who ask meanwhile. False where the mirror does not reach that. */
  #markOnce(): Promise<boolean> {
    this.#marking ??= this.#replaceMarkers().finally(() => {
      this.#marking = null;
    });
    return this.#marking;
  }

  async #replaceMarkers(): Promise<boolean> {
    await this.assertReached();
    if (!(await this.mark())) return false;
    await this.#removeOlder();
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
    // Another node, or an earlier try of this one, came first.
    await this.#readBack(store, marker, null);
  }

  async #readBack(store: ObjectStore, marker: StoreMarker, doubt: unknown): Promise<void> {
    const key = markerKey(marker.clusterId, marker.index);
    const found = await readMarker(store, marker.clusterId, marker.index);
    if (found === null) {
      throw new PicoError("storage_failed", `marker ${key} may not have been stored, so that nothing is deleted yet`, { key }, doubt);
    }
    if (found.rowId !== marker.rowId || found.clusterIdentity !== marker.clusterIdentity) {
      throw new PicoError(
        "corrupt",
        `marker ${key} was written beside another database: it holds row ${found.rowId} of ${found.clusterIdentity}, this one has ${marker.rowId} of ${marker.clusterIdentity}. ` +
          "Two databases use one bucket, or this one was set back; nothing was deleted. Go on with the newest database only",
        { where: found.clusterIdentity === marker.clusterIdentity ? LOST_HISTORY : `marker ${key}` },
      );
    }
  }

  /** A failure leaves markers that nobody needs: the next one finds them again. */
  async #removeOlder(): Promise<void> {
    const { clusterId, log } = this.#options;
    const index = this.#markedIndex;
    const older = [...this.#reached].filter((other) => other < index);
    this.#reached = new Set([...this.#reached, index]);
    try {
      this.#tell(await this.#delete(older.map((other) => markerKey(clusterId, other))));
    } catch (error) {
      log.debug("older markers stay in the store for now", { reason: messageOf(error) });
    }
  }

  /** The first refusal; null where all are gone. */
  async #delete(keys: readonly string[]): Promise<DeleteRefusal | null> {
    let refusal: DeleteRefusal | null = null;
    for (let at = 0; at < keys.length; at += OBJECT_DELETE_KEYS_MAX) {
      const outcomes = await this.#options.store.delete(keys.slice(at, at + OBJECT_DELETE_KEYS_MAX));
      for (const outcome of outcomes) if (!outcome.deleted) refusal ??= outcome;
    }
    return refusal;
  }

  /** Once a change: each marker to come tries again. */
  #tell(refusal: DeleteRefusal | null): void {
    const { log } = this.#options;
    if (refusal !== null && !this.#isRefused) {
      const { key, code, message } = refusal;
      log.warn("the store refuses to delete older markers, which stay and are tried again: check the right to delete objects", {
        key,
        code,
        reason: boundedText(message, PROBLEM_CHARACTERS_MAX),
      });
    } else if (refusal === null && this.#isRefused) log.info("the store takes deletes of markers again");
    this.#isRefused = refusal !== null;
  }
}

function lostHistory(key: string, { description }: ObjectStore, lost: string): PicoError {
  return new PicoError(
    "corrupt",
    `the command log lacks ${lost}, of which marker ${key} in ${description} tells. ` +
      "The database was set back or replaced; nothing was deleted. Bring back its newest state, then start again",
    { where: LOST_HISTORY },
  );
}
