/** Helpers for the Postgres test database. */
import type { Sql } from "postgres";
import { POSTGRES_DATABASE, POSTGRES_PASSWORD, POSTGRES_USER, type PostgresServer } from "../../../../scripts/postgres.ts";
import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { PostgresSession } from "../../../../src/io/sql/postgres/session.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { postgresConfigFromUrl } from "../../../../src/node/config/postgres-uri.ts";
import { eventually } from "../../../support/eventually.ts";

/** Returns the config that the CLI would parse from the server's URL. */
export function testPostgresConfig(server: PostgresServer, changes: Partial<PostgresConfig> = {}): PostgresConfig {
  return {
    hosts: [{ host: "127.0.0.1", port: server.port }],
    database: POSTGRES_DATABASE,
    user: POSTGRES_USER,
    password: POSTGRES_PASSWORD,
    tls: { mode: "prefer", rootCertificatePath: null, certificatePath: null, keyPath: null },
    connectionsMax: 4,
    connectTimeoutMs: 20_000,
    applicationName: "pico",
    synchronousCommit: "on",
    ...changes,
  };
}

/** Parses a connection string as the CLI would, with time to connect on a slow machine. */
export function configFromUrl(url: string, variables: Readonly<Record<string, string>> = {}): PostgresConfig {
  return postgresConfigFromUrl(url, "--meta-url", (path) => path, { PGCONNECT_TIMEOUT: "20", ...variables });
}

/** Runs a query in a new session. Returns its first row, or the error. */
export async function queryOnce(config: PostgresConfig, text = "SELECT true AS is_connected"): Promise<unknown> {
  let session: PostgresSession | null = null;
  try {
    session = await PostgresSession.open({ config, clock: systemClock });
    return (await session.query({ name: "query", mayCommit: false }, text))[0];
  } catch (error) {
    return error;
  } finally {
    await session?.close();
  }
}

/**
 * Returns how many blocks of our tables the server has accessed, a machine-independent measure of cost. Sessions flush their
 * statistics on exit, so this waits for them to end.
 */
export async function blocksTouched(admin: Sql): Promise<number> {
  await eventually(async () => (await admin`SELECT 1 FROM pg_stat_activity WHERE application_name = 'pico'`).length === 0);
  // This session stays open, so flush its statistics explicitly.
  await admin`SELECT pg_stat_force_next_flush()`;
  const [sum] = await admin<{ blocks: string }[]>`
    SELECT sum(heap_blks_hit + heap_blks_read + coalesce(idx_blks_hit + idx_blks_read, 0)) AS blocks
    FROM pg_statio_user_tables WHERE schemaname = 'pico'`;
  return Number(sum?.blocks);
}

/** Drops the schema, which is faster than creating a database per test. */
export async function clearDatabase(server: PostgresServer): Promise<void> {
  const client = server.client();
  try {
    await client`DROP SCHEMA IF EXISTS pico CASCADE`;
  } finally {
    await client.end();
  }
}
