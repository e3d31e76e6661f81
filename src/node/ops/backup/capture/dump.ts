/** Loads a copied database and copied WALs into memory, where they can be read and changed as a node would. */

import { sameRegistration } from "../../../../domain/identity/registration.ts";
import { inspectWal, type ReadableWal, type TakenWal } from "../../../../engine/recovery/wal-takeover.ts";
import type { DatabaseDump, LogRow, SnapshotRow, SqlStore } from "../../../../io/sql/sql-store.ts";
import { SQLITE_MEMORY_PATH } from "../../../../io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../../io/sql/sqlite/sqlite-store.ts";
import { assert } from "../../../../lib/assert.ts";
import { MetadataLog } from "../../../../metadata/metadata-log.ts";
import type { RegistrationEntry } from "../../../../metadata/state/entries.ts";
import type { CopiedSegment } from "../core/archive-format.ts";
import type { CopyDeps } from "../core/setup.ts";

const PAGE_ROWS = 1000;

export class LoadedDump {
  private constructor(
    private readonly original: DatabaseDump,
    private readonly sql: SqlStore,
    readonly metadata: MetadataLog,
  ) {}

  /** Verifies the dump as a node's start does. */
  static async open({ clock, random, log }: CopyDeps, dump: DatabaseDump): Promise<LoadedDump> {
    const sql = new SqliteStore({ path: SQLITE_MEMORY_PATH, clock });
    try {
      await importDump(sql, dump);
      const onFatal = (error: unknown) => log.error("failed to apply the copied metadata", { error });
      return new LoadedDump(dump, sql, await MetadataLog.open({ store: sql, clock, random, logger: log, onFatal }));
    } catch (error) {
      await sql.close();
      throw error;
    }
  }

  /** Applies the rows that the live database has added. Returns false if it has already truncated some of them. */
  async catchUpWith(live: Pick<SqlStore, "readLog">): Promise<boolean> {
    const logRows = await readLogAbove(live, this.metadata.view.appliedIndex);
    if (logRows === null) return false;
    await this.sql.importPart({ snapshotRows: [], snapshotHead: null, logRows });
    await this.metadata.catchUp();
    return true;
  }

  /** Returns the dump with all rows that have been added since it was loaded. */
  async toDump(): Promise<DatabaseDump> {
    const { logRows, snapshotHead } = this.original;
    const added = await readLogAbove(this.sql, logRows.at(-1)?.index ?? snapshotHead.index);
    assert(added !== null, "nothing truncates the copy's log");
    return { ...this.original, logRows: [...logRows, ...added] };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.metadata.stop();
    await this.sql.close();
  }
}

/** Fills a new database, in parts that are small enough for the timeout of a call. */
export async function importDump(sql: SqlStore, { clusterIdentity, snapshotHead, snapshotRows, logRows }: DatabaseDump): Promise<void> {
  await sql.open(clusterIdentity);
  for (let at = 0; at < snapshotRows.length; at += PAGE_ROWS) {
    await sql.importPart({ snapshotRows: snapshotRows.slice(at, at + PAGE_ROWS), snapshotHead: null, logRows: [] });
  }
  await sql.importPart({ snapshotRows: [], snapshotHead, logRows: [] });
  for (let at = 0; at < logRows.length; at += PAGE_ROWS) {
    await sql.importPart({ snapshotRows: [], snapshotHead: null, logRows: logRows.slice(at, at + PAGE_ROWS) });
  }
}

/** Reads a whole database that no node uses. */
export async function readDump(sql: SqlStore, clusterIdentity: string): Promise<DatabaseDump> {
  const snapshotRows: SnapshotRow[] = [];
  const snapshotHead = await sql.readSnapshot((rows) => void snapshotRows.push(...rows));
  // A node verifies the snapshot against the row at its index.
  const logRows = await readLogAbove(sql, Math.max(0, snapshotHead.index - 1));
  assert(logRows !== null, "the log has the rows from its snapshot on");
  return { clusterIdentity, snapshotHead, snapshotRows, logRows };
}

/** A recovery replays from the position of the fence, even if more has been uploaded since. */
export function positionOf({ fencedNumber, committedNumber }: RegistrationEntry): number {
  return fencedNumber ?? committedNumber;
}

/** Returns what a recovery of the registration would replay. Without `allowsHoles`, it throws `corrupt` if a durable segment is lost. */
export async function loadWal(
  { clock, random }: CopyDeps,
  entry: RegistrationEntry,
  segments: readonly CopiedSegment[],
  { allowsHoles = false }: { readonly allowsHoles?: boolean } = {},
): Promise<TakenWal> {
  const own = new Map(segments.filter(({ name }) => sameRegistration(name, entry.name)).map(({ number, bytes }) => [number, bytes]));
  // It returns the segments themselves. A store in memory would copy them, and they are the largest thing that a backup holds.
  const store: ReadableWal = {
    description: "the backup",
    kind: "object",
    list: async (_, above) => [...own.keys()].filter((number) => number > above).sort((left, right) => left - right),
    read: async (_, number) => own.get(number) ?? null,
  };
  const reportedNumber = allowsHoles ? null : 0;
  return inspectWal({ store, clock, random, registration: entry.name, position: positionOf(entry), reportedNumber });
}

/** Returns null if some of those rows have been truncated. */
export async function readLogAbove(sql: Pick<SqlStore, "readLog">, index: number): Promise<LogRow[] | null> {
  const rows: LogRow[] = [];
  for (;;) {
    const page = await sql.readLog(index + rows.length, PAGE_ROWS);
    if (page.first > index + rows.length + 1) return null;
    rows.push(...page.rows);
    if (index + rows.length >= page.head) return rows;
  }
}
