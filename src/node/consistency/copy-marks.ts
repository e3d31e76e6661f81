/**
 * Tells a copy from its original in the stores (`metadata/state/restores.ts`), whatever names those have. A *mark* says that a registration
 * belongs to a copy, and its text is the registration of the restore that made that copy.
 *
 * - The restore marks itself in the object store that it fills. The copy does not start on a store without that mark.
 * - Each run of the copy marks itself in its WAL's bucket or database, before it writes a segment. Two clusters that share that place then
 *   leave each other's WALs alone, and do not take them for a sign of lost commands.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { markerKey, type StoreMarker } from "../../engine/gc/markers.ts";
import { copyMarkKey, type WalStore } from "../../engine/wal/wal-store.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { decodeUtf8, utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { supports } from "../../metadata/commands/features.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { isRehearsal, lastRestore, markingRestore, runsSince } from "../../metadata/state/restores.ts";
import type { View } from "../../metadata/state/view.ts";
import { FIRST_MARKER_INDEX } from "./first-marker.ts";
import type { Obstacle } from "./obstacles.ts";

type MarkedWal = Pick<WalStore, "copyMarks">;

export interface CopyStoreDeps {
  readonly metadata: Pick<Metadata, "view">;
  readonly sql: Pick<SqlStore, "readLog">;
  readonly store: Pick<ObjectStore, "description" | "size">;
  readonly clusterId: string;
}

function markOf(restore: RegistrationEntry): Uint8Array {
  return utf8Encoder.encode(formatRegistration(restore.name));
}

/** Writes nothing if the store has the mark, so that a node can restart on a full store. */
export async function markStore(store: Pick<ObjectStore, "size" | "create">, clusterId: string, view: View): Promise<void> {
  const restore = markingRestore(view);
  if (restore === null) return;
  const key = copyMarkKey(clusterId, restore.name);
  if ((await store.size(key)) === null) await store.create(key, markOf(restore));
}

export async function markRun(wal: MarkedWal, view: View, self: RegistrationName): Promise<void> {
  const restore = lastRestore(view);
  if (restore !== null) await wal.copyMarks?.create(self, markOf(restore));
}

/** Whether a registration that the view does not know belongs to the original of this cluster, or to another copy. */
export async function isOfOtherCopy({ copyMarks }: MarkedWal, view: View, name: RegistrationName): Promise<boolean> {
  if (copyMarks === undefined) return false;
  const mark = await copyMarks.read(name);
  if (mark === null) return markingRestore(view) !== null;
  const restore = lastRestore(view);
  return restore === null || decodeUtf8(mark) !== formatRegistration(restore.name);
}

/** A WAL on a local disk has no marks. So of its `writers`, one that a copy does not know may be its own or its original's. */
export function findWalOfOriginal(
  wal: Pick<WalStore, "kind" | "description">,
  view: View,
  writers: readonly RegistrationName[],
): Obstacle[] {
  const unknown = writers.find((name) => view.registration(name) === null);
  if (unknown === undefined || wal.kind !== "local" || markingRestore(view) === null) return [];
  return unlessRehearsal(view, {
    kind: "other_store",
    message: `this cluster comes from a backup, and the WAL ${formatRegistration(unknown)} in ${wal.description} may be its original's`,
    remedy: "if so, give --wal an empty directory",
    consequence: "this copy takes those records and deletes that WAL, so an original that still exists loses them",
  });
}

/** `marker` is the store's highest. Throws the errors of the store and the database. */
export async function findStoreOfOriginal(deps: CopyStoreDeps, marker: StoreMarker | null): Promise<Obstacle[]> {
  const sign = await findSignOfOtherStore(deps, marker);
  if (sign === null) return [];
  return unlessRehearsal(deps.metadata.view, {
    kind: "other_store",
    message: `this database was restored into another store: ${deps.store.description} ${sign}`,
    remedy: "give --storage the location that pico restore was given",
    consequence: "this copy takes the store over and deletes objects there, which is right only if the original is permanently gone",
  });
}

/** Throws `settings` in a rehearsal, which no flag lets take a location of its original. */
function unlessRehearsal(view: View, obstacle: Obstacle): Obstacle[] {
  if (!isRehearsal(view)) return [obstacle];
  const message = `${obstacle.message}; ${obstacle.remedy}. A rehearsal cannot pass this with --accept-missing`;
  throw new PicoError("settings", message, { isStartup: true });
}

async function findSignOfOtherStore(deps: CopyStoreDeps, marker: StoreMarker | null): Promise<string | null> {
  const { metadata, store, clusterId } = deps;
  const restore = markingRestore(metadata.view);
  if (restore === null) return null;
  // If the restore of an earlier release left no mark, the copy's first start writes it.
  if (supports(restore, "copyMarks") || runsSince(metadata.view, restore).length > 0) {
    const key = copyMarkKey(clusterId, restore.name);
    return (await store.size(key)) === null ? `lacks ${key}` : null;
  }
  if (marker === null || !(await isMarkerOfOriginal(deps, restore, marker))) return null;
  return `holds ${markerKey(clusterId, marker.index)}, which the original cluster wrote before the restore`;
}

/** A restore copies no markers, and a node marks only an index that it has applied. So one below the restore's last row is the original's. */
async function isMarkerOfOriginal({ metadata, sql }: CopyStoreDeps, restore: RegistrationEntry, { index }: StoreMarker): Promise<boolean> {
  const { appliedIndex } = metadata.view;
  if (index === FIRST_MARKER_INDEX || index >= appliedIndex) return false;
  const [lastRow] = (await sql.readLog(appliedIndex - 1, 1)).rows;
  return lastRow?.index === appliedIndex && sameRegistration(lastRow.proposer, restore.name);
}
