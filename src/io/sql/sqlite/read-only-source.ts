/** Read-only access, for backups, to a database file that another process may be writing. Reads never block the writer. */
import { Database } from "bun:sqlite";
import fs from "node:fs";
import { PicoError } from "../../../lib/errors.ts";
import { LOG_PAGE_ROWS } from "../../../lib/limits.ts";
import type { LogRow } from "../sql-store.ts";
import { openSqliteReader } from "./open.ts";
import { readSqliteSecret } from "./schema.ts";
import { SqliteStatements } from "./statements.ts";
import { databaseError } from "./transaction.ts";

export class ReadOnlySqliteSource {
  readonly #path: string;
  readonly #database: Database;
  readonly #statements: SqliteStatements;

  /** Throws `database_failed`, or `settings` if the file is not a PicoMQ database. */
  constructor(path: string) {
    this.#path = path;
    this.#database = openSqliteReader(path);
    this.#statements = new SqliteStatements(this.#database, () => Date.now());
    try {
      this.#checkIsPicoDatabase();
    } catch (error) {
      this.#database.close();
      throw error;
    }
  }

  /**
   * Copies the committed state, without the cluster secret, to a new file. Syncs the file, but not its directory entry. Blocks until
   * done. Throws `database_failed` or `storage_full`.
   */
  copyTo(path: string): void {
    try {
      this.#database.query("VACUUM INTO ?").run(path);
      eraseSecret(path);
      // Windows syncs only files that are open for writing.
      const file = fs.openSync(path, "r+");
      try {
        fs.fsyncSync(file);
      } finally {
        fs.closeSync(file);
      }
    } catch (error) {
      throw databaseError(`copying ${this.#path} to ${path}`, error, this.#path);
    }
  }

  /** Returns the log rows above `after`, or null if some of them have been truncated. */
  readLogAbove(after: number): readonly LogRow[] | null {
    const rows: LogRow[] = [];
    for (let at = after; ; ) {
      const page = this.#statements.readLog(at, LOG_PAGE_ROWS);
      if (page.first > at + 1) return null;
      rows.push(...page.rows);
      const last = page.rows.at(-1);
      if (last === undefined || last.index >= page.head) return rows;
      at = last.index;
    }
  }

  /** Returns null if no node has stored one. */
  readSecret(): string | null {
    return readSqliteSecret(this.#database);
  }

  close(): void {
    this.#database.close();
  }

  #checkIsPicoDatabase(): void {
    let table: unknown;
    try {
      table = this.#database.query("SELECT 1 FROM sqlite_schema WHERE name = 'pico_schema'").get();
    } catch (error) {
      throw databaseError(`opening ${this.#path}`, error, this.#path);
    }
    if (table !== null) return;
    throw new PicoError("settings", `${this.#path} is not a pico database; specify the node's metadata database`, {
      path: this.#path,
      isStartup: true,
    });
  }
}

/** Without these settings, the bytes would stay in a free page and pass through a journal file. */
function eraseSecret(path: string): void {
  using copy = new Database(path);
  copy.run("PRAGMA secure_delete = ON; PRAGMA journal_mode = MEMORY; DROP TABLE IF EXISTS cluster_secret");
}
