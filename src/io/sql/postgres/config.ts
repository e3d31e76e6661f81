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
  /** Decrypts the key. Must not be logged. */
  readonly keyPassword?: string | undefined;
  /** @default "TLSv1.2" */
  readonly versionMin?: "TLSv1.3" | undefined;
  /** Whether TLS starts without asking the server first, which needs Postgres 17. @default false */
  readonly isDirect?: boolean | undefined;
}

export interface PostgresHost {
  /** A host name, an address (IPv6 without brackets), or the absolute path of the directory that holds a Unix socket. */
  readonly host: string;
  readonly port: number;
}

/** libpq's `options`, in two parts. */
export interface PostgresOptions {
  /** Server settings as names and values, in order. They are set after connecting, so that no proxy can drop them. */
  readonly settings: readonly (readonly [string, string])[];
  /** The other words, which go in the startup message. Proxies route by them, as with `endpoint=ID`. May be empty. */
  readonly startup: string;
}

export interface PostgresConfig {
  /** At least one. They are tried in order until the primary is found. */
  readonly hosts: readonly PostgresHost[];
  readonly database: string;
  readonly user: string;
  /** Must not be logged. Null if none was given. */
  readonly password: string | null;
  /** A file in the format of `.pgpass`, used if `password` is null. Unless it is required, it may be missing. */
  readonly passwordFile?: { readonly path: string; readonly isRequired: boolean } | undefined;
  readonly options?: PostgresOptions | undefined;
  readonly tls: PostgresTls;
  /** Pool size, excluding the LISTEN connection and the heartbeat connection. @default 4 */
  readonly connectionsMax: number;
  /** Time allowed for establishing a connection, across all hosts. @default 5000 */
  readonly connectTimeoutMs: number;
  /** Shown in `pg_stat_activity`. @default "pico" */
  readonly applicationName: string;
  /** @default "on" */
  readonly synchronousCommit: (typeof POSTGRES_COMMIT_MODES)[number];
  /** An advisory lock that every session holds in shared mode. @default none */
  readonly presenceKey?: number | undefined;
}

export function isSocketDirectory(host: string): boolean {
  return host.startsWith("/");
}

/** For messages: `postgres://host:port/database`, without user and password. */
export function formatPostgresLocation({ hosts, database }: Pick<PostgresConfig, "hosts" | "database">): string {
  const authorities = hosts.map(({ host, port }) => `${formatHost(host)}:${port}`);
  return `postgres://${authorities.join(",")}/${database}`;
}

function formatHost(host: string): string {
  if (isSocketDirectory(host)) return encodeURIComponent(host);
  return host.includes(":") ? `[${host}]` : host;
}
