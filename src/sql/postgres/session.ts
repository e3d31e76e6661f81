/**
 * One connection to Postgres, admitted: its server takes writes, and the server ends what it does by time-outs of its own.
 *
 * Invariants:
 * - Every query ends: by its answer, by the server's time-out, or by the deadline here, which gives the session up.
 * - A session that was given up, or whose connection closed, is never used again: the package would connect anew by
 *   itself, to a session that nobody has looked at.
 * - The server waits for this process no longer than `POSTGRES_IDLE_TRANSACTION_MS` inside of a transaction, so that a
 *   frozen node holds no lock. A host that is gone it finds out by keep-alive probes of its own, at any point.
 */
import fs from "node:fs";
import net from "node:net";
import postgres from "postgres";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { transferMs } from "../../lib/transfer-time.ts";
import { SQL_CALL_TIMEOUT_MS } from "../sqlite/limits.ts";
import { formatPostgresPlace, type PostgresPlace, type PostgresTls } from "./config.ts";
import { endsSession, isRefusedForGood, noAnswer, type PostgresOperation, postgresError } from "./errors.ts";
import {
  POSTGRES_IDLE_TRANSACTION_MS,
  POSTGRES_LOCK_TIMEOUT_MS,
  POSTGRES_STATEMENT_TIMEOUT_MS,
  POSTGRES_TRANSACTION_TIMEOUT_MS,
} from "./limits.ts";
import { bytesOfText, textOfBytes, toNumber } from "./values.ts";

/** The same for one that only reads, and so keeps nobody waiting. */
const POSTGRES_LONG_IDLE_MS = 60_000;
/** A connection without traffic is probed by the system after this. */
const POSTGRES_KEEP_ALIVE_SECONDS = 10;
/** The server probes a silent client's host after this, so often again, and ends the session behind so many without an answer. */
const POSTGRES_SERVER_KEEP_ALIVE_SECONDS = 5;
const POSTGRES_SERVER_PROBE_SECONDS = 2;
const POSTGRES_SERVER_PROBES = 3;
/** The time that a connection is given to be closed well. */
const POSTGRES_LEAVE_SECONDS = 1;

export type PostgresParameter = string | number | bigint | boolean | Uint8Array | null;

export interface PostgresTransaction {
  /** Rows of one statement, with `$1` and so on for the parameters. Its failure undoes the transaction: nothing happened. */
  query<Row>(text: string, parameters?: readonly PostgresParameter[]): Promise<readonly Row[]>;
}

export interface PostgresSessionOptions {
  readonly place: PostgresPlace;
  readonly clock: Clock;
  /** Payloads of notifications that the session listens for. */
  readonly onNotify?: (payload: string) => void;
  /** Told once: the connection closed by itself. */
  readonly onClosed?: () => void;
  /** Monotonic time by which it is connected, where that is sooner than the place's own. */
  readonly untilMs?: number;
}

export type TransactionKind =
  /** Row locks are held between the statements: the server waits but shortly for the next one. */
  | "write"
  /** One consistent state for all statements, no locks; whoever reads may take its time between them. */
  | "read";

interface Admission {
  readonly is_read_only: boolean;
  readonly statement_timeout: string;
  readonly version: number;
  readonly fsync: string;
}

/** The oldest that is maintained when this is written, and knows all that is used here. */
const SERVER_VERSION_MIN = 140_000;

export class PostgresSession {
  /** Whether the server keeps what it committed over a power cut. */
  readonly isDurable: boolean;
  readonly #place: string;
  readonly #clock: Clock;
  readonly #sql: postgres.Sql;
  readonly #socket: net.Socket;
  #isOver = false;
  #isSilent = false;
  #doubt: string | null = null;

  /** Connects to the first host that is a primary. Throws `database_failed`, and `incompatible` for an old server or a pooler. */
  static async open(options: PostgresSessionOptions): Promise<PostgresSession> {
    const { place, clock } = options;
    const untilMs = Math.min(clock.monotonicMs() + place.connectTimeoutMs, options.untilMs ?? Number.POSITIVE_INFINITY);
    const failures: unknown[] = [];
    for (const [at, { host, port }] of place.hosts.entries()) {
      // One that is switched off answers nothing at all, and leaves its share to none but itself.
      const shareMs = (untilMs - clock.monotonicMs()) / (place.hosts.length - at);
      try {
        return await openAt(options, host, port, clock.monotonicMs() + shareMs);
      } catch (error) {
        failures.push(error);
      }
    }
    // A standby's refusal is not final while the primary may come back.
    const failure = failures.findLast((error) => isPicoError(error, "database_failed") && !isRefusedForGood(error)) ?? failures.at(-1);
    if (!isPicoError(failure)) throw failure;
    throw new PicoError(failure.code, failures.map(messageOf).join("; at the next host: "), failure.facts, failure.cause);
  }

  constructor(place: PostgresPlace, clock: Clock, sql: postgres.Sql, socket: net.Socket, isDurable: boolean) {
    this.#place = formatPostgresPlace(place);
    this.#clock = clock;
    this.#sql = sql;
    this.#socket = socket;
    this.isDurable = isDurable;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** It was given up because no answer came. */
  get isSilent(): boolean {
    return this.#isSilent;
  }

  /** From here on no answer counts: what the server commits or shows may not be what others see of the database. */
  doubt(reason: string): void {
    this.#doubt = reason;
  }

  /** One statement in a transaction of its own. `untilMs`: monotonic time at which it is given up. */
  async query<Row>(
    operation: PostgresOperation,
    text: string,
    parameters: readonly PostgresParameter[] = [],
    untilMs = this.#clock.monotonicMs() + SQL_CALL_TIMEOUT_MS,
  ): Promise<readonly Row[]> {
    if (this.#isOver) throw noAnswer({ ...operation, mayCommit: false }, "the connection is closed", this.#place);
    const late = Promise.withResolvers<never>();
    const timer = this.#clock.schedule(untilMs - this.#clock.monotonicMs(), () => {
      this.#isSilent = true;
      late.reject(noAnswer(operation, "no answer in time", this.#place));
    });
    try {
      const rows = await Promise.race([this.#send<Row>(text, parameters), late.promise]);
      // The server's words come before the end of the answer. What is asked again waits for a standby again, where it locks or writes.
      if (this.#doubt !== null) throw noAnswer(operation, this.#doubt, this.#place);
      return rows;
    } catch (error) {
      if (error instanceof PicoError || endsSession(error)) this.end();
      throw postgresError(operation, error, this.#place);
    } finally {
      timer.cancel();
    }
  }

  /**
   * As `query`, with a parameter of so many bytes that a slow connection takes long to bring it. The server counts from the first
   * message of a statement on, so its time-outs grow too; the session keeps them.
   */
  async queryLarge<Row>(
    operation: PostgresOperation,
    text: string,
    parameters: readonly PostgresParameter[],
    bytes: number,
  ): Promise<readonly Row[]> {
    // Two digits each.
    const moreMs = Math.ceil(transferMs(2 * bytes));
    await this.query({ ...operation, mayCommit: false }, longerTimeouts(moreMs));
    return this.query<Row>(operation, text, parameters, this.#clock.monotonicMs() + SQL_CALL_TIMEOUT_MS + moreMs);
  }

  /** Statements that take effect together, or not at all where `body` throws. The deadline is that of each statement. */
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
      await query(LIMITS_OF_TRANSACTION[kind]);
      result = await body({ query });
    } catch (error) {
      // Without an answer the session is over, and the transaction with it.
      if (!this.#isOver) await query("ROLLBACK").catch(() => this.end());
      throw error;
    }
    await this.query(operation, "COMMIT");
    return result;
  }

  /** Gives the connection up at once; the server undoes what is not committed. */
  end(): void {
    void this.#endWithin(0);
  }

  /** Takes leave of the server. */
  close(): Promise<void> {
    return this.#endWithin(POSTGRES_LEAVE_SECONDS);
  }

  async #endWithin(seconds: number): Promise<void> {
    if (this.#isOver) return;
    this.#isOver = true;
    // What still waits is rejected.
    await leave(this.#sql, this.#socket, seconds);
  }

  async #send<Row>(text: string, parameters: readonly PostgresParameter[]): Promise<readonly Row[]> {
    const prepared = parameters.length > 0;
    return (await this.#sql.unsafe(text, [...parameters] as postgres.ParameterOrJSON<never>[], { prepare: prepared })) as unknown as Row[];
  }
}

/** The longest that a transaction of several statements may take is not known; each statement, and each pause, is limited. */
const LIMITS_OF_TRANSACTION: Readonly<Record<TransactionKind, string>> = {
  write: "SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout'",
  read: `SELECT set_config(name, CASE name WHEN 'transaction_timeout' THEN '0' ELSE '${POSTGRES_LONG_IDLE_MS}' END, true)
    FROM pg_settings WHERE name IN ('transaction_timeout', 'idle_in_transaction_session_timeout')`,
};

/** Servers before 17 know but one of the two. */
function longerTimeouts(moreMs: number): string {
  return `SELECT set_config(name, CASE name WHEN 'statement_timeout' THEN '${POSTGRES_STATEMENT_TIMEOUT_MS + moreMs}'
      ELSE '${POSTGRES_TRANSACTION_TIMEOUT_MS + moreMs}' END, false)
    FROM pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout')`;
}

async function openAt(options: PostgresSessionOptions, host: string, port: number, untilMs: number): Promise<PostgresSession> {
  const { place, clock } = options;
  const where = formatPostgresPlace(place);
  const ssl = tlsOptions(place.tls);
  const socket = net.connect({ host, port });
  // At once: it may fail before the package asks for it.
  const connected = whenConnected(socket);
  connected.catch(() => undefined);
  let session: PostgresSession | null = null;
  let closed = "the server closed the connection";
  const connecting = clock.schedule(untilMs - clock.monotonicMs(), () => {
    closed = "the server did not answer in time";
    socket.destroy();
  });
  let isTaken = false;
  const takeSocket = async () => {
    // A second time would be a connection anew, behind the back of whoever looked at this one.
    if (isTaken) throw new Error(closed);
    isTaken = true;
    await connected;
    // The name that a certificate is to be for.
    return Object.assign(socket, { host });
  };
  const onClosed = () => {
    if (session === null || session.isOver) return;
    session.end();
    options.onClosed?.();
  };
  const onDoubt = (reason: string) => session?.doubt(reason);
  const sql = postgres({ ...packageOptions(options, takeSocket, onClosed, onDoubt), host, port, ssl } as unknown as PackageOptions);
  try {
    const [found] = (await sql.unsafe(ADMISSION)) as unknown as Admission[];
    session = new PostgresSession(place, clock, sql, socket, admit(found, where));
    return session;
  } catch (error) {
    void leave(sql, socket, 0);
    throw postgresError({ name: "connecting", mayCommit: false }, error, where);
  } finally {
    connecting.cancel();
  }
}

async function leave(sql: postgres.Sql, socket: net.Socket, seconds: number): Promise<void> {
  try {
    await sql.end({ timeout: seconds });
  } catch {
    // The connection goes in any case.
  } finally {
    socket.destroy();
  }
}

type PackageOptions = postgres.Options<Record<string, postgres.PostgresType>>;

/** All that the package would else take from variables of the environment, and what its types do not know: `socket`, `onnotify`. */
function packageOptions(
  { place, onNotify }: PostgresSessionOptions,
  socket: () => Promise<net.Socket>,
  onclose: () => void,
  onDoubt: (reason: string) => void,
): object {
  return {
    socket,
    onclose,
    onnotify: (_channel: string, payload: string) => onNotify?.(payload),
    onnotice: ({ routine }: { readonly routine?: string }) => {
      // The words are translated, and the warning has no code of its own.
      if (routine === SYNCHRONOUS_WAIT) onDoubt("the wait for a standby was cancelled");
    },
    onparameter: (name: string, value: string) => {
      // Told with the next answer. Another server may have taken over, and then reads here show what was.
      if (name === "default_transaction_read_only" && value === "on") onDoubt("the server takes no writes any more");
    },
    database: place.database,
    user: place.user,
    password: () => place.password ?? "",
    types: TYPES,
    max: 1,
    max_pipeline: 1,
    prepare: true,
    fetch_types: false,
    debug: false,
    backoff: false,
    idle_timeout: 0,
    max_lifetime: null,
    connect_timeout: Math.ceil(place.connectTimeoutMs / 1000),
    keep_alive: POSTGRES_KEEP_ALIVE_SECONDS,
    sslnegotiation: null,
    connection: {
      application_name: place.applicationName,
      client_min_messages: "warning",
      statement_timeout: POSTGRES_STATEMENT_TIMEOUT_MS,
      lock_timeout: POSTGRES_LOCK_TIMEOUT_MS,
      idle_in_transaction_session_timeout: POSTGRES_IDLE_TRANSACTION_MS,
      // Between a statement that ran and the message that ends it no time-out above is armed, and its locks are held.
      tcp_keepalives_idle: POSTGRES_SERVER_KEEP_ALIVE_SECONDS,
      tcp_keepalives_interval: POSTGRES_SERVER_PROBE_SECONDS,
      tcp_keepalives_count: POSTGRES_SERVER_PROBES,
      synchronous_commit: place.synchronousCommit,
      // A database or user may have others: a look behind a lock would see what was before it, and bytes be spelled otherwise.
      default_transaction_isolation: "read committed",
      bytea_output: "hex",
    },
  };
}

/** Whether the server is durable. Throws `database_failed` for one that may be of use later, `incompatible` for one that never is. */
function admit(found: Admission | undefined, where: string): boolean {
  const refuse = (why: string) => new PicoError("database_failed", `connecting failed in ${where}: ${why}`, { operation: "connecting" });
  if (found === undefined) throw refuse("it says nothing about itself");
  if (found.version < SERVER_VERSION_MIN) {
    throw new PicoError("incompatible", `${where} is a Postgres of version ${found.version}; use ${SERVER_VERSION_MIN / 10_000} or later`);
  }
  if (found.is_read_only) throw refuse("it takes no writes: it is a standby, or set to read only; name the primary");
  if (found.statement_timeout !== String(POSTGRES_STATEMENT_TIMEOUT_MS)) {
    throw new PicoError(
      "incompatible",
      `something between here and ${where} drops the time-outs of a session, as connection poolers do; connect to the server itself`,
    );
  }
  return found.fsync !== "off";
}

/** The function of the server that warns of a wait for a standby that was cut short. */
const SYNCHRONOUS_WAIT = "SyncRepWaitForLSN";

/** Servers before 17 know no time-out of a whole transaction. */
const ADMISSION = `
  SELECT current_setting('transaction_read_only')::boolean AS is_read_only,
    (SELECT setting FROM pg_settings WHERE name = 'statement_timeout') AS statement_timeout,
    current_setting('server_version_num')::integer AS version,
    current_setting('fsync') AS fsync,
    (SELECT set_config(name, '${POSTGRES_TRANSACTION_TIMEOUT_MS}', false) FROM pg_settings WHERE name = 'transaction_timeout') AS total`;

/** By the numbers of types that the server knows: int8, bytea. */
const TYPES = {
  bigint: { to: 20, from: [20], parse: toNumber, serialize: (value: number | bigint) => String(value) },
  bytea: { to: 17, from: [17], parse: bytesOfText, serialize: textOfBytes },
};

function whenConnected(socket: net.Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.once("connect", () => resolve());
    socket.once("error", reject);
    socket.once("close", () => reject(new Error("the server closed the connection")));
  });
}

/** In the words of the package. Throws `database_failed` for a file that cannot be read. */
function tlsOptions({ mode, rootCertificatePath, certificatePath, keyPath }: PostgresTls): boolean | string | object {
  if (mode === "disable") return false;
  // The package falls back to none for this word alone.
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

/** `parameter`: of the URL that names the file. */
function readPem(parameter: string, path: string): string {
  try {
    return fs.readFileSync(path, "utf8");
  } catch (error) {
    throw new PicoError(
      "database_failed",
      `the file that ${parameter} of the database's URL names cannot be read: ${messageOf(error)}`,
      { path },
      error,
    );
  }
}
