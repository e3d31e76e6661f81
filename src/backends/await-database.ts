/** At startup, waits for an unreachable database and fails immediately if the database rejects this node. */
import { backoffMs } from "../lib/async/backoff.ts";
import { sleep } from "../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../lib/errors.ts";
import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../lib/limits.ts";
import { retryLog } from "../lib/telemetry/retry-log.ts";
import { isPermanentPostgresError } from "../sql/postgres/errors.ts";
import type { RetryDeps } from "./missing-database.ts";

/**
 * Retries `call` until it succeeds. `flag` is the flag that configures the database. Throws `settings` if the server rejects the
 * user, password or database name, `incompatible` for an old server or a connection pooler, `unavailable` if the node is stopping,
 * and `database_failed` for an unusable file. Other errors from `call` are rethrown.
 */
export async function awaitDatabase<Result>(flag: string, call: () => Promise<Result>, deps: RetryDeps): Promise<Result> {
  const { clock, random, log, stopping } = deps;
  const warn = retryLog(log, "cannot reach the database yet; retrying");
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (isPermanentPostgresError(error)) throw new PicoError("settings", messageOf(error), { flag, isStartup: true }, error);
      if (!isTransientFailure(error)) throw error;
      // Stopping closes the database under the call in flight, which is not worth a warning.
      if (!stopping.aborted) warn(error);
    }
    await sleep(clock, backoffMs(random, attempt, START_RETRY_MS_MIN, START_RETRY_MS_MAX), stopping);
    if (stopping.aborted) throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
  }
}

/** A server failure is transient. A SQLite failure is transient only if another process has locked the file. */
function isTransientFailure(error: unknown): boolean {
  if (!isPicoError(error, "database_failed") && !isPicoError(error, "unknown_outcome")) return false;
  const { sqlite } = error.details;
  return sqlite === undefined || (typeof sqlite === "string" && sqlite.startsWith("SQLITE_BUSY"));
}
