/**
 * One validated connection to Postgres: the server accepts writes and enforces our timeouts.
 *
 * Invariants:
 * - Every query ends with a result, a server-side timeout, or the client-side deadline, which also ends the session.
 * - An ended or disconnected session is never reused. The driver would reconnect by itself, and the new connection would not
 *   be validated.
 * - Inside a transaction, the server waits at most `POSTGRES_IDLE_TRANSACTION_MS` for this process, so a frozen node cannot
 *   hold locks. At any point, the server detects a dead host with TCP keepalives.
 */
import fs from "node:fs";
import net from "node:net";
import postgres from "postgres";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { transferMs } from "../../lib/transfer-time.ts";
import { SQL_CALL_TIMEOUT_MS } from "../sqlite/limits.ts";
import { formatPostgresLocation, type PostgresConfig, type PostgresTls } from "./config.ts";
import { endsSession, isPermanentPostgresError, noResponseError, type PostgresOperation, postgresError } from "./errors.ts";
import {
  POSTGRES_IDLE_TRANSACTION_MS,
  POSTGRES_LOCK_TIMEOUT_MS,
  POSTGRES_STATEMENT_TIMEOUT_MS,
  POSTGRES_TRANSACTION_TIMEOUT_MS,
} from "./limits.ts";
import { formatBytea, parseBytea, toNumber } from "./values.ts";

/** The idle timeout of a read-only transaction. It can be long, because such a transaction blocks no other client. */
const POSTGRES_READ_IDLE_MS = 60_000;
/** Idle time before our side sends TCP keepalives. */
const POSTGRES_KEEP_ALIVE_SECONDS = 10;
/** Server-side TCP keepalives: idle time, probe interval, and failed probes before the session is closed. */
const POSTGRES_SERVER_KEEP_ALIVE_SECONDS = 5;
const POSTGRES_SERVER_PROBE_SECONDS = 2;
const POSTGRES_SERVER_PROBES = 3;
/** Time allowed for a graceful close. */
const POSTGRES_CLOSE_SECONDS = 1;

export type PostgresParameter = string | number | bigint | boolean | Uint8Array | null;

export interface PostgresTransaction {
  /** Runs one statement, with `$1` and so on as parameters. If it fails, the transaction is rolled back. */
  query<Row>(text: string, parameters?: readonly PostgresParameter[]): Promise<readonly Row[]>;
}

export interface PostgresSessionOptions {
  readonly config: PostgresConfig;
  readonly clock: Clock;
  /** Receives the payload of each notification on a channel that the session listens to. */
  readonly onNotify?: (payload: string) => void;
  /** Called once if the connection closes unexpectedly. */
  readonly onClosed?: () => void;
  /** Monotonic deadline for connecting. Applies only if it is earlier than `connectTimeoutMs`. */
  readonly untilMs?: number;
}

export type TransactionKind =
  /** Holds row locks between statements, so the server's idle timeout is short. */
  | "write"
  /** Sees one consistent snapshot and takes no locks, so long pauses between statements are allowed. */
  | "read";

interface ServerSettings {
  readonly is_read_only: boolean;
  readonly statement_timeout: string;
  readonly version: number;
  readonly fsync: string;
}

/** The oldest supported server version. It has every feature used here. */
const SERVER_VERSION_MIN = 140_000;

export class PostgresSession {
  /** Whether commits survive a power failure (`fsync` is on). */
  readonly isDurable: boolean;
  readonly #location: string;
  readonly #clock: Clock;
  readonly #sql: postgres.Sql;
  readonly #socket: net.Socket;
  #isEnded = false;
  #hasTimedOut = false;
  #invalidReason: string | null = null;

  /** Connects to the first host that is a primary. Throws `database_failed`, and `incompatible` for an old server or a pooler. */
  static async open(options: PostgresSessionOptions): Promise<PostgresSession> {
    const { config, clock } = options;
    const untilMs = Math.min(clock.monotonicMs() + config.connectTimeoutMs, options.untilMs ?? Number.POSITIVE_INFINITY);
    const failures: unknown[] = [];
    for (const [at, { host, port }] of config.hosts.entries()) {
      // A host that is down never responds, so each host gets only its share of the remaining time.
      const shareMs = (untilMs - clock.monotonicMs()) / (config.hosts.length - at);
      try {
        return await openAt(options, host, port, clock.monotonicMs() + shareMs);
      } catch (error) {
        failures.push(error);
      }
    }
    // Prefer a transient error, such as one from a standby, because the primary may come back.
    const failure =
      failures.findLast((error) => isPicoError(error, "database_failed") && !isPermanentPostgresError(error)) ?? failures.at(-1);
    if (!isPicoError(failure)) throw failure;
    throw new PicoError(failure.code, failures.map(messageOf).join("; at the next host: "), failure.details, failure.cause);
  }

  constructor(config: PostgresConfig, clock: Clock, sql: postgres.Sql, socket: net.Socket, isDurable: boolean) {
    this.#location = formatPostgresLocation(config);
    this.#clock = clock;
    this.#sql = sql;
    this.#socket = socket;
    this.isDurable = isDurable;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Whether the session was ended because a query timed out. */
  get hasTimedOut(): boolean {
    return this.#hasTimedOut;
  }

  /** Makes all further queries fail, because what this server commits or returns may differ from what other nodes see. */
  invalidate(reason: string): void {
    this.#invalidReason = reason;
  }

  /** Runs one statement in its own transaction. `untilMs` is the monotonic deadline. */
  async query<Row>(
    operation: PostgresOperation,
    text: string,
    parameters: readonly PostgresParameter[] = [],
    untilMs = this.#clock.monotonicMs() + SQL_CALL_TIMEOUT_MS,
  ): Promise<readonly Row[]> {
    if (this.#isEnded) throw noResponseError({ ...operation, mayCommit: false }, "the connection is closed", this.#location);
    const timedOut = Promise.withResolvers<never>();
    const timer = this.#clock.schedule(untilMs - this.#clock.monotonicMs(), () => {
      this.#hasTimedOut = true;
      timedOut.reject(noResponseError(operation, "timed out waiting for a response", this.#location));
    });
    try {
      const rows = await Promise.race([this.#send<Row>(text, parameters), timedOut.promise]);
      // Notices arrive before the result completes, so the flag is current. A retry that locks or writes waits for the standby again.
      if (this.#invalidReason !== null) throw noResponseError(operation, this.#invalidReason, this.#location);
      return rows;
    } catch (error) {
      if (error instanceof PicoError || endsSession(error)) this.end();
      throw postgresError(operation, error, this.#location);
    } finally {
      timer.cancel();
    }
  }

  /**
   * Like `query`, for a parameter large enough to take long on a slow connection. The server's timeouts start at the
   * statement's first message, so they are raised too, and stay raised for the session.
   */
  async queryLarge<Row>(
    operation: PostgresOperation,
    text: string,
    parameters: readonly PostgresParameter[],
    bytes: number,
  ): Promise<readonly Row[]> {
    // Each byte is sent as two hex digits.
    const extraMs = Math.ceil(transferMs(2 * bytes));
    await this.query({ ...operation, mayCommit: false }, longerTimeouts(extraMs));
    return this.query<Row>(operation, text, parameters, this.#clock.monotonicMs() + SQL_CALL_TIMEOUT_MS + extraMs);
  }

  /** Runs `body` in a transaction, and rolls back if it throws. The deadline applies to each statement separately. */
  async transaction<Result>(
    operation: PostgresOperation,
    kind: TransactionKind,
    body: (transaction: PostgresTransaction) => Promise<Result>,
  ): Promise<Result> {
    const step: PostgresOperation = { ...operation, mayCommit: false };
    const query: PostgresTransaction["query"] = (text, parameters) => this.query(step, text, parameters);
    await query(kind === "read" ? "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY" : "BEGIN");
    let result: Result;
    try {
      await query(TRANSACTION_TIMEOUTS[kind]);
      result = await body({ query });
    } catch (error) {
      // If the session has ended, the server rolls back by itself.
      if (!this.#isEnded) await query("ROLLBACK").catch(() => this.end());
      throw error;
    }
    await this.query(operation, "COMMIT");
    return result;
  }

  /** Closes the connection immediately. The server rolls back any open transaction. */
  end(): void {
    void this.#endWithin(0);
  }

  /** Closes the connection gracefully. */
  close(): Promise<void> {
    return this.#endWithin(POSTGRES_CLOSE_SECONDS);
  }

  async #endWithin(seconds: number): Promise<void> {
    if (this.#isEnded) return;
    this.#isEnded = true;
    // Pending queries are rejected.
    await disconnect(this.#sql, this.#socket, seconds);
  }

  async #send<Row>(text: string, parameters: readonly PostgresParameter[]): Promise<readonly Row[]> {
    const prepared = parameters.length > 0;
    return (await this.#sql.unsafe(text, [...parameters] as postgres.ParameterOrJSON<never>[], { prepare: prepared })) as unknown as Row[];
  }
}

/** A multi-statement transaction has no overall timeout, because its length is unknown. Each statement and each pause has one. */
const TRANSACTION_TIMEOUTS: Readonly<Record<TransactionKind, string>> = {
  write: "SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout'",
  read: `SELECT set_config(name, CASE name WHEN 'transaction_timeout' THEN '0' ELSE '${POSTGRES_READ_IDLE_MS}' END, true)
    FROM pg_settings WHERE name IN ('transaction_timeout', 'idle_in_transaction_session_timeout')`,
};

/** `transaction_timeout` exists only from Postgres 17, so the settings are looked up in `pg_settings`. */
function longerTimeouts(extraMs: number): string {
  return `SELECT set_config(name, CASE name WHEN 'statement_timeout' THEN '${POSTGRES_STATEMENT_TIMEOUT_MS + extraMs}'
      ELSE '${POSTGRES_TRANSACTION_TIMEOUT_MS + extraMs}' END, false)
    FROM pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout')`;
}

async function openAt(options: PostgresSessionOptions, host: string, port: number, untilMs: number): Promise<PostgresSession> {
  const { config, clock } = options;
  const where = formatPostgresLocation(config);
  const ssl = tlsOptions(config.tls);
  const socket = net.connect({ host, port });
  // Attach the handlers now, because the socket may fail before the driver requests it.
  const connected = whenConnected(socket);
  connected.catch(() => undefined);
  let session: PostgresSession | null = null;
  let closed = "the server closed the connection";
  const connecting = clock.schedule(untilMs - clock.monotonicMs(), () => {
    closed = "timed out waiting for the server";
    socket.destroy();
  });
  let isTaken = false;
  const takeSocket = async () => {
    // A second call means that the driver is reconnecting, which would bypass validation.
    if (isTaken) throw new Error(closed);
    isTaken = true;
    await connected;
    // The driver checks the certificate against `host`.
    return Object.assign(socket, { host });
  };
  const onClosed = () => {
    if (session === null || session.isEnded) return;
    session.end();
    options.onClosed?.();
  };
  const onInvalid = (reason: string) => session?.invalidate(reason);
  const sql = postgres({ ...driverOptions(options, takeSocket, onClosed, onInvalid), host, port, ssl } as unknown as DriverOptions);
  try {
    const [found] = (await sql.unsafe(SELECT_SERVER_SETTINGS)) as unknown as ServerSettings[];
    session = new PostgresSession(config, clock, sql, socket, validateServer(found, where));
    return session;
  } catch (error) {
    void disconnect(sql, socket, 0);
    throw postgresError({ name: "connecting", mayCommit: false }, error, where);
  } finally {
    connecting.cancel();
  }
}

async function disconnect(sql: postgres.Sql, socket: net.Socket, seconds: number): Promise<void> {
  try {
    await sql.end({ timeout: seconds });
  } catch {
    // The socket is destroyed regardless.
  } finally {
    socket.destroy();
  }
}

type DriverOptions = postgres.Options<Record<string, postgres.PostgresType>>;

/** Sets every option that the driver would otherwise read from the environment. `socket` and `onnotify` are missing from its types. */
function driverOptions(
  { config, onNotify }: PostgresSessionOptions,
  socket: () => Promise<net.Socket>,
  onclose: () => void,
  onInvalid: (reason: string) => void,
): object {
  return {
    socket,
    onclose,
    onnotify: (_channel: string, payload: string) => onNotify?.(payload),
    onnotice: ({ routine }: { readonly routine?: string }) => {
      // Match on the routine, because the message is localized and the warning has no dedicated code.
      if (routine === SYNCHRONOUS_WAIT) onInvalid("the wait for a standby was cancelled");
    },
    onparameter: (name: string, value: string) => {
      // Reported with the next result. Another server may have become the primary, in which case reads here are stale.
      if (name === "default_transaction_read_only" && value === "on") onInvalid("the server no longer accepts writes");
    },
    database: config.database,
    user: config.user,
    password: () => config.password ?? "",
    types: TYPES,
    max: 1,
    max_pipeline: 1,
    prepare: true,
    fetch_types: false,
    debug: false,
    backoff: false,
    idle_timeout: 0,
    max_lifetime: null,
    connect_timeout: Math.ceil(config.connectTimeoutMs / 1000),
    keep_alive: POSTGRES_KEEP_ALIVE_SECONDS,
    sslnegotiation: null,
    connection: {
      application_name: config.applicationName,
      client_min_messages: "warning",
      statement_timeout: POSTGRES_STATEMENT_TIMEOUT_MS,
      lock_timeout: POSTGRES_LOCK_TIMEOUT_MS,
      idle_in_transaction_session_timeout: POSTGRES_IDLE_TRANSACTION_MS,
      // No timeout above covers the gap between executing a statement and receiving its Sync message, while locks are still held.
      tcp_keepalives_idle: POSTGRES_SERVER_KEEP_ALIVE_SECONDS,
      tcp_keepalives_interval: POSTGRES_SERVER_PROBE_SECONDS,
      tcp_keepalives_count: POSTGRES_SERVER_PROBES,
      synchronous_commit: config.synchronousCommit,
      // Override database and user defaults. With stricter isolation, a read after taking a lock would see an older snapshot, and
      // `parseBytea` needs hex.
      default_transaction_isolation: "read committed",
      bytea_output: "hex",
    },
  };
}

/**
 * Validates the server and returns whether it is durable. Throws `database_failed` if it may become usable later, and
 * `incompatible` if it never will.
 */
function validateServer(found: ServerSettings | undefined, where: string): boolean {
  const connectError = (reason: string) =>
    new PicoError("database_failed", `connecting failed in ${where}: ${reason}`, { operation: "connecting" });
  if (found === undefined) throw connectError("the server did not return its settings");
  if (found.version < SERVER_VERSION_MIN) {
    throw new PicoError("incompatible", `${where} runs Postgres version ${found.version}; use ${SERVER_VERSION_MIN / 10_000} or later`);
  }
  if (found.is_read_only) throw connectError("the server is a standby or read-only; connect to the primary");
  if (found.statement_timeout !== String(POSTGRES_STATEMENT_TIMEOUT_MS)) {
    throw new PicoError(
      "incompatible",
      `the connection to ${where} drops session timeouts, as connection poolers do; connect to the server directly`,
    );
  }
  return found.fsync !== "off";
}

/** The server routine that warns when a wait for a synchronous standby is cancelled. */
const SYNCHRONOUS_WAIT = "SyncRepWaitForLSN";

/** Reads the settings to validate, and sets `transaction_timeout` if the server has it (Postgres 17 and later). */
const SELECT_SERVER_SETTINGS = `
  SELECT current_setting('transaction_read_only')::boolean AS is_read_only,
    (SELECT setting FROM pg_settings WHERE name = 'statement_timeout') AS statement_timeout,
    current_setting('server_version_num')::integer AS version,
    current_setting('fsync') AS fsync,
    (SELECT set_config(name, '${POSTGRES_TRANSACTION_TIMEOUT_MS}', false) FROM pg_settings WHERE name = 'transaction_timeout') AS total`;

/** Custom conversions for int8 and bytea, by type OID. */
const TYPES = {
  bigint: { to: 20, from: [20], parse: toNumber, serialize: (value: number | bigint) => String(value) },
  bytea: { to: 17, from: [17], parse: parseBytea, serialize: formatBytea },
};

function whenConnected(socket: net.Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once("connect", () => resolve());
    socket.once("error", reject);
    socket.once("close", () => reject(new Error("the server closed the connection")));
  });
}

/** Converts the TLS settings to the driver's format. Throws `database_failed` if a file cannot be read. */
function tlsOptions({ mode, rootCertificatePath, certificatePath, keyPath }: PostgresTls): boolean | string | object {
  if (mode === "disable") return false;
  // The driver falls back to plaintext only for this exact string.
  if (mode === "prefer") return "prefer";
  const isVerified = mode !== "require" || rootCertificatePath !== null;
  return {
    rejectUnauthorized: isVerified,
    ...(mode === "verify-full" ? {} : { checkServerIdentity: () => undefined }),
    ...(rootCertificatePath === null ? {} : { ca: readPem("sslrootcert", rootCertificatePath) }),
    ...(certificatePath === null ? {} : { cert: readPem("sslcert", certificatePath) }),
    ...(keyPath === null ? {} : { key: readPem("sslkey", keyPath) }),
  };
}

/** `parameter` is the URL parameter that specified the file. */
function readPem(parameter: string, path: string): string {
  try {
    return fs.readFileSync(path, "utf8");
  } catch (error) {
    throw new PicoError(
      "database_failed",
      `cannot read the ${parameter} file given in the database URL: ${messageOf(error)}`,
      { path },
      error,
    );
  }
}
