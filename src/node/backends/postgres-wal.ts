/** Opens a WAL in Postgres. */

import { postgresWalLocation, withWalIdentity } from "../../domain/identity/wal-identity.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import { type DurabilityRisk, describeUnsafeWal } from "../../io/sql/postgres/durability.ts";
import type { PostgresSegmentTable } from "../../io/sql/postgres/segment-table.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { WalSettings } from "../config/settings.ts";
import type { ListedWal } from "../consistency/consistency-check.ts";
import { awaitDatabase } from "../retries/await-database.ts";
import type { RetryDeps } from "../retries/startup-retry.ts";

type PostgresWalSettings = Extract<WalSettings, { kind: "postgres" }>;

/** Postgres knows nothing of a copy that is kept below it, so the node cannot tell whether there is one. */
export const NO_STANDBY_WARNING =
  "WAL commits do not wait for a standby, so a database failover may lose acknowledged records; list a standby in synchronous_standby_names, and do not set synchronousCommit=local. " +
  "This does not apply if the host replicates the database's storage synchronously, as RDS Multi-AZ does";

export function unsafeServerError(database: string, risk: DurabilityRisk): PicoError {
  return new PicoError("settings", `cannot use --wal: ${describeUnsafeWal(database, risk)}`, { flag: "--wal", isStartup: true });
}

/**
 * Waits for an unreachable server, and creates no table. Throws `settings` if the server can lose committed data, as well as the
 * errors of `awaitDatabase`.
 */
export async function openPostgresWal(settings: PostgresWalSettings, clusterId: string, deps: RetryDeps): Promise<WalStore> {
  const { PostgresWal } = await import("../../engine/wal/stores/postgres.ts");
  const table = await openSegmentTable(settings, clusterId, deps.clock);
  try {
    const server = await awaitDatabase("--wal", () => table.describeServer(), deps);
    if (server.unacceptedRisk !== null) throw unsafeServerError(table.description, server.unacceptedRisk);
    if (!server.waitsForStandby) deps.log.warn(NO_STANDBY_WARNING, { database: table.description });
    // An administrator may have revoked access to the statistics views, which must not keep a node from starting.
    const standbys = await table.standbys().catch((error) => deps.log.warn("failed to check the database's standbys", { error }));
    if (standbys?.warning) deps.log.warn(standbys.warning, { database: table.description });
    return new PostgresWal(table, clusterId, settings.parameters.inFlightMax);
  } catch (error) {
    await table.close();
    throw error;
  }
}

/** Does not connect before the first call, and creates no table. */
export async function openPostgresWalToRead(settings: PostgresWalSettings, clusterId: string, clock: Clock): Promise<WalStore> {
  const { PostgresWal } = await import("../../engine/wal/stores/postgres.ts");
  return new PostgresWal(await openSegmentTable(settings, clusterId, clock), clusterId, settings.parameters.inFlightMax);
}

/** Lists the registrations that have a WAL in Postgres, without creating the table. `opened` closes the connections. */
export async function inspectPostgresWal(
  settings: PostgresWalSettings,
  clusterId: string,
  clock: Clock,
  opened: AsyncDisposableStack,
): Promise<ListedWal> {
  const { PostgresWal } = await import("../../engine/wal/stores/postgres.ts");
  const table = opened.adopt(await openSegmentTable(settings, clusterId, clock), (each) => each.close());
  const found = await table.registrations();
  const identity = await table.identity();
  const location = postgresWalLocation(table.description, clusterId);
  const description = identity === null ? location : withWalIdentity(location, identity);
  return { kind: "postgres", description, registrations: async () => found, copyMarks: new PostgresWal(table, clusterId, 1).copyMarks };
}

export async function openSegmentTable(
  { config, isUnsafeAllowed }: PostgresWalSettings,
  clusterId: string,
  clock: Clock,
): Promise<PostgresSegmentTable> {
  const { PostgresSegmentTable } = await import("../../io/sql/postgres/segment-table.ts");
  return new PostgresSegmentTable({ config, clusterId, clock, isUnsafeAllowed });
}
