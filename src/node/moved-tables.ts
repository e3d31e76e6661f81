/**
 * Reports the tables of deleted and expired streams that a move of the files root has left with their previous URLs. A node rewrites only
 * the tables that its metadata names, and a restore rewrites the others.
 */
import { messageOf } from "../lib/errors.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { MetadataLog } from "../metadata/metadata-log.ts";
import { needsMove } from "../services/export/iceberg/table-move.ts";
import { findFormerTables, isCopyOfTable, type ListedTableStore } from "./ops/backup/capture/former-tables.ts";

const MOVED_TABLES =
  "tables of deleted or expired streams still name their files at a previous location; to query them, " +
  "make that location a link to this one, or run pico backup and pico restore, which rewrites them";

/** Logs at most one warning. A table that cannot be read is passed over, because backups report it. */
export async function warnOfMovedTables(files: ListedTableStore, metadata: MetadataLog, log: Logger, stopping: AbortSignal): Promise<void> {
  const { tables } = await findFormerTables(files, metadata);
  for (const { directory, listedVersion } of tables) {
    if (stopping.aborted) return;
    if (listedVersion === 0) continue;
    try {
      const version = await directory.readVersion(listedVersion);
      if (isCopyOfTable(directory, version) || !(await needsMove(directory, version))) continue;
      log.warn(MOVED_TABLES, { example: directory.location, previous: version.root ?? "unknown" });
      return;
    } catch (error) {
      log.debug("cannot read the table of a deleted or expired stream", { table: directory.location, error: messageOf(error) });
    }
  }
}
