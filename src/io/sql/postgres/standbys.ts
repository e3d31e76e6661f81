/**
 * Finds out which replicas can confirm commits. Postgres picks its synchronous standbys by name among all
 * replication connections, including logical subscribers, which confirm commits to tables that they never receive.
 */
import { POSTGRES_WAITS_FOR_STANDBY } from "./schema.ts";
import type { PostgresSession } from "./session.ts";

const SELECT_SETTING = `SELECT current_setting('synchronous_standby_names') AS setting WHERE ${POSTGRES_WAITS_FOR_STANDBY}`;
/** Without `pg_monitor`, `sync_state` is null, so the names must be compared too. */
const SELECT_REPLICAS = `
  SELECT application_name AS name, slot_type IS NOT DISTINCT FROM 'logical' AS is_logical
  FROM pg_stat_replication LEFT JOIN pg_replication_slots ON active_pid = pid WHERE sync_state IS DISTINCT FROM 'async'`;
const COUNTED_LIST = /^\s*(?:first|any)?\s*(?<count>\d+)\s*\((?<list>.*)\)\s*$/is;

export interface Standbys {
  /** Whether commits require more synchronous standbys than are connected. */
  readonly isLacking: boolean;
  /** How many standbys must confirm a commit. */
  readonly requiredCount: number;
  /** Has the remedy. Null if commits wait only for named standbys, or for none. */
  readonly warning: string | null;
}

export async function readStandbys(session: PostgresSession): Promise<Standbys> {
  const operation = { name: "checking the standbys", mayCommit: false };
  const [row] = await session.query<{ setting: string }>(operation, SELECT_SETTING);
  // On Neon the setting names Neon's own storage, which is not a replica that a user attaches.
  if (row === undefined || session.isNeon) return { isLacking: false, requiredCount: 0, warning: null };
  const names = parseStandbyNames(row.setting);
  const requiredCount = Number(COUNTED_LIST.exec(row.setting)?.groups?.count ?? 1);
  const replicas = await session.query<{ name: string; is_logical: boolean }>(operation, SELECT_REPLICAS);
  if (names.includes("*")) {
    return { isLacking: replicas.length < requiredCount, requiredCount, warning: warningOf(row.setting, "any logical subscriber") };
  }
  const listed = replicas.filter(({ name }) => names.includes(name.toLowerCase()));
  const subscriber = listed.find((replica) => replica.is_logical);
  const warning = subscriber === undefined ? null : warningOf(row.setting, `the logical subscriber ${subscriber.name}`);
  return { isLacking: listed.length < requiredCount, requiredCount, warning };
}

function warningOf(setting: string, subscriber: string): string {
  return (
    `synchronous_standby_names = '${setting}' lets ${subscriber} confirm commits in place of the standby, so a database failover ` +
    "may lose acknowledged data; list only physical standbys, each by the application_name in its primary_conninfo"
  );
}

/** Parses `a, b`, `FIRST 1 (a, b)` and `ANY 1 (a, b)`. Returns lower case, because Postgres ignores case even in quoted names. */
export function parseStandbyNames(setting: string): readonly string[] {
  const list = COUNTED_LIST.exec(setting)?.groups?.list ?? setting;
  const names = Array.from(list.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g), ([bare, quoted]) => quoted?.replaceAll('""', '"') ?? bare);
  return names.map((name) => name.toLowerCase());
}
