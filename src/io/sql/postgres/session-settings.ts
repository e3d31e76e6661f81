/** The server settings of every session. A statement sets them, because proxies and poolers drop or reject startup parameters. */
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { formatPostgresLocation, type PostgresConfig } from "./config.ts";
import type { PostgresConnection } from "./connection.ts";
import { serverErrorOf } from "./errors.ts";
import {
  POSTGRES_IDLE_TRANSACTION_MS,
  POSTGRES_LOCK_TIMEOUT_MS,
  POSTGRES_STATEMENT_TIMEOUT_MS,
  POSTGRES_TRANSACTION_TIMEOUT_MS,
} from "./limits.ts";
import { integer } from "./values.ts";

const FIXED_SETTINGS: Readonly<Record<string, string | number>> = {
  client_encoding: "UTF8",
  client_min_messages: "warning",
  statement_timeout: POSTGRES_STATEMENT_TIMEOUT_MS,
  lock_timeout: POSTGRES_LOCK_TIMEOUT_MS,
  idle_in_transaction_session_timeout: POSTGRES_IDLE_TRANSACTION_MS,
  // Before Postgres 17, no timeout covers the gap between executing a statement and receiving its Sync message, while locks are
  // still held. The idle time and the interval are in seconds.
  tcp_keepalives_idle: 5,
  tcp_keepalives_interval: 2,
  tcp_keepalives_count: 3,
  // Override database and user defaults. With stricter isolation, a read after taking a lock would see an older snapshot, and
  // `parseBytea` needs hex.
  default_transaction_isolation: "read committed",
  bytea_output: "hex",
};

/** `transaction_timeout` exists only from Postgres 17. */
const SET_TRANSACTION_TIMEOUT = `(SELECT set_config(name, '${POSTGRES_TRANSACTION_TIMEOUT_MS}', false) FROM pg_settings WHERE name = 'transaction_timeout')`;

/** The settings that the node relies on, which `options` must not change. */
export const POSTGRES_RESERVED_SETTINGS: readonly string[] = [
  ...Object.keys(FIXED_SETTINGS),
  "transaction_timeout",
  "synchronous_commit",
  "default_transaction_read_only",
];

/** SQLSTATEs for a setting that is unknown, has an invalid value, needs a privilege, or cannot be changed in a session. */
const REJECTED_SETTING_STATES = /^(42|22023|55P02)/;

/** Throws `incompatible` if the server rejects a setting from `options`. The driver's other errors are rethrown. */
export async function applySessionSettings(connection: PostgresConnection, config: PostgresConfig): Promise<void> {
  const own = { ...FIXED_SETTINGS, synchronous_commit: config.synchronousCommit, application_name: config.applicationName };
  const calls = [setCalls(Object.entries(own)), SET_TRANSACTION_TIMEOUT];
  if (config.presenceKey !== undefined) calls.push(`pg_advisory_lock_shared(${integer(config.presenceKey)})`);
  await connection.setUp(`SELECT ${calls.join(", ")}`);
  const given = config.options?.settings ?? [];
  if (given.length === 0) return;
  try {
    await connection.setUp(`SELECT ${setCalls(given)}`);
  } catch (error) {
    if (!REJECTED_SETTING_STATES.test(serverErrorOf(error)?.state ?? "")) throw error;
    const remedy = "correct options in the database URL, or PGOPTIONS";
    throw new PicoError("incompatible", `${formatPostgresLocation(config)} rejects a setting: ${messageOf(error)}; ${remedy}`, {}, error);
  }
}

function setCalls(settings: readonly (readonly [string, string | number])[]): string {
  return settings.map(([name, value]) => `set_config(${literal(name)}, ${literal(String(value))}, false)`).join(", ");
}

/** Bound parameters would cost another round trip. Hex digits are safe whatever the session's encoding and escape rules are. */
export function literal(text: string): string {
  return /^[\w .]*$/.test(text) ? `'${text}'` : `convert_from(decode('${Buffer.from(text).toString("hex")}', 'hex'), 'UTF8')`;
}
