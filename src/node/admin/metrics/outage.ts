/**
 * Names the dependency that has failed. One outage makes many background loops fail, and most of them use both the database and a store,
 * so only calls that reach a single dependency count here. Pure.
 */
import type { StoreStats } from "../../../io/storage/metered-object-store.ts";
import type { LoopStats } from "../../../lib/telemetry/loop-stats.ts";
import type { Outage } from "../schemas/outage.ts";
import type { CoreStats } from "./node-stats.ts";

/** These loops call the metadata database at least every second, and nothing else. */
const DATABASE_LOOPS = ["heartbeat", "log_tailer"];
const DATABASE_SILENCE_MS = 10_000;
/** A store's failure that no later call has repeated or disproved counts for this long. */
const STORE_FAILURE_MS = 30_000;

export interface OutageReadings extends Pick<CoreStats, "disks" | "loops"> {
  readonly walFailure: CoreStats["engine"]["walFailure"];
  readonly store: StoreStats | null;
}

/** `nowMs` is monotonic. A cause comes before its effects: a full disk fails SQLite, and a database may also hold the WAL. */
export function findOutage({ disks, loops, walFailure, store }: OutageReadings, nowMs: number): Outage | null {
  const fullDisk = disks.find(({ isRejectingAppends }) => isRejectingAppends);
  if (fullDisk !== undefined) return { dependency: "disk", location: fullDisk.path, error: "it has no space for more records" };

  const [error] = loops.filter(({ name }) => DATABASE_LOOPS.includes(name)).flatMap((loop) => problemOf(loop, nowMs) ?? []);
  if (error !== undefined) return { dependency: "database", location: null, error };

  if (walFailure !== undefined) return { dependency: "wal", ...walFailure };

  const failure = [store?.create.failure, store?.read.failure].find((each) => each !== undefined && nowMs - each.atMs < STORE_FAILURE_MS);
  return failure === undefined ? null : { dependency: "object_store", location: failure.location, error: failure.error };
}

function problemOf({ lastSuccessMs, lastFailureMs, lastError }: LoopStats, nowMs: number): string | null {
  if (lastFailureMs !== null && (lastSuccessMs === null || lastFailureMs > lastSuccessMs)) return lastError;
  const isSilent = lastSuccessMs !== null && nowMs - lastSuccessMs >= DATABASE_SILENCE_MS;
  return isSilent ? `it has not responded for over ${DATABASE_SILENCE_MS / 1000} s` : null;
}
