/**
 * Mirrors the command log to the bucket, so that the database is not the only copy of the cluster's metadata. The lease holder
 * copies in the background without blocking proposals. Other nodes copy only when asked to cover an index, which is safe to do
 * concurrently.
 *
 * Garbage collection waits for `cover`, so every object that a restore from the mirror refers to still exists.
 *
 * A mirror that is not active yet copies nothing, and keeps nobody waiting. Whatever was deleted until then was allowed by commands that
 * its first copy includes.
 */

import { GC_RETRY_MS_MAX, GC_RETRY_MS_MIN } from "../../domain/limits.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { backoffMs } from "../../lib/async/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import { boundedText } from "../../lib/plain-text.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { LoopStats } from "../../lib/telemetry/loop-stats.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../lib/telemetry/loop-stats.ts";
import { MIB } from "../../lib/units.ts";
import { type GcHoldSource, isGcHeld } from "../log/gc-hold.ts";
import type { View } from "../state/view.ts";
import { LogMirror, MIRROR_CHUNKS_MAX } from "./log-mirror.ts";
import { SnapshotMirror } from "./snapshot-mirror.ts";

/** Interval between copies. The mirror lags by at most this much, plus the store's latency. */
const MIRROR_INTERVAL_MS = 1000;
/** A snapshot is due once the log after the last one exceeds both this size and half the size of that snapshot. */
const MIRROR_SNAPSHOT_LOG_BYTES = 4 * MIB;
/** Interval between checks for a due snapshot or obsolete objects to delete. */
export const MIRROR_SNAPSHOT_INTERVAL_MS = 5000;

/** What the mirror reads from the metadata log. All of it is in memory. */
export interface MirroredLog extends GcHoldSource {
  readonly view: GcHoldSource["view"] & Pick<View, "appliedIndex">;
  readonly clusterIdentity: string;
  readonly isLeaseHeld: boolean;
  /** Index of the stored snapshot, as far as this node knows. */
  readonly snapshotIndex: number;
}

export interface MirrorOptions {
  readonly store: ObjectStore;
  readonly sql: SqlStore;
  readonly metadata: MirroredLog;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onFatal: (error: unknown) => void;
  /** Once it has returned true, it always must. @default the mirror is active from the start */
  readonly isActive?: () => boolean;
  /** Overrides `MIRROR_SNAPSHOT_LOG_BYTES`. */
  readonly snapshotLogBytes?: number;
}

/** Statistics about the mirror, for operators. */
export interface MirrorStats {
  /** The last index that this node knows to be in the bucket. 0 until the bucket has been listed. */
  readonly coveredIndex: number;
  /** Rows applied on this node but not yet mirrored. */
  readonly behindRows: number;
  readonly snapshotIndex: number;
  readonly snapshotBytes: number;
}

export class Mirror {
  readonly #options: MirrorOptions;
  readonly #rows: LogMirror;
  readonly #snapshots: SnapshotMirror;
  readonly #loops: readonly BackgroundLoop[];
  /** Consecutive rounds in which a delete was rejected, and the monotonic time before which no delete is retried. */
  #rejectedRounds = 0;
  #removeNotBeforeMs = 0;
  /** One snapshot at a time. */
  #snapshotInProgress: Promise<boolean> | null = null;

  constructor(options: MirrorOptions) {
    const { store, sql, metadata, clusterId, clock, log, onFatal } = options;
    const cluster = { clusterId, clusterIdentity: metadata.clusterIdentity };
    this.#options = options;
    this.#rows = new LogMirror({ store, sql, cluster, log });
    this.#snapshots = new SnapshotMirror({ store, sql, cluster, coversLog: (index) => this.#copyUpTo(index) });
    const loop = (name: string, task: string, intervalMs: number, round: () => Promise<void>) =>
      new BackgroundLoop({ name, task, intervalMs, clock, logger: log, round, onFatal });
    this.#loops = [
      loop("mirror", "mirroring the metadata log", MIRROR_INTERVAL_MS, () => this.#logRound()),
      loop("mirror_snapshot", "mirroring the metadata snapshot", MIRROR_SNAPSHOT_INTERVAL_MS, () => this.#snapshotRound()),
    ];
  }

  get loops(): readonly LoopStats[] {
    return this.#loops.map((loop) => loop.loopStats);
  }

  get isActive(): boolean {
    return this.#options.isActive?.() ?? true;
  }

  get stats(): MirrorStats {
    const { coveredIndex } = this.#rows;
    return {
      coveredIndex,
      behindRows: Math.max(0, this.#options.metadata.view.appliedIndex - coveredIndex),
      snapshotIndex: this.#snapshots.newestIndex,
      snapshotBytes: this.#snapshots.newestBytes,
    };
  }

  start(): void {
    for (const loop of this.#loops) loop.start();
  }

  async stop(): Promise<void> {
    await Promise.all(this.#loops.map((loop) => loop.stop()));
  }

  /**
   * Copies whatever is missing so that a restore would recover the log up to `index`, which must be in the database. Returns
   * false if that is not possible yet. Throws `corrupt` if the bucket holds a different log, and propagates database and store
   * errors.
   */
  async cover(index: number): Promise<boolean> {
    if (!this.isActive) return true;
    if (!(await this.#copyUpTo(index))) return false;
    if (this.#rows.contiguousFrom === 1) return true;
    await this.#snapshots.ensureListed();
    if (!this.#hasBase) await this.takeSnapshot();
    return this.#hasBase;
  }

  /** Startup check, run before anything is written. Throws `corrupt` if the mirror is from another database or is ahead of this one. */
  async check(): Promise<void> {
    await this.#rows.find();
  }

  /** Gives up the commands that the database has lost, so that the mirror can follow it again. Call it before `start`. */
  discardLostCommands(): Promise<void> {
    return this.#rows.discardLostRows((lastKept) => this.#snapshots.discardAbove(lastKept));
  }

  /** Whether a snapshot covers everything before the contiguous log. The snapshot's own row must be in that log. */
  get #hasBase(): boolean {
    const { contiguousFrom } = this.#rows;
    return contiguousFrom === 1 || this.#snapshots.newestIndex >= contiguousFrom;
  }

  async #copyUpTo(index: number): Promise<boolean> {
    // A copy already in progress may have read the log before the row existed, so a second one may be needed.
    for (let round = 0; round < 2 && this.#rows.coveredIndex < index; round++) await this.#rows.copy();
    return this.#rows.coveredIndex >= index;
  }

  async #logRound(): Promise<void> {
    const { metadata } = this.#options;
    if (this.isActive && metadata.isLeaseHeld && metadata.view.appliedIndex > this.#rows.coveredIndex) await this.#rows.copy();
  }

  async #snapshotRound(): Promise<void> {
    const { metadata } = this.#options;
    if (!this.isActive || !metadata.isLeaseHeld) return;
    if (this.#isSnapshotDue()) {
      await this.#snapshots.ensureListed();
      this.#rows.forgetUpTo(this.#snapshots.newestIndex);
      if (this.#isSnapshotDue()) await this.takeSnapshot();
    }
    await this.#removeOlder();
  }

  /** Backs off if the store rejects deletes, because each attempt lists everything that remains. */
  async #removeOlder(): Promise<void> {
    const { metadata, clock, log } = this.#options;
    if (clock.monotonicMs() < this.#removeNotBeforeMs) return;
    const rejection = await this.#snapshots.removeOlder(() => !metadata.isLeaseHeld || isGcHeld(metadata));
    if (rejection !== null) {
      this.#rejectedRounds += 1;
      // Only one node retries, so no jitter is needed.
      const waitMs = backoffMs({ fraction: () => 1 }, this.#rejectedRounds, GC_RETRY_MS_MIN, GC_RETRY_MS_MAX);
      this.#removeNotBeforeMs = clock.monotonicMs() + waitMs;
      if (this.#rejectedRounds > 1) return;
      const { key, code, message } = rejection;
      log.warn("failed to delete obsolete mirror objects; will retry. Check the permission to delete objects", {
        key,
        code,
        reason: boundedText(message, PROBLEM_CHARACTERS_MAX),
      });
    } else if (this.#rejectedRounds > 0 && !this.#snapshots.hasOlder) {
      this.#rejectedRounds = 0;
      log.info("the store accepts deletes of mirror objects again");
    }
  }

  /** A mirrored snapshot is a full copy, so it is taken only after enough log has accumulated to justify the cost. */
  #isSnapshotDue(): boolean {
    const { snapshotIndex } = this.#options.metadata;
    if (snapshotIndex <= this.#snapshots.newestIndex) return false;
    if (!this.#hasBase) return true;
    const { bytes, chunks } = this.#rows.weightUpTo(snapshotIndex);
    return (
      chunks >= MIRROR_CHUNKS_MAX ||
      bytes > Math.max(this.#options.snapshotLogBytes ?? MIRROR_SNAPSHOT_LOG_BYTES, this.#snapshots.newestBytes / 2)
    );
  }

  /** Mirrors the stored snapshot even if none is due. Returns false if it is already mirrored. */
  takeSnapshot(): Promise<boolean> {
    this.#snapshotInProgress ??= this.#snapshots
      .take()
      .then((isTaken) => {
        this.#rows.forgetUpTo(this.#snapshots.newestIndex);
        return isTaken;
      })
      .finally(() => {
        this.#snapshotInProgress = null;
      });
    return this.#snapshotInProgress;
  }
}
