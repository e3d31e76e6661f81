/** Checks that the metadata database is a PicoMQ database, has a supported schema version, and is intact. */
import fs from "node:fs/promises";
import type { PostgresConfig } from "../../../io/sql/postgres/config.ts";
import { openPostgresStore } from "../../../io/sql/postgres/open.ts";
import { POSTGRES_SCHEMA_VERSION } from "../../../io/sql/postgres/schema.ts";
import { inspectSqliteFile, readSqliteFile } from "../../../io/sql/sqlite/inspect.ts";
import { SQLITE_SCHEMA_VERSION } from "../../../io/sql/sqlite/schema.ts";
import { isPathMissing } from "../../../io/storage/file/errors.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { systemRandom } from "../../../lib/random.ts";
import { KIB } from "../../../lib/units.ts";
import type { MetadataSettings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";
import { checkCommandLog } from "./metadata.ts";

const WHAT = "database";
const RESTORE = "keep a copy of the current files and restore a backup made with pico backup";

export interface DatabaseCheck {
  readonly findings: readonly Finding[];
  /** The time of the latest write in Unix milliseconds, or null if unknown. */
  readonly lastWriteMs: number | null;
  /** Null unless a node could start on this database. */
  readonly clusterIdentity: string | null;
  /** Set if the database is missing or empty: a description, and whether an empty file would be in the way of the right database. */
  readonly absence: { readonly what: string; readonly isFileThere: boolean } | null;
}

export async function checkDatabase(metadata: MetadataSettings, clock: Clock): Promise<DatabaseCheck> {
  if (metadata.kind === "postgres") return checkPostgres(metadata.config, clock);
  if (metadata.kind === "sqlite-memory") {
    const detail = "in memory: lost when the node stops";
    return {
      ...only({ level: "warn", what: WHAT, detail }),
      absence: { what: "the database is configured to be in memory", isFileThere: false },
    };
  }
  const { path } = metadata;
  try {
    const stats = await fs.stat(path);
    if (stats.isFile() && stats.size === 0) return missing(path);
    if (!stats.isFile()) return only(fail(`${path} is not a file; choose another path with --meta-url, or move it away`));
  } catch (error) {
    if (isPathMissing(error)) return missing(path);
    return only(fail(`cannot access ${path}: ${messageOf(error)}; run as the same user as the node`));
  }
  return inspect(path, clock);
}

async function checkPostgres(config: PostgresConfig, clock: Clock): Promise<DatabaseCheck> {
  const warnings: string[] = [];
  const store = await openPostgresStore({ config, clock, random: systemRandom, onWarning: (warning) => warnings.push(warning) });
  try {
    const version = await store.schemaVersion();
    if (version !== null && version > POSTGRES_SCHEMA_VERSION)
      return only(fail(newerSchema(store.description, version, POSTGRES_SCHEMA_VERSION)));
    const detail = version === null ? "is reachable and has no cluster yet" : `is reachable, schema version ${version}`;
    const finding: Finding = { level: "ok", what: WHAT, detail: `${store.description} ${detail}` };
    const standbys = await store.standbys();
    if (standbys.warning !== null) warnings.push(standbys.warning);
    const additional = warnings.map((warning): Finding => ({ level: "warn", what: WHAT, detail: warning }));
    if (standbys.isLacking) additional.push(fail(`${store.description} cannot confirm commits: ${lackOfStandbys(standbys.requiredCount)}`));
    // Without its standby, the database withholds rows that no node may apply yet, so the log cannot be checked.
    else if (version !== null) additional.push(...(await checkCommandLog(store, clock)));
    const absence = version === null ? { what: `the database ${store.description} is empty`, isFileThere: false } : null;
    return { findings: [finding, ...additional], lastWriteMs: null, clusterIdentity: await store.clusterIdentity(), absence };
  } catch (error) {
    return only(fail(messageOf(error)));
  } finally {
    await store.close();
  }
}

function lackOfStandbys(requiredCount: number): string {
  return requiredCount === 1
    ? "it requires a synchronous standby, and none is connected; attach one, or clear synchronous_standby_names"
    : `it requires ${requiredCount} synchronous standbys, and fewer are connected; attach more, or lower the number in synchronous_standby_names`;
}

function newerSchema(where: string, version: number, versionMax: number): string {
  return `${where} has schema version ${version}, but this program supports up to ${versionMax}; run a newer version`;
}

function missing(path: string): DatabaseCheck {
  const finding: Finding = { level: "ok", what: WHAT, detail: `${path} does not exist yet and will be created` };
  return { ...only(finding), absence: { what: `there is no database at ${path}`, isFileThere: false } };
}

async function inspect(path: string, clock: Clock): Promise<DatabaseCheck> {
  let found: ReturnType<typeof inspectSqliteFile>;
  try {
    found = inspectSqliteFile(path);
  } catch (error) {
    return only(fail(`cannot read ${path}: ${messageOf(error)}; run as the same user as the node; if the file is corrupt, ${RESTORE}`));
  }
  if (found === null) {
    return only({
      level: "warn",
      what: WHAT,
      detail: `${path} was not checked: it has a -wal file but no -shm file, which only the node should create`,
      unchecked: "the database and the stored data",
    });
  }
  const { sizeBytes, schemaVersion, clusterIdentity, isEmpty, lastWriteMs, corruption } = found;
  if (schemaVersion === null) return only(fail(`${path} is not a PicoMQ database; check --data-dir and --meta-url`));
  if (schemaVersion > SQLITE_SCHEMA_VERSION) {
    return only(fail(newerSchema(path, schemaVersion, SQLITE_SCHEMA_VERSION)));
  }
  if (corruption !== null && corruption !== "") return only(fail(`${path} is corrupt: ${corruption}; ${RESTORE}`));
  const checked = corruption === null ? "too large for an integrity check" : "integrity check passed";
  const detail = `${path}: schema version ${schemaVersion}, ${Math.ceil(sizeBytes / KIB)} KiB, ${checked}`;
  const absence = isEmpty ? { what: `the database at ${path} is empty`, isFileThere: true } : null;
  const log = await readSqliteFile(path, (reader) => checkCommandLog(reader, clock));
  return { findings: [{ level: "ok", what: WHAT, detail }, ...(log ?? [])], lastWriteMs, clusterIdentity, absence };
}

function fail(detail: string): Finding {
  return { level: "fail", what: WHAT, detail };
}

function only(finding: Finding): DatabaseCheck {
  return { findings: [finding], lastWriteMs: null, clusterIdentity: null, absence: null };
}
