/** An application's database with the outbox's tables. */
import type { Sql } from "postgres";
import type { PostgresServer } from "../../../scripts/postgres.ts";
import { OUTBOX_TABLES_SQL } from "../../../src/io/sql/outbox/tables.ts";
import type { PostgresConfig } from "../../../src/io/sql/postgres/config.ts";
import { postgresConfigFromUrl } from "../../../src/node/config/postgres-uri.ts";

export interface LeftRow {
  readonly body: string | null;
  readonly error: string | null;
}

export function configOf(url: string): PostgresConfig {
  return postgresConfigFromUrl(url, "--outbox", (path) => path);
}

export class Application {
  readonly sql: Sql;
  readonly url: string;
  readonly #clients: Sql[] = [];

  private constructor(
    readonly server: PostgresServer,
    readonly database: string,
  ) {
    this.sql = this.connect();
    this.url = server.url(database);
  }

  static async create(server: PostgresServer, hasTables = true): Promise<Application> {
    const application = new Application(server, await server.makeDatabase());
    if (hasTables) await application.createTables();
    return application;
  }

  static async createWithEncoding(server: PostgresServer, encoding: string): Promise<Application> {
    await using first = await Application.create(server, false);
    const database = `${first.database}_encoded`;
    await first.sql.unsafe(`CREATE DATABASE ${database} TEMPLATE template0 ENCODING '${encoding}' LOCALE 'C'`);
    const application = new Application(server, database);
    await application.createTables();
    return application;
  }

  async createTables(): Promise<void> {
    await this.sql.unsafe(OUTBOX_TABLES_SQL);
  }

  /** Opens another session. */
  connect(): Sql {
    const client = this.server.client(this.database);
    this.#clients.push(client);
    return client;
  }

  /** Inserts one row for each body, which is its key too. */
  async insert(stream: string, bodies: readonly string[], sql = this.sql): Promise<void> {
    await sql`
      INSERT INTO pico_outbox (stream, key, body)
      SELECT ${stream}, body, body FROM json_array_elements_text(${JSON.stringify(bodies)}::text::json) body`;
  }

  /** The rows that are still in the table, by id. */
  async rows(): Promise<LeftRow[]> {
    return [...(await this.sql<LeftRow[]>`SELECT body, error FROM pico_outbox ORDER BY id`)];
  }

  async isDrained(): Promise<boolean> {
    const [found] = await this
      .sql`SELECT open = '{}' AND NOT EXISTS (SELECT FROM pico_outbox WHERE error IS NULL) AS is_drained FROM pico_outbox_state`;
    return found?.is_drained === true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.end({ timeout: 0 })));
  }
}

/** Returns `count` bodies that sort in their order. */
export function numbered(count: number, prefix = "row"): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}-${String(at).padStart(6, "0")}`);
}
