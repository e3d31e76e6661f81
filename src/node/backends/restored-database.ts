/**
 * Keeps a database that was restored from a backup off the store of its original, whose identity and earlier commands it shares.
 *
 * A restore needs a store without markers, and copies none. A node later marks the index that it has applied, which is at least the
 * restore's last. So while the log still ends with the restore, any marker below its end, other than the first marker, is the original's.
 * The index of the restore is not recorded, so nothing is checked once a node has registered.
 */
import { markerKey, type StoreMarker } from "../../engine/gc/markers.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { PicoError } from "../../lib/errors.ts";
import { sameRegistration } from "../../lib/identity/registration.ts";
import { RESTORE_WAL } from "../../lib/identity/wal-identity.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { FIRST_MARKER_INDEX } from "./first-marker.ts";

export interface RestoredDatabaseDeps {
  readonly metadata: Pick<Metadata, "view">;
  readonly sql: Pick<SqlStore, "readLog">;
  readonly store: Pick<ObjectStore, "description">;
}

/** `marker` is the store's highest. Throws `corrupt`, and the errors of the database. */
export async function assertNotStoreOfOriginal({ metadata, sql, store }: RestoredDatabaseDeps, marker: StoreMarker): Promise<void> {
  const { appliedIndex } = metadata.view;
  if (marker.index === FIRST_MARKER_INDEX || marker.index >= appliedIndex) return;
  const restores = [...metadata.view.registrations()].filter(({ wal }) => wal.description === RESTORE_WAL);
  if (restores.length === 0) return;
  const [lastRow] = (await sql.readLog(appliedIndex - 1, 1)).rows;
  if (lastRow?.index !== appliedIndex || !restores.some(({ name }) => sameRegistration(name, lastRow.proposer))) return;
  throw new PicoError(
    "corrupt",
    `this database was restored into another store: ${store.description} holds ${markerKey(marker.clusterId, marker.index)}, which the original cluster wrote before the restore. Nothing was changed. Give --storage the location that pico restore was given. Only if the original is permanently gone, and the restored objects were copied here, start once with --accept-missing`,
    { where: "the database" },
  );
}
