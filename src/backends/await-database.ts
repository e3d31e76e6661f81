/** A node waits at its start for a database that is away, and refuses one that will not have it. */
import { backOffMs } from "../lib/async/backoff.ts";
import { sleep } from "../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../lib/errors.ts";
import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../lib/limits.ts";
import { retryLog } from "../lib/telemetry/retry-log.ts";
import { isRefusedForGood } from "../sql/postgres/errors.ts";
import type { StartSeams } from "./missing-database.ts";

/**
 * `call` is tried until it succeeds; `flag` names the database. Throws `settings` where a server refuses user, password or
 * database; `incompatible` for an old server or a pooler; `unavailable` at a stop; `database_failed` for a file that cannot be
 * used; and what else `call` throws.
 */
export async function awaitDatabase<Result>(flag: string, call: () => Promise<Result>, seams: StartSeams): Promise<Result> {
  const { clock, random, log, stopping } = seams;
  const warn = retryLog(log, "the database cannot be reached yet; it is tried again");
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (isRefusedForGood(error)) throw new PicoError("settings", messageOf(error), { flag, isStartup: true }, error);
      if (!isAway(error)) throw error;
      // A stop closes the database under a call.
      if (!stopping.aborted) warn(error);
    }
    await sleep(clock, backOffMs(random, attempt, START_RETRY_MS_MIN, START_RETRY_MS_MAX), stopping);
    if (stopping.aborted) throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
  }
}

/** A server comes back. A file does where another process holds it; what else SQLite fails with stays. */
function isAway(error: unknown): boolean {
  if (!isPicoError(error, "database_failed") && !isPicoError(error, "unknown_outcome")) return false;
  const { sqlite } = error.facts;
  return sqlite === undefined || (typeof sqlite === "string" && sqlite.startsWith("SQLITE_BUSY"));
}
