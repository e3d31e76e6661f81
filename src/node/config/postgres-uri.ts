/**
 * Reads a Postgres connection string as libpq does: `postgres://user:password@host:port,host:port/database?name=value&...`, or
 * `host=db user=pico ...`, with the `PG*` variables for what it leaves out.
 *
 * Error messages show only the scheme of an invalid URL: if a part is missing or not encoded, any other part may contain the password.
 */

import {
  isSocketDirectory,
  POSTGRES_COMMIT_MODES,
  type PostgresConfig,
  type PostgresHost,
  type PostgresOptions,
} from "../../io/sql/postgres/config.ts";
import { POSTGRES_RESERVED_SETTINGS } from "../../io/sql/postgres/session-settings.ts";
import { PicoError } from "../../lib/errors.ts";
import { assertBucketId, hideCredentials, readWalParameters, WAL_EXTRA_CONNECTIONS } from "./bucket-uri.ts";
import { POSTGRES_CONNECTIONS_MAX } from "./limits.ts";
import { type PostgresEnvironment, PostgresParameters } from "./postgres-parameters.ts";
import { type ErrorFactory, isKeywordString, type Pair, removeBackslashes, splitConnectionString } from "./postgres-syntax.ts";
import { readPostgresTls } from "./postgres-tls.ts";
import type { MetadataSettings, WalSettings } from "./settings.ts";

/** The time allowed for a new connection to become usable. */
const CONNECT_SECONDS_DEFAULT = 5;
const CONNECT_SECONDS_MAX = 60;
/** The largest `connect_timeout` that is read, although the node waits at most `CONNECT_SECONDS_MAX` before it tries again. */
const CONNECT_SECONDS_GIVEN_MAX = 86_400;
/** The pool size of one node, not counting the connections for notifications and heartbeats. */
const POSTGRES_CONNECTIONS_DEFAULT = 4;

const PORT_DEFAULT = 5432;
const HOSTS_MAX = 16;
/** A name, an IPv6 address with an optional zone, or a directory. */
const HOST = /^(?:[A-Za-z0-9._-]+|[0-9A-Fa-f.]*(?::[0-9A-Fa-f.]*){2,}(?:%[\w.-]+)?|\/.*)$/;
/** Reading a snapshot can hold one connection for minutes, and other queries must continue. */
const CONNECTIONS_MIN = 2;
/** The values that a primary satisfies. Only the primary accepts writes, so any other value is a mistake. */
const SESSION_ATTRIBUTES = ["primary", "read-write", "any"] as const;

type PathResolver = (path: string) => string;

/** Whether the text is meant as a Postgres connection string, in either form. */
export function isPostgresUrl(text: string): boolean {
  return /^postgres(ql)?:/.test(text) || isKeywordString(text);
}

/** Redacts an unexpected argument for an error message, in case it is a Postgres connection string. */
export function hidePostgresUrl(argument: string): string {
  return argument.replace(/(postgres(?:ql)?:|password\s*=).*$/is, "$1***");
}

/** Throws `settings`, naming `flag`. `resolvePath` makes the path of a certificate or password file absolute. */
export function postgresConfigFromUrl(
  text: string,
  flag: string,
  resolvePath: PathResolver,
  environment: PostgresEnvironment = {},
): PostgresConfig {
  const invalid = errorFactory(text, flag);
  return readConfig(new PostgresParameters(splitConnectionString(text, invalid), environment, invalid, []), resolvePath, environment);
}

/**
 * Prisma's parameters, because the outbox is often given the application's URL. All but `schema` tune Prisma's own pool, and are ignored.
 * So is `row_security`, which the relay sets according to the tables' policies.
 */
const OUTBOX_PARAMETERS: readonly string[] = [
  "schema",
  "connection_limit",
  "pool_timeout",
  "socket_timeout",
  "statement_cache_size",
  "max_connection_lifetime",
  "max_idle_connection_lifetime",
  "row_security",
];

/** Like `postgresConfigFromUrl`, for the application's database. `schema` replaces the search path. */
export function outboxConfigFromUrl(
  text: string,
  flag: string,
  resolvePath: PathResolver,
  environment: PostgresEnvironment,
): PostgresConfig {
  const invalid = errorFactory(text, flag);
  const split = splitConnectionString(text, invalid);
  const config = readConfig(new PostgresParameters(split, environment, invalid, OUTBOX_PARAMETERS), resolvePath, environment);
  const [schema, repeated] = split.parameters.filter(([name]) => name === "schema").map(([, value]) => value);
  if (schema === undefined) return config;
  if (repeated !== undefined) throw invalid("parameter schema is given twice");
  if (schema === "") throw invalid("parameter schema is empty; give a value or omit it");
  const { settings = [], startup = "" } = config.options ?? {};
  const quoted = `"${schema.replaceAll('"', '""')}"`;
  return { ...config, options: { settings: [...settings, ["search_path", quoted]], startup } };
}

/** The WAL's own parameters. `segments` and `segmentBytes` size a ring buffer in other programs; they are accepted and ignored. */
const WAL_PARAMETERS: readonly string[] = [
  "linger",
  "batchInterval",
  "maxBytesInBatch",
  "maxInflight",
  "maxUnflushedBytes",
  "segments",
  "segmentBytes",
  "allowUnsafe",
];

/** Parses `[id@]postgres://…` with both WAL and connection parameters. Returns null for any other scheme. Throws `settings`. */
export function postgresWalFromUri(
  text: string,
  idDefault: number,
  flag: string,
  resolvePath: PathResolver,
  environment: PostgresEnvironment = {},
): Extract<WalSettings, { kind: "postgres" }> | null {
  const [, idText = String(idDefault), url = ""] = /^(?:([+-]?\d{1,6})@)?(.*)$/s.exec(text) ?? [];
  if (!isPostgresUrl(url)) return null;
  const invalid = errorFactory(url, flag);
  const split = splitConnectionString(url, invalid);
  const config = readConfig(new PostgresParameters(split, environment, invalid, WAL_PARAMETERS), resolvePath, environment);
  const own = new Map(split.parameters.filter(([name]) => WAL_PARAMETERS.includes(name)));
  return postgresWal(assertBucketId(Number(idText), flag), config, own, flag);
}

/** Parses `meta[?name=value&…]`, a WAL in the database of `--meta-url`. Returns null for any other text. Throws `settings`. */
export function metadataWalFromUri(text: string, id: number, flag: string, metadata: MetadataSettings): WalSettings | null {
  if (text !== "meta" && !text.startsWith("meta?")) return null;
  const invalid = (why: string) => new PicoError("settings", `cannot use ${flag} meta: ${why}`, { flag, isStartup: true });
  if (metadata.kind !== "postgres") throw invalid(`the metadata is in SQLite; set --meta-url to a Postgres database, or omit ${flag}`);
  const own = new Map(new URLSearchParams(text.slice("meta".length)));
  if (own.keys().some((name) => !WAL_PARAMETERS.includes(name))) {
    throw invalid(`it takes only the parameters ${WAL_PARAMETERS.join(", ")}; put those of the connection in --meta-url`);
  }
  return postgresWal(id, metadata.config, own, flag);
}

function postgresWal(
  id: number,
  config: PostgresConfig,
  own: ReadonlyMap<string, string>,
  flag: string,
): Extract<WalSettings, { kind: "postgres" }> {
  const parameters = readWalParameters({ parameters: own }, "postgres", flag);
  return {
    kind: "postgres",
    id,
    config: { ...config, connectionsMax: Math.max(config.connectionsMax, parameters.inFlightMax + WAL_EXTRA_CONNECTIONS) },
    isUnsafeAllowed: own.get("allowUnsafe") === "true",
    parameters,
  };
}

function errorFactory(text: string, flag: string): ErrorFactory {
  const shown = JSON.stringify(isKeywordString(text) ? "***" : hideCredentials(text));
  return (why) => new PicoError("settings", `unsupported ${flag} ${shown}: ${why}`, { flag, isStartup: true });
}

function readConfig(parameters: PostgresParameters, resolvePath: PathResolver, environment: PostgresEnvironment): PostgresConfig {
  const user = parameters.text("user") ?? (environment.USER || null);
  if (user === null) throw parameters.invalid("the user is missing; give it in the URL or in PGUSER");
  const hosts = readHosts(parameters);
  // libpq would take the user's name. But a URL that ends early may have a piece of its password in place of the host.
  const database = parameters.text("dbname");
  if (database === null) throw parameters.invalid("the database name is missing; end the URL with /DATABASE, or set PGDATABASE");
  // These parts appear in messages.
  if ([user, database, ...hosts.map(({ host }) => host)].some((part) => /password\s*=|:\/\//i.test(part))) {
    throw parameters.invalid("the user, host or database contains a parameter or a URL; in a URL, put ? before the first parameter");
  }
  parameters.oneOf("target_session_attrs", SESSION_ATTRIBUTES);
  const connectSeconds = parameters.number("connect_timeout", 0, CONNECT_SECONDS_GIVEN_MAX) ?? CONNECT_SECONDS_DEFAULT;
  const hasSocket = hosts.some(({ host }) => isSocketDirectory(host));
  return {
    hosts,
    database,
    user,
    password: parameters.text("password"),
    passwordFile: readPasswordFile(parameters, resolvePath, environment),
    options: readOptions(parameters),
    tls: readPostgresTls(parameters, hasSocket, resolvePath),
    connectionsMax: parameters.number("max", CONNECTIONS_MIN, POSTGRES_CONNECTIONS_MAX) ?? POSTGRES_CONNECTIONS_DEFAULT,
    // Zero means no limit.
    connectTimeoutMs: Math.min(connectSeconds || CONNECT_SECONDS_MAX, CONNECT_SECONDS_MAX) * 1000,
    applicationName: parameters.text("application_name") ?? parameters.text("fallback_application_name") ?? "pico",
    synchronousCommit: parameters.oneOf("synchronousCommit", POSTGRES_COMMIT_MODES) ?? "on",
  };
}

function readHosts(parameters: PostgresParameters): PostgresHost[] {
  const { invalid } = parameters;
  const hosts = (parameters.text("host") ?? "").split(",");
  const ports = (parameters.text("port") ?? "").split(",");
  if (hosts.length > HOSTS_MAX) throw invalid(`it lists ${hosts.length} hosts; the maximum is ${HOSTS_MAX}`);
  if (ports.length > 1 && ports.length !== hosts.length) throw invalid("give one port for all hosts, or one for each");
  const source = (name: "host" | "port") => (parameters.isGiven(name) ? "" : ` in ${parameters.origin(name)}`);
  return hosts.map((host, at) => {
    if (host === "")
      throw invalid("the host is missing; give it in the URL or in PGHOST, or a socket's directory as ?host=/var/run/postgresql");
    if (!HOST.test(host)) throw invalid(`host ${at + 1}${source("host")} is invalid; expected a name, an address or an absolute directory`);
    const portText = ports[ports.length === 1 ? 0 : at] || String(PORT_DEFAULT);
    const port = /^\d+$/.test(portText) ? Number(portText) : 0;
    if (port < 1 || port > 65_535) throw invalid(`the port of host ${at + 1}${source("port")} is invalid; expected 1 to 65535`);
    return { host, port };
  });
}

function readPasswordFile(
  parameters: PostgresParameters,
  resolvePath: PathResolver,
  { HOME }: PostgresEnvironment,
): PostgresConfig["passwordFile"] {
  const path = parameters.text("passfile");
  if (path !== null) return { path: resolvePath(path), isRequired: true };
  return HOME ? { path: resolvePath(`${HOME}/.pgpass`), isRequired: false } : undefined;
}

/** Words are separated by spaces, and `\` escapes. A setting is `-c name=value`, `-cname=value` or `--name=value`. */
function readOptions(parameters: PostgresParameters): PostgresOptions | undefined {
  const text = parameters.text("options");
  if (text === null) return undefined;
  const invalid = (why: string) => parameters.invalid(`${parameters.origin("options")} ${why}`);
  const settings: Pair[] = [];
  const startup: string[] = [];
  for (const [, prefix, word = ""] of text.matchAll(/(-c\s*|--)?((?:\\.|\S)+)/gs)) {
    if (prefix === undefined) {
      startup.push(word);
      continue;
    }
    const [, spelling, value = ""] = /^([\w.-]+)=(.*)$/s.exec(removeBackslashes(word)) ?? [];
    if (spelling === undefined) throw invalid("is invalid; expected -c NAME=VALUE, with %20 for a space in a URL");
    const name = spelling.replaceAll("-", "_").toLowerCase();
    if (POSTGRES_RESERVED_SETTINGS.includes(name)) {
      throw invalid(
        `sets ${name}, which the node controls; ${name === "synchronous_commit" ? "use synchronousCommit instead" : "remove it"}`,
      );
    }
    settings.push([name, value]);
  }
  return { settings, startup: startup.join(" ") };
}
