/**
 * The parameters of a Postgres connection, from the connection string or else from libpq's environment variables.
 *
 * Unknown parameters are rejected, because a misspelled `sslmode` would otherwise connect without verifying the server. They are
 * reported by position, since the name may be a piece of a password. Values are never shown.
 */
import type { ConnectionString, ErrorFactory } from "./postgres-syntax.ts";

export type PostgresEnvironment = Readonly<Record<string, string | undefined>>;

/** Each parameter that is honoured, and its variable. */
const SUPPORTED = {
  sslmode: "PGSSLMODE",
  sslrootcert: "PGSSLROOTCERT",
  sslcert: "PGSSLCERT",
  sslkey: "PGSSLKEY",
  sslpassword: null,
  sslnegotiation: "PGSSLNEGOTIATION",
  ssl_min_protocol_version: "PGSSLMINPROTOCOLVERSION",
  ssl: null,
  requiressl: "PGREQUIRESSL",
  channel_binding: "PGCHANNELBINDING",
  host: "PGHOST",
  port: "PGPORT",
  dbname: "PGDATABASE",
  user: "PGUSER",
  password: "PGPASSWORD",
  passfile: "PGPASSFILE",
  options: "PGOPTIONS",
  connect_timeout: "PGCONNECT_TIMEOUT",
  application_name: "PGAPPNAME",
  fallback_application_name: null,
  target_session_attrs: "PGTARGETSESSIONATTRS",
  max: null,
  synchronousCommit: null,
} as const;
export type ParameterName = keyof typeof SUPPORTED;

/** Hints for other drivers that consoles add. They mean nothing to the server. */
const IGNORED: readonly string[] = ["supa", "pgbouncer", "uselibpqcompat"];
/** An empty value of these overrides the variable. Any other is probably a shell variable that was not set. */
const MAY_BE_EMPTY: readonly string[] = ["password", "options"];

interface Limitation {
  readonly variable?: string;
  /** The values that describe what the node does anyway. */
  readonly accepts?: RegExp;
  readonly remedy: string;
}

const NO_GSS = "GSSAPI is not supported; remove it, and use a password or a client certificate with sslmode=verify-full";
const NO_CRL = "revocation lists are not checked; remove it, and trust only the current CA with sslrootcert";
const KEEPALIVES = "the node sets its own keepalives and timeouts; remove it";

/** Parameters of libpq and of other drivers that cannot be honoured. */
const LIMITATIONS: Readonly<Record<string, Limitation>> = {
  hostaddr: { variable: "PGHOSTADDR", remedy: "give the name or address as the host instead" },
  service: { variable: "PGSERVICE", remedy: "service files are not read; put the service's parameters in the URL instead" },
  require_auth: {
    variable: "PGREQUIREAUTH",
    remedy: "the server chooses the method; remove it, and verify the server with sslmode=verify-full",
  },
  requirepeer: {
    variable: "PGREQUIREPEER",
    remedy: "the socket's owner is not checked; remove it, and restrict who can write to its directory",
  },
  gssencmode: { variable: "PGGSSENCMODE", accepts: /^(disable|prefer)$/, remedy: NO_GSS },
  gssdelegation: { accepts: /^0$/, remedy: NO_GSS },
  gsslib: { remedy: NO_GSS },
  krbsrvname: { remedy: NO_GSS },
  sslcrl: { variable: "PGSSLCRL", remedy: NO_CRL },
  sslcrldir: { variable: "PGSSLCRLDIR", remedy: NO_CRL },
  sslcertmode: { variable: "PGSSLCERTMODE", accepts: /^allow$/, remedy: "a certificate is sent if sslcert is given; remove it" },
  sslsni: { variable: "PGSSLSNI", accepts: /^1$/, remedy: "the host name is always sent; remove it, or connect to an IP address" },
  sslcompression: { accepts: /^0$/, remedy: "TLS compression is not supported; remove it" },
  ssl_max_protocol_version: { variable: "PGSSLMAXPROTOCOLVERSION", accepts: /^TLSv1\.3$/, remedy: "TLS 1.3 is always offered; remove it" },
  min_protocol_version: { accepts: /^3\.0$/, remedy: "the node speaks protocol 3.0; remove it" },
  max_protocol_version: { accepts: /^(3\.\d|latest)$/, remedy: "the node speaks protocol 3.0; remove it" },
  load_balance_hosts: { accepts: /^disable$/, remedy: "only the primary is used, and hosts are tried in order; remove it" },
  client_encoding: { accepts: /^(utf-?8|auto)$/i, remedy: "the node uses UTF8; remove it" },
  replication: { accepts: /^(0|false|off|no)$/, remedy: "the node needs an ordinary connection; remove it" },
  keepalives: { accepts: /^1$/, remedy: KEEPALIVES },
  keepalives_idle: { remedy: KEEPALIVES },
  keepalives_interval: { remedy: KEEPALIVES },
  keepalives_count: { remedy: KEEPALIVES },
  tcp_user_timeout: { remedy: KEEPALIVES },
  pool_timeout: { remedy: KEEPALIVES },
  connection_limit: { remedy: "use max instead" },
  schema: { remedy: "the node always uses the schema pico; remove it" },
};

export class PostgresParameters {
  readonly invalid: ErrorFactory;
  readonly #given: Map<string, string>;
  readonly #environment: PostgresEnvironment;

  /** `otherNames` are parameters that the caller reads itself. */
  constructor(text: ConnectionString, environment: PostgresEnvironment, invalid: ErrorFactory, otherNames: readonly string[]) {
    this.invalid = invalid;
    this.#environment = environment;
    const named = new Map<string, string>();
    const known = [...Object.keys(SUPPORTED), ...otherNames];
    for (const [at, [name, value]] of text.parameters.entries()) {
      if (IGNORED.includes(name) || otherNames.includes(name)) continue;
      if (!known.includes(name) && !Object.hasOwn(LIMITATIONS, name)) {
        throw invalid(`parameter ${at + 1} is unknown; expected one of ${known.join(", ")}`);
      }
      if (named.has(name)) throw invalid(`parameter ${name} is given twice`);
      if (value === "" && !MAY_BE_EMPTY.includes(name)) throw invalid(`parameter ${name} is empty; give a value or omit it`);
      named.set(name, value);
    }
    this.#given = new Map([...text.parts, ...named]);
    for (const [name, { variable, accepts, remedy }] of Object.entries(LIMITATIONS)) {
      const value = this.#read(name, variable);
      if (value !== null && !accepts?.test(value)) throw invalid(`${this.#origin(name, variable)} cannot be honoured: ${remedy}`);
    }
  }

  /** Whether the connection string itself has the parameter. */
  isGiven(name: ParameterName): boolean {
    return this.#given.has(name);
  }

  /** For messages: `parameter sslmode`, or `PGSSLMODE` if the value comes from there. */
  origin(name: ParameterName): string {
    return this.#origin(name, SUPPORTED[name]);
  }

  text(name: ParameterName): string | null {
    return this.#read(name, SUPPORTED[name]);
  }

  oneOf<Choice extends string>(name: ParameterName, choices: readonly Choice[]): Choice | null {
    const text = this.text(name);
    const found = choices.find((choice) => choice === text);
    if (text !== null && found === undefined) throw this.invalid(`${this.origin(name)} must be one of ${choices.join(", ")}`);
    return found ?? null;
  }

  number(name: ParameterName, min: number, max: number): number | null {
    const text = this.text(name);
    if (text === null) return null;
    const value = Number(text);
    if (!/^\d{1,9}$/.test(text) || value < min || value > max) {
      throw this.invalid(`${this.origin(name)} must be an integer from ${min} to ${max}`);
    }
    return value;
  }

  #read(name: string, variable: string | null | undefined): string | null {
    return (this.#given.get(name) ?? (variable ? this.#environment[variable] : null)) || null;
  }

  #origin(name: string, variable: string | null | undefined): string {
    return this.#given.has(name) || !variable ? `parameter ${name}` : variable;
  }
}
