/** Checks whether the cluster knew the database of `--wal meta` at another address. Unlike a start, it contacts no other node. */

import { postgresWalLocation, withWalIdentity } from "../../../domain/identity/wal-identity.ts";
import { openPostgresStore } from "../../../io/sql/postgres/open.ts";
import type { SqlStore } from "../../../io/sql/sql-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { systemRandom } from "../../../lib/random.ts";
import { silentLogger } from "../../../lib/telemetry/log.ts";
import { openSegmentTable } from "../../backends/postgres-wal.ts";
import { isWalInMetadata, type Settings } from "../../config/settings.ts";
import { startRefusal } from "../../consistency/consistency-check.ts";
import { findOtherAddress, hasHeartbeats, isWalRecorded, MIXED_ADDRESSES_WARNING, possibleClone } from "../../core/moved-database.ts";
import type { Finding } from "./finding.ts";
import { replayLog } from "./metadata.ts";
import { withoutWrites } from "./read-only.ts";

const what = "database address";

export async function checkDatabaseAddress(settings: Settings, clock: Clock): Promise<readonly Finding[]> {
  const { metadata, wal, clusterId } = settings;
  if (metadata.kind !== "postgres" || wal.kind !== "postgres" || !isWalInMetadata(settings)) return [];
  const table = await openSegmentTable(wal, clusterId, clock);
  // The check of the database has reported its warnings.
  const sql = await openPostgresStore({ config: metadata.config, clock, random: systemRandom, onWarning: () => {} });
  try {
    const identity = await table.identity();
    if (identity === null) return [];
    return await compareAddresses(sql, withWalIdentity(postgresWalLocation(table.description, clusterId), identity), settings, clock);
  } catch (error) {
    return [{ level: "warn", what, detail: `it could not be checked: ${messageOf(error)}` }];
  } finally {
    await Promise.all([table.close(), sql.close()]);
  }
}

async function compareAddresses(sql: SqlStore, walDescription: string, settings: Settings, clock: Clock): Promise<readonly Finding[]> {
  const { view } = await replayLog(sql, clock);
  const from = findOtherAddress(view, walDescription, settings.databaseMovedFrom);
  if (from === null) return [];
  if (from === settings.databaseMovedFrom || settings.acceptsMissing === true) {
    return [{ level: "warn", what, detail: `it was ${from}; if this is a copy, pico serve refuses it while a node runs on the original` }];
  }
  const stopping = new AbortController().signal;
  if (isWalRecorded(view, walDescription) || (await hasHeartbeats(view, { sql: withoutWrites(sql), clock, log: silentLogger, stopping }))) {
    return [{ level: "warn", what, detail: `${MIXED_ADDRESSES_WARNING}. They use ${from}` }];
  }
  return [
    { level: "fail", what, detail: `pico serve would refuse to start: ${startRefusal([possibleClone(sql.description, from)]).message}` },
  ];
}
