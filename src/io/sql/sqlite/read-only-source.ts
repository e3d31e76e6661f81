/**
 * Read-only access, for backups, to a database file that another process may be writing. Reads never block the writer.
 *
 * Each call has its own connection, because a node may start or stop between two calls. While no node has the file open, a call creates
 * nothing next to it: the volume may be read-only, and files of another user would lock the node out.
 */
import type { Database } from "bun:sqlite";
import { LOG_PAGE_ROWS } from "../../../domain/limits.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import type { DatabaseDump, Heartbeat, LogPage, LogRow, SnapshotRow } from "../sql-store.ts";
import { hasSqliteWal, openSqliteImmutable, openSqliteReader } from "./open.ts";
import { readSqliteIdentity, readSqliteSecret } from "./schema.ts";
import { SqliteStatements } from "./statements.ts";
import { databaseError } from "./transaction.ts";

const DUMP_ATTEMPTS_MAX = 5;

/** Its methods throw `database_failed`, or `settings` if the file is not a PicoMQ database. */
export class ReadOnlySqliteSource {
  constructor(private readonly path: string) {}

  /** Whether a process has the file open, or had it open when it crashed. */
  get isInUse(): boolean {
    return hasSqliteWal(this.path);
  }

  /** Returns the snapshot and the log from there on, without the cluster secret. Blocks until done. */
  dump(): DatabaseDump {
    return this.#read((statements, database) => {
      const clusterIdentity = readSqliteIdentity(database);
      for (let attempt = 1; attempt <= DUMP_ATTEMPTS_MAX; attempt++) {
        const snapshotRows: SnapshotRow[] = [];
        const snapshotHead = statements.readSnapshot((rows) => void snapshotRows.push(...rows));
        const logRows = readLogFrom(statements, Math.max(1, snapshotHead.index));
        if (logRows !== null) return { clusterIdentity, snapshotHead, snapshotRows, logRows };
      }
      throw unavailable(`the command log in ${this.path} was truncated during every attempt to read it; try again`);
    });
  }

  async readLog(after: number, limit: number): Promise<LogPage> {
    return this.#read((statements) => statements.readLog(after, limit));
  }

  async rowIdAt(index: number): Promise<string | null> {
    return this.#read((statements) => statements.rowIdAt(index));
  }

  async readHeartbeats(): Promise<readonly Heartbeat[]> {
    return this.#read((statements) => statements.readHeartbeats());
  }

  /** Returns null if no node has stored one. */
  readSecret(): string | null {
    return this.#read((_, database) => readSqliteSecret(database));
  }

  #read<Result>(read: (statements: SqliteStatements, database: Database) => Result): Result {
    const { path } = this;
    let database: Database | null = null;
    try {
      database = this.isInUse ? openSqliteReader(path) : openSqliteImmutable(path);
      if (database.query("SELECT 1 FROM sqlite_schema WHERE name = 'pico_schema'").get() === null) {
        throw new PicoError("settings", `${path} is not a pico database; specify the node's metadata database`, { path, isStartup: true });
      }
      return read(new SqliteStatements(database, () => Date.now()), database);
    } catch (error) {
      throw databaseError(`reading ${path}`, error, path);
    } finally {
      database?.close();
    }
  }
}

/** Returns null if some of the rows have been truncated. */
function readLogFrom(statements: SqliteStatements, first: number): LogRow[] | null {
  const rows: LogRow[] = [];
  for (;;) {
    const next = first + rows.length;
    const page = statements.readLog(next - 1, LOG_PAGE_ROWS);
    if (page.first > next) return null;
    rows.push(...page.rows);
    if (page.rows.length === 0 || first + rows.length > page.head) return rows;
  }
}
