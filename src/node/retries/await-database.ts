import { isPermanentPostgresError } from "../../io/sql/postgres/errors.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { type RetryDeps, retryAtStartup } from "./startup-retry.ts";

/**
 * Retries `call` until it succeeds. `flag` is the flag that configures the database. Throws `settings` if the server rejects the
 * user, password or database name, `incompatible` for an old server or a transaction pooler, `unavailable` if the node is stopping,
 * and `database_failed` for an unusable file. Other errors from `call` are rethrown.
 */
export function awaitDatabase<Result>(flag: string, call: () => Promise<Result>, deps: RetryDeps): Promise<Result> {
  const attempt = () =>
    call().catch((error: unknown) => {
      throw isPermanentPostgresError(error) ? new PicoError("settings", messageOf(error), { flag, isStartup: true }, error) : error;
    });
  return retryAtStartup(deps, { warning: "cannot reach the database yet; retrying", isRetryable: isTransientFailure }, attempt);
}

/** A server failure is transient. A SQLite failure is transient only if another process has locked the file. */
function isTransientFailure(error: unknown): boolean {
  if (!isPicoError(error, "database_failed") && !isPicoError(error, "unknown_outcome")) return false;
  const { sqlite } = error.details;
  return sqlite === undefined || (typeof sqlite === "string" && sqlite.startsWith("SQLITE_BUSY"));
}
