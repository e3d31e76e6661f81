/** What the backup and the restore of a cluster share: their options, their stores, and copying between them. */
import { ObjectWal } from "../../../engine/wal/stores/object.ts";
import type { WalStore } from "../../../engine/wal/wal-store.ts";
import type { PostgresConfig } from "../../../io/sql/postgres/config.ts";
import type { DatabaseDump, LogRow, SqlStore } from "../../../io/sql/sql-store.ts";
import { SQLITE_MEMORY_PATH } from "../../../io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import { FileObjectStore } from "../../../io/storage/file/file-object-store.ts";
import { MemoryObjectStore } from "../../../io/storage/memory-object-store.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import { openS3ObjectStore } from "../../../io/storage/s3/open.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import type { Random } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { MetadataLog } from "../../../metadata/metadata-log.ts";
import { parsePayloadKey } from "../../../metadata/state/payload-key.ts";
import type { FileStore } from "../../../services/export/file-service.ts";
import { defaultFilesRoot, LazyFileStore } from "../../backends/file-store.ts";
import { openPostgresWalToRead } from "../../backends/postgres-wal.ts";
import type { StateLocations, StorageSettings } from "../../config/settings.ts";
import type { CopiedSegment, Item } from "./cluster-format.ts";
import { type CopyEnd, copyPayload } from "./payload-copy.ts";

export const CONCURRENT_COPIES = 16;
/** An object is held in memory while it is copied, so fewer large ones are in flight. */
const CONCURRENT_LARGE_COPIES = 4;
const LARGE_BYTES = 16 * MIB;
const PAGE_ROWS = 1000;

export interface ClusterCopyOptions {
  readonly locations: StateLocations;
  readonly database: PostgresConfig;
  /** Undefined for the default root. */
  readonly files: StorageSettings | undefined;
  readonly backup: StorageSettings;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly onProgress: (done: number, total: number) => void;
}

export interface ClusterCopyReport {
  /** The moment of the backup, by the database's clock. */
  readonly atMs: number;
  readonly streams: number;
  readonly walSegments: number;
  /** Data objects, payloads and files of tables. */
  readonly objects: number;
  readonly objectBytes: number;
  /** The part that the destination did not have yet. */
  readonly copiedBytes: number;
  readonly warnings: readonly string[];
}

export interface ClusterStores {
  readonly objects: ObjectStore;
  readonly files: FileStore;
  readonly backup: ObjectStore;
  /** Null for a WAL that only its own node can read. */
  readonly wal: WalStore | null;
}

/** A copy of a database in memory, with its state. */
export interface LoadedDump extends AsyncDisposable {
  readonly sql: SqlStore;
  readonly metadata: MetadataLog;
}

/** Unlike a node's start, this writes nothing to a bucket or a database, and does not wait for one that is down. */
export async function openClusterStores(options: ClusterCopyOptions, opened: AsyncDisposableStack): Promise<ClusterStores> {
  const { locations, clock, random, log } = options;
  const { clusterId, storage, wal } = locations;
  const keep = <Store extends { close(): Promise<void> }>(store: Store): Store => opened.adopt(store, () => store.close());
  const open = async (root: StorageSettings): Promise<ObjectStore> => {
    if (root.kind === "s3") return keep(await openS3ObjectStore({ config: root.config, clock, random, log }));
    if (root.kind === "file") return keep(await FileObjectStore.open({ path: root.directory, clock, random }));
    throw new PicoError("settings", "a mem:// store ends with its process; use a directory or s3://BUCKET", { isStartup: true });
  };
  const files = keep(new LazyFileStore(options.files ?? defaultFilesRoot(locations), log));
  const stores = { objects: await open(storage), backup: await open(options.backup), files };
  if (wal.kind === "postgres") return { ...stores, wal: keep(await openPostgresWalToRead(wal, clusterId, clock)) };
  return { ...stores, wal: wal.kind === "s3" ? new ObjectWal(await open(wal), clusterId) : null };
}

/** Verifies the dump as a node's start does. */
export async function loadDump({ clock, random, log }: ClusterCopyOptions, dump: DatabaseDump): Promise<LoadedDump> {
  await using opened = new AsyncDisposableStack();
  const sql = opened.adopt(new SqliteStore({ path: SQLITE_MEMORY_PATH, clock }), (store) => store.close());
  await sql.open(dump.clusterIdentity);
  for (let at = 0; at < dump.snapshotRows.length; at += PAGE_ROWS) {
    await sql.importPart({ snapshotRows: dump.snapshotRows.slice(at, at + PAGE_ROWS), snapshotHead: null, logRows: [] });
  }
  await sql.importPart({ snapshotRows: [], snapshotHead: dump.snapshotHead, logRows: dump.logRows });
  const onFatal = (error: unknown) => log.error("failed to apply the copied metadata", { error });
  const metadata = opened.adopt(await MetadataLog.open({ store: sql, clock, random, logger: log, onFatal }), (each) => each.stop());
  return Object.assign(opened.move(), { sql, metadata });
}

export async function loadWal(clock: Clock, segments: readonly CopiedSegment[]): Promise<WalStore> {
  const wal = new ObjectWal(new MemoryObjectStore(clock), "backup");
  for (const { name, number, bytes } of segments) await wal.create(name, number, bytes);
  return wal;
}

/** Returns null if some of those rows have been truncated. */
export async function readLogAbove(sql: Pick<SqlStore, "readLog">, index: number): Promise<LogRow[] | null> {
  for (const rows: LogRow[] = []; ; ) {
    const page = await sql.readLog(index + rows.length, PAGE_ROWS);
    if (page.first > index + rows.length + 1) return null;
    if (index + rows.push(...page.rows) >= page.head) return rows;
  }
}

/** Returns the items that the source lacks. Throws `corrupt` if one has the wrong size, or a payload the wrong hash. */
export async function copyItems(
  { locations, onProgress }: ClusterCopyOptions,
  items: readonly Item[],
  endsOf: (item: Item) => readonly [from: CopyEnd, to: CopyEnd],
): Promise<Set<Item>> {
  const missing = new Set<Item>();
  let done = 0;
  const copy = async (item: Item): Promise<void> => {
    onProgress(done++, items.length);
    if (!(await copyObject(...endsOf(item), item.sizeBytes, parsePayloadKey(locations.clusterId, item.key)?.sha256))) missing.add(item);
  };
  const { small = [], large = [] } = Object.groupBy(items, ({ sizeBytes }) => (sizeBytes < LARGE_BYTES ? "small" : "large"));
  await mapConcurrently(small, CONCURRENT_COPIES, copy);
  await mapConcurrently(large, CONCURRENT_LARGE_COPIES, copy);
  return missing;
}

async function copyObject([from, key]: CopyEnd, [to, toKey]: CopyEnd, sizeBytes: number, sha256: string | undefined): Promise<boolean> {
  if (sha256 !== undefined) return copyPayload([from, key], [to, toKey], { sizeBytes, sha256 });
  const bytes = await from.read(key);
  if (bytes === null) return false;
  if (bytes.length !== sizeBytes) {
    const problem = `${key} in ${from.description} has ${bytes.length} bytes instead of ${sizeBytes}`;
    throw new PicoError("corrupt", `${problem}; replace it with an intact copy`, { where: key });
  }
  await to.create(toKey, bytes);
  return true;
}

export function bytesOf(items: readonly Item[]): number {
  return items.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
