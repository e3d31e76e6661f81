/**
 * Rebuilds a lost database from its bucket alone.
 *
 * 1. Import the mirror's newest complete snapshot and the log after it into an empty database, and load them with the regular
 *    metadata log. If a snapshot is corrupt, use the previous one.
 * 2. Re-create registrations that have a WAL in the store but are missing from the log, so that the next startup replays those
 *    WALs.
 * 3. Check the state against the store: the marker, the WALs and the data objects.
 * 4. Register the restore with an epoch above all known ones, fence every live registration, and raise the ids so that none
 *    assigned since the last mirrored command is reused.
 * 5. Mirror the new rows. A process still running on the lost database stops when it finds them.
 * 6. If a registration wrote to a bucket with a different name and has no segments here, end its WAL here with a tombstone.
 *
 * Invariants:
 * - Nothing is written to the bucket until all checks have passed, and these steps delete nothing from it.
 * - Every step can be repeated: an interrupted restore only leaves a longer log for the next one.
 */

import { formatRegistration } from "../../../domain/identity/registration.ts";
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { Mirror } from "../../../metadata/mirror/mirror.ts";
import { dropNotices } from "../../../metadata/state/dropped-tables.ts";
import { remainsNotices } from "../../../metadata/state/kept-remains.ts";
import { lossNotices } from "../../../metadata/state/losses.ts";
import { copyRefusal, describeAccepted } from "../../consistency/obstacles.ts";
import { RestoredLog } from "./log.ts";
import { assertMarkerReached, compareObjects, RESTORE_ITEMS_MAX } from "./objects.ts";
import type { RestoreOptions } from "./options.ts";
import { recreateRegistrations, registerRestore } from "./registrations.ts";
import { endMovedWals, type LostStream, scanWals } from "./wal.ts";

/** The limit on attempts while another process keeps writing to the mirror. */
const RESTORE_TRIES_MAX = 3;

export interface RestoreReport {
  readonly clusterIdentity: string;
  /** The index of the snapshot that was used, or 0 if the whole log was replayed without one. */
  readonly snapshotIndex: number;
  /** The index and time of the last mirrored command, and the state hash at that index (16 hex digits). */
  readonly mirroredIndex: number;
  readonly mirroredAtMs: number;
  readonly stateHash: string;
  readonly streams: number;
  /** Registrations that were re-created because their WAL exists but their register command was lost. */
  readonly takenBack: readonly string[];
  /** What the next start replays. */
  readonly walSegments: number;
  readonly walBytes: number;
  /** Registrations that did not stop cleanly. The restore cannot tell if their newest WAL segments, or all of them, are missing. */
  readonly uncheckedWals: readonly string[];
  /** A sample of the streams created after the last mirrored command. `lostStreamCount` is the total. */
  readonly lostStreams: readonly LostStream[];
  readonly lostStreamCount: number;
  readonly objects: number;
  /** Objects in the store that the state does not know. `pico admin scrub` gives details. */
  readonly orphanCount: number;
  readonly orphanBytes: number;
  /** Problems that the restore skipped over. */
  readonly problems: readonly string[];
  /** What the cluster keeps because records or commands were lost, and how to delete it. */
  readonly kept: readonly string[];
}

/**
 * Throws `settings` (with `isStartup`) if the store has no mirror, `corrupt` if data is missing or corrupt (the message says
 * whether `--force` would continue), and `unavailable` if another process keeps writing to the mirror. Store and database errors
 * are rethrown. The database is complete if this resolves, and must not be used otherwise.
 */
export async function restoreDatabase(options: RestoreOptions): Promise<RestoreReport> {
  for (let tries = 1; ; tries++) {
    try {
      return await restoreOnce(options);
    } catch (error) {
      if (!(error instanceof MirrorAdvancedError)) throw error;
      if (tries < RESTORE_TRIES_MAX) continue;
      throw new PicoError(
        "unavailable",
        `another process is writing to the mirror in ${options.store.description}; stop that node and restore again`,
        { retryAfterSeconds: 60 },
        error.cause,
      );
    }
  }
}

/** Another process appended to the mirror during the restore. */
class MirrorAdvancedError extends Error {}

async function restoreOnce(options: RestoreOptions): Promise<RestoreReport> {
  const problems: string[] = [];
  const log = await RestoredLog.load(options, problems);
  try {
    return await completeRestore(options, log, problems);
  } catch (error) {
    // A node that is still running advances the marker and deletes objects based on newer commands, which looks like corruption.
    if (isPicoError(error, "corrupt") && (await log.hasMirrorAdvanced())) throw new MirrorAdvancedError(messageOf(error), { cause: error });
    throw error;
  } finally {
    await log.close();
  }
}

async function completeRestore(options: RestoreOptions, log: RestoredLog, problems: readonly string[]): Promise<RestoreReport> {
  const { metadata, snapshotIndex } = log;
  const { index: mirroredIndex, rowSum } = metadata.stateHash();
  const mirroredAtMs = metadata.view.appliedAtMs;
  // An earlier attempt may have mirrored its notices.
  const notices = [...lossNotices(metadata.view), ...remainsNotices(metadata.view), ...dropNotices(metadata.view)];
  const streams = metadata.view.streamCount - notices.length;
  await assertMarkerReached(options, log);
  const takenBack = await recreateRegistrations(options, log);
  const wal = await scanWals(options, log);
  const objects = await compareObjects(options, log);
  const obstacles = [...log.obstacles, ...wal.obstacles, ...objects.obstacles];
  if (obstacles.length > 0 && !options.isForced) throw copyRefusal("not restored", obstacles);
  const isLossAccepted = obstacles.length > 0 || wal.lostStreams.length > 0;
  const hasOrphans = objects.orphanCount > 0;
  const seen = { lost: wal.lost, streamIdMax: wal.streamIdMax, objectIdMax: objects.objectIdMax, isLossAccepted, hasOrphans };
  const { self, kept } = await registerRestore(options, log, seen);
  await mirrorRestored(options, log);
  await endMovedWals(options, log, wal.moved, self);
  await options.onRestored?.(log.sql, metadata.clusterIdentity);
  return {
    clusterIdentity: metadata.clusterIdentity,
    snapshotIndex,
    mirroredIndex,
    mirroredAtMs,
    stateHash: rowSum.toString(16).padStart(16, "0"),
    streams,
    takenBack: takenBack.map(formatRegistration),
    walSegments: wal.segments,
    walBytes: wal.bytes,
    uncheckedWals: wal.unchecked.map(({ name }) => formatRegistration(name)),
    lostStreams: wal.lostStreams.slice(0, RESTORE_ITEMS_MAX),
    lostStreamCount: wal.lostStreams.length,
    objects: objects.found,
    orphanCount: objects.orphanCount,
    orphanBytes: objects.orphanBytes,
    problems: [...problems, ...obstacles.map((obstacle) => describeAccepted(obstacle, "--force"))],
    kept,
  };
}

/** The first process to append to the mirror wins the right to continue the log. */
async function mirrorRestored({ store, clusterId, clock, log, onProgress }: RestoreOptions, { sql, metadata }: RestoredLog): Promise<void> {
  onProgress({ step: "mirror", done: 0 });
  const mirror = new Mirror({ store, sql, metadata, clusterId, clock, log, onFatal: () => undefined });
  try {
    if (await mirror.cover(metadata.view.appliedIndex)) return;
  } catch (error) {
    if (isPicoError(error, "corrupt")) throw new MirrorAdvancedError(messageOf(error), { cause: error });
    throw error;
  }
  throw new PicoError("storage_failed", `the restored log could not be mirrored to ${store.description}; try again`, {});
}
