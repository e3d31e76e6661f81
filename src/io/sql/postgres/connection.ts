/** One connection through the driver. It is opened by its first query, and never reopened. */
import net from "node:net";
import postgres from "postgres";
import type { Clock } from "../../../lib/clock.ts";
import { isSocketDirectory, type PostgresConfig, type PostgresHost } from "./config.ts";
import { findPassword } from "./password-file.ts";
import { tlsOptions } from "./tls.ts";
import { formatBytea, parseBytea, toNumber } from "./values.ts";

/** Idle time before our side sends TCP keepalives. */
const POSTGRES_KEEP_ALIVE_SECONDS = 10;
/** The server routine that warns when a wait for a synchronous standby is cancelled. */
const SYNCHRONOUS_WAIT = "SyncRepWaitForLSN";

export interface ConnectionTarget {
  readonly config: PostgresConfig;
  /** An element of `config.hosts`. */
  readonly address: PostgresHost;
  readonly clock: Clock;
  /** The monotonic time at which the connection is closed, unless the deadline has been cancelled. */
  readonly untilMs: number;
}

export interface ConnectionEvents {
  readonly onNotify?: ((payload: string) => void) | undefined;
  readonly onClosed?: () => void;
  /** Called if what the server commits or returns may no longer be what other nodes see. */
  readonly onInvalid?: (reason: string) => void;
}

export interface PostgresConnection {
  readonly sql: postgres.Sql;
  /** Runs a statement that prepares the session. It fails at the deadline, and throws the driver's errors. */
  setUp<Row extends object>(text: string): Promise<postgres.RowList<Row[]>>;
  cancelDeadline(): void;
  /** Waits up to `seconds` for pending queries, and then rejects them. */
  close(seconds: number): Promise<void>;
}

/** Throws `database_failed` if a certificate or the password file cannot be read. */
export function connect(target: ConnectionTarget, events: ConnectionEvents = {}): PostgresConnection {
  const { config, address, clock, untilMs } = target;
  const { host, port } = address;
  const isLocal = isSocketDirectory(host);
  // The server offers no TLS on a Unix socket, and libpq ignores `sslmode` there too.
  const tls = isLocal ? { ssl: false, sslnegotiation: null } : tlsOptions(config.tls, host);
  const password = findPassword(config, address) ?? "";
  const socket = isLocal ? net.connect({ path: `${host}/.s.PGSQL.${port}` }) : net.connect({ host, port });
  // Attach the handlers now, because the socket may fail before the driver requests it.
  const connected = whenConnected(socket);
  connected.catch(() => undefined);
  const timedOut = Promise.withResolvers<never>();
  timedOut.promise.catch(() => undefined);
  const deadline = clock.schedule(untilMs - clock.monotonicMs(), () => {
    timedOut.reject(new Error("timed out waiting for the server"));
    socket.destroy();
  });
  let isTaken = false;
  const takeSocket = async () => {
    // A second call means that the driver is reconnecting, which would bypass validation.
    if (isTaken) throw new Error("the server closed the connection");
    isTaken = true;
    await connected;
    // The driver sends `host` as the TLS server name.
    return Object.assign(socket, { host });
  };
  const sql = createDriver({ ...driverOptions(config, events), ...tls, host, port, socket: takeSocket, password: () => password });
  return {
    sql,
    setUp: <Row extends object>(text: string) => Promise.race([sql.unsafe<Row[]>(text), timedOut.promise]),
    cancelDeadline: () => deadline.cancel(),
    close(seconds) {
      deadline.cancel();
      return disconnect(sql, socket, seconds);
    },
  };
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

/**
 * The driver takes a missing `target_session_attrs` from the environment, and drops a server that does not match without saying
 * why. The option can be cleared only after the driver has parsed it. Neither instance connects before a query.
 */
function createDriver(options: object): postgres.Sql {
  const parsed = postgres({ ...options, target_session_attrs: "primary" } as DriverOptions).options;
  return postgres({ ...parsed, target_session_attrs: null } as unknown as DriverOptions);
}

/** Sets every option that the driver would otherwise read from the environment. */
function driverOptions(config: PostgresConfig, { onNotify, onClosed, onInvalid }: ConnectionEvents): object {
  return {
    onclose: onClosed,
    onnotify: (_channel: string, payload: string) => onNotify?.(payload),
    onnotice: ({ routine }: { readonly routine?: string }) => {
      // Match on the routine, because the message is localized and the warning has no dedicated code.
      if (routine === SYNCHRONOUS_WAIT) onInvalid?.("the wait for a standby was cancelled");
    },
    onparameter: (name: string, value: string) => {
      // Reported with the next result. Another server may have become the primary, in which case reads here are stale.
      if (name === "default_transaction_read_only" && value === "on") onInvalid?.("the server no longer accepts writes");
    },
    database: config.database,
    user: config.user,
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
    // Proxies drop or reject other startup parameters, so `session-settings.ts` sets those after connecting.
    connection: { application_name: config.applicationName, options: config.options?.startup },
  };
}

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
