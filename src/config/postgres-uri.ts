/**
 * Parses Postgres URLs in libpq format: `postgres://user:password@host:port,host:port/database?name=value&...`.
 *
 * The user, password, database and values are percent-encoded. Unknown parameters are rejected, because a misspelled `sslmode`
 * would otherwise connect without verifying the server. Error messages show only the scheme of an invalid URL: if a part is missing
 * or not encoded, any other part may contain the password.
 */
import { PicoError } from "../lib/errors.ts";
import { POSTGRES_COMMIT_MODES, POSTGRES_TLS_MODES, type PostgresConfig, type PostgresTls } from "../sql/postgres/config.ts";
import { assertBucketId, hideCredentials, readWalParameters, WAL_EXTRA_CONNECTIONS } from "./bucket-uri.ts";
import { POSTGRES_CONNECTIONS_MAX } from "./limits.ts";
import type { WalSettings } from "./settings.ts";

/** The time allowed for a new connection to become usable. */
const POSTGRES_CONNECT_TIMEOUT_MS_DEFAULT = 5000;
const POSTGRES_CONNECT_TIMEOUT_MS_MAX = 60_000;
/** The pool size of one node, not counting the connections for notifications and heartbeats. */
const POSTGRES_CONNECTIONS_DEFAULT = 4;

const PORT_DEFAULT = 5432;
const HOSTS_MAX = 16;
const PARAMETERS = [
  "sslmode",
  "sslrootcert",
  "sslcert",
  "sslkey",
  "connect_timeout",
  "max",
  "application_name",
  "synchronousCommit",
  "target_session_attrs",
] as const;
type ParameterName = (typeof PARAMETERS)[number];
/** Reading a snapshot can hold one connection for minutes, and other queries must continue. */
const CONNECTIONS_MIN = 2;
/** Only the primary accepts writes, so any other value is a mistake. */
const SESSION_ATTRIBUTES = ["primary", "read-write"] as const;
/** The server truncates longer application names. */
const NAME_CHARACTERS_MAX = 63;

export function isPostgresUrl(text: string): boolean {
  return /^postgres(ql)?:/.test(text);
}

/** Redacts an unexpected argument for an error message, in case it is a Postgres URL. */
export function hidePostgresUrl(argument: string): string {
  return argument.replace(/(postgres(?:ql)?:).*$/is, "$1***");
}

/** Throws `settings`, naming `flag`. `resolvePath` makes the path of a certificate absolute. */
export function postgresConfigFromUrl(text: string, flag: string, resolvePath: (path: string) => string): PostgresConfig {
  const invalid: ErrorFactory = (why) =>
    new PicoError("settings", `unsupported ${flag} ${JSON.stringify(hideCredentials(text))}: ${why}`, { flag, isStartup: true });
  const form = /^postgres(?:ql)?:\/\/(?:([^@/?#]*)@)?([^@/?#]*)\/([^@/?#]*)(?:\?([^#]*))?$/.exec(text);
  if (form === null) {
    throw invalid("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE; percent-encode special characters in the user and password");
  }
  const [, credentials = "", hosts = "", database = "", query = ""] = form;
  const decode = (encoded: string) => decodePercent(encoded, invalid);
  const [user = "", password = null] =
    /^([^:]*)(?::(.*))?$/
      .exec(credentials)
      ?.slice(1)
      .map((part) => part ?? null) ?? [];
  if (user === null || user === "") throw invalid("the user is missing");
  if (database === "") throw invalid("the database name is missing");
  const parameters = new Parameters(query, decode, invalid);
  parameters.oneOf("target_session_attrs", SESSION_ATTRIBUTES);
  const connectSeconds = parameters.number("connect_timeout", 1, POSTGRES_CONNECT_TIMEOUT_MS_MAX / 1000);
  const name = parameters.text("application_name") ?? "pico";
  if (!/^[\x20-\x7e]+$/.test(name) || name.length > NAME_CHARACTERS_MAX) {
    throw invalid(`invalid application_name; expected 1 to ${NAME_CHARACTERS_MAX} printable ASCII characters`);
  }
  return {
    hosts: readHosts(hosts, invalid),
    database: decode(database),
    user: decode(user),
    password: password === null ? null : decode(password),
    tls: readTls(parameters, resolvePath, invalid),
    connectionsMax: parameters.number("max", CONNECTIONS_MIN, POSTGRES_CONNECTIONS_MAX) ?? POSTGRES_CONNECTIONS_DEFAULT,
    connectTimeoutMs: connectSeconds === null ? POSTGRES_CONNECT_TIMEOUT_MS_DEFAULT : connectSeconds * 1000,
    applicationName: name,
    synchronousCommit: parameters.oneOf("synchronousCommit", POSTGRES_COMMIT_MODES) ?? "on",
  };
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
  resolvePath: (path: string) => string,
): Extract<WalSettings, { kind: "postgres" }> | null {
  const [, idText = String(idDefault), url = ""] = /^(?:([+-]?\d{1,6})@)?(postgres(?:ql)?:.*)$/s.exec(text) ?? [];
  if (url === "") return null;
  const [base = "", query = ""] = url.split(/\?(.*)/s, 2);
  const isOwn = (pair: string) => WAL_PARAMETERS.includes(pair.split("=", 1)[0] ?? "");
  const pairs = query.split("&");
  const others = pairs.filter((pair) => !isOwn(pair)).join("&");
  const config = postgresConfigFromUrl(others === "" ? base : `${base}?${others}`, flag, resolvePath);
  const own = new Map(pairs.filter(isOwn).map((pair) => pair.split(/=(.*)/s, 2) as [string, string]));
  const parameters = readWalParameters({ parameters: own }, "postgres", flag);
  return {
    kind: "postgres",
    id: assertBucketId(Number(idText), flag),
    config: { ...config, connectionsMax: Math.max(config.connectionsMax, parameters.inFlightMax + WAL_EXTRA_CONNECTIONS) },
    isUnsafeAllowed: own.get("allowUnsafe") === "true",
    parameters,
  };
}

type ErrorFactory = (why: string) => PicoError;

function readHosts(text: string, invalid: ErrorFactory): PostgresConfig["hosts"] {
  const hosts = text.split(",").map((authority, at) => {
    const [, address, name, portText] = /^(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9._-]+))(?::(\d{1,5}))?$/.exec(authority) ?? [];
    const host = address ?? name;
    if (host === undefined)
      throw invalid(authority === "" ? "the host is missing" : `host ${at + 1} is invalid; expected HOST:PORT or [IPV6]:PORT`);
    const port = portText === undefined ? PORT_DEFAULT : Number(portText);
    if (port < 1 || port > 65_535) throw invalid(`the port of host ${at + 1} is invalid; expected 1 to 65535`);
    return { host, port };
  });
  if (hosts.length > HOSTS_MAX) throw invalid(`it lists ${hosts.length} hosts; the maximum is ${HOSTS_MAX}`);
  return hosts;
}

function readTls(parameters: Parameters, resolvePath: (path: string) => string, invalid: ErrorFactory): PostgresTls {
  const mode = parameters.oneOf("sslmode", POSTGRES_TLS_MODES) ?? "prefer";
  const file = (name: ParameterName) => {
    const path = parameters.text(name);
    return path === null ? null : resolvePath(path);
  };
  const isSystem = parameters.text("sslrootcert") === "system";
  const tls = {
    mode,
    rootCertificatePath: isSystem ? null : file("sslrootcert"),
    certificatePath: file("sslcert"),
    keyPath: file("sslkey"),
  };
  if ((tls.certificatePath === null) !== (tls.keyPath === null)) throw invalid("sslcert and sslkey must be given together");
  const hasFiles = isSystem || tls.rootCertificatePath !== null || tls.certificatePath !== null;
  if (hasFiles && (mode === "disable" || mode === "prefer"))
    throw invalid("certificates require sslmode=require, verify-ca or verify-full");
  if (isSystem && mode !== "verify-full") throw invalid("sslrootcert=system needs sslmode=verify-full");
  return tls;
}

class Parameters {
  readonly #values = new Map<string, string>();
  readonly #invalid: ErrorFactory;

  constructor(query: string, decode: (encoded: string) => string, invalid: ErrorFactory) {
    this.#invalid = invalid;
    for (const [at, pair] of query.split("&").entries()) {
      if (pair === "") continue;
      const [name = "", value = ""] = pair.split(/=(.*)/s, 2).map(decode);
      if (!(PARAMETERS as readonly string[]).includes(name)) {
        throw invalid(`parameter ${at + 1} is unknown; expected one of ${PARAMETERS.join(", ")}`);
      }
      if (this.#values.has(name)) throw invalid(`parameter ${name} is given twice`);
      if (value === "") throw invalid(`parameter ${name} is empty; give a value or omit it`);
      this.#values.set(name, value);
    }
  }

  text(name: ParameterName): string | null {
    return this.#values.get(name) ?? null;
  }

  oneOf<Choice extends string>(name: ParameterName, choices: readonly Choice[]): Choice | null {
    const text = this.text(name);
    const found = choices.find((choice) => choice === text);
    if (text !== null && found === undefined) throw this.#invalid(`parameter ${name} must be one of ${choices.join(", ")}`);
    return found ?? null;
  }

  number(name: ParameterName, min: number, max: number): number | null {
    const text = this.text(name);
    if (text === null) return null;
    const value = Number(text);
    if (!/^\d{1,9}$/.test(text) || value < min || value > max) {
      throw this.#invalid(`parameter ${name} must be an integer from ${min} to ${max}`);
    }
    return value;
  }
}

function decodePercent(encoded: string, invalid: ErrorFactory): string {
  let text: string;
  try {
    text = decodeURIComponent(encoded);
  } catch {
    throw invalid("it contains invalid percent-encoding; write a literal % as %25");
  }
  if (text.includes("\0")) throw invalid("it has a zero byte");
  return text;
}
