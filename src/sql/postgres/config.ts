/** The location and connection settings of a Postgres database. */

/**
 * The `sslmode` values of libpq. `prefer` uses TLS if the server offers it and `require` insists on TLS; neither verifies the
 * server. `verify-ca` requires a certificate from a trusted authority, and `verify-full` also checks the host name.
 */
export const POSTGRES_TLS_MODES = ["disable", "prefer", "require", "verify-ca", "verify-full"] as const;

/** The allowed `synchronous_commit` values. `off` is excluded, because a power failure would lose acknowledged changes. */
export const POSTGRES_COMMIT_MODES = ["on", "remote_write", "remote_apply", "local"] as const;

export interface PostgresTls {
  readonly mode: (typeof POSTGRES_TLS_MODES)[number];
  /** Absolute paths of PEM files. Null means the system's CA certificates, or no client certificate. */
  readonly rootCertificatePath: string | null;
  readonly certificatePath: string | null;
  readonly keyPath: string | null;
}

export interface PostgresConfig {
  /** At least one host name or address (IPv6 without brackets). They are tried in order until the primary is found. */
  readonly hosts: readonly { readonly host: string; readonly port: number }[];
  readonly database: string;
  readonly user: string;
  /** Must not be logged. Null if the server needs no password. */
  readonly password: string | null;
  readonly tls: PostgresTls;
  /** Pool size, excluding the LISTEN connection and the heartbeat connection. @default 4 */
  readonly connectionsMax: number;
  /** Time allowed for establishing a connection, across all hosts. @default 5000 */
  readonly connectTimeoutMs: number;
  /** Shown in `pg_stat_activity`. @default "pico" */
  readonly applicationName: string;
  /** @default "on" */
  readonly synchronousCommit: (typeof POSTGRES_COMMIT_MODES)[number];
}

/** For messages: `postgres://host:port/database`, without user and password. */
export function formatPostgresLocation({ hosts, database }: Pick<PostgresConfig, "hosts" | "database">): string {
  const authorities = hosts.map(({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`);
  return `postgres://${authorities.join(",")}/${database}`;
}
