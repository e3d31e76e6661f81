/**
 * Detects a pooler that shares server processes (backends) between its clients, as in transaction or statement mode. There, a
 * statement may run without the session's timeouts and `synchronous_commit`, and notifications go to other clients.
 *
 * No pooler announces its mode, and an idle one returns the same backend every time, so one connection cannot tell. Two can: each
 * must keep its backend, and the two must differ. Reusing the most recent backend fails the second condition, and rotating fails
 * the first.
 *
 * RDS Proxy shares backends only until a client changes its session, and then "pins" it to one. So each connection is pinned first.
 */
import { PicoError } from "../../../lib/errors.ts";
import { formatPostgresLocation, type PostgresHost } from "./config.ts";
import { type ConnectionTarget, connect, type PostgresConnection } from "./connection.ts";
import { postgresError } from "./errors.ts";

/** Other clients of a busy pooler can make one round pass by chance. */
const PROBE_ROUNDS = 2;

/** Nothing reads this setting, so it does no harm if a pooler passes it on to other applications. */
const PIN_SESSION = "SET pico.pinned = on";

/** Hosts that have passed. Probing for every connection would need a spare slot in the pooler whenever the node reconnects. */
const passed = new WeakSet<PostgresHost>();

export interface Backend {
  /** The process id from the handshake. A pooler invents one. */
  readonly announcedPid: number;
  /** The process that ran the connection's first statement. */
  readonly pid: number;
  /** Whether another client's settings are in effect there, which suggests that the pooler's mode has changed. */
  readonly isUsed: boolean;
}

/** Throws `incompatible` if the connection cannot get a backend of its own, and `database_failed` or the driver's error if that cannot be checked. */
export async function assertOwnBackend(target: ConnectionTarget, connection: PostgresConnection, backend: Backend): Promise<void> {
  if (backend.announcedPid === backend.pid) return;
  await connection.setUp(PIN_SESSION);
  if (passed.has(target.address) && !backend.isUsed) return;
  const where = formatPostgresLocation(target.config);
  passed.delete(target.address);
  const second = connect(target);
  try {
    await second.setUp(PIN_SESSION);
    if (await isShared(connection, second)) throw transactionPoolerError(where);
    passed.add(target.address);
  } catch (error) {
    throw postgresError({ name: "checking the pooler's mode, which needs a second free connection,", mayCommit: false }, error, where);
  } finally {
    await second.close(0);
  }
}

async function isShared(first: PostgresConnection, second: PostgresConnection): Promise<boolean> {
  const firstPid = await backendPid(first);
  const secondPid = await backendPid(second);
  if (secondPid === firstPid) return true;
  for (let round = 0; round < PROBE_ROUNDS; round++) {
    // The order is second, first, first, second, so each connection runs both after itself and after the other.
    const pids = [await backendPid(second), await backendPid(first), await backendPid(first), await backendPid(second)];
    if (pids.join() !== [secondPid, firstPid, firstPid, secondPid].join()) return true;
  }
  return false;
}

async function backendPid(connection: PostgresConnection): Promise<number | undefined> {
  const [row] = await connection.setUp<{ pid: number }>("SELECT pg_backend_pid() AS pid");
  return row?.pid;
}

function transactionPoolerError(where: string): PicoError {
  return new PicoError(
    "incompatible",
    `${where} is a connection pooler in transaction or statement mode, which loses the node's timeouts and notifications; ` +
      "connect to the server directly or use session mode (Neon: remove -pooler from the host name; Supabase: use port 5432; " +
      "pgbouncer: set pool_mode = session)",
  );
}
