/**
 * Backs up a cluster on Postgres while it runs. It contacts no node, and changes nothing in the cluster's database and stores.
 *
 * Each round copies one moment (`cluster-moment.ts`), and then the objects of that moment which the backup lacks. The first round only
 * copies the bulk. A later one is complete if the cluster has deleted nothing that it needs. Rounds get shorter, so no GC hold is needed.
 *
 * The previous backup in the same place stays whole until this one is.
 */
import { openPostgresStore } from "../../../io/sql/postgres/open.ts";
import type { SnapshotRow } from "../../../io/sql/sql-store.ts";
import { deleteAll, listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { isPicoError, messageOf, PicoError, unavailable } from "../../../lib/errors.ts";
import { scopeExists } from "../../../metadata/apply/payload.ts";
import { objectKey } from "../../../metadata/state/entries.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../metadata/state/payload-key.ts";
import { findTable, tableScopeIds } from "../../../services/export/table-lookup.ts";
import { backupKey, backupRoot, findImage, type Item, writeImage } from "./cluster-format.ts";
import { copyMoment, type Moment } from "./cluster-moment.ts";
import {
  bytesOf,
  type ClusterCopyOptions,
  type ClusterCopyReport,
  type ClusterStores,
  copyItems,
  openClusterStores,
  readLogAbove,
} from "./cluster-stores.ts";
import { mayClosePayloads } from "./payload-copy.ts";
import { findTableFiles } from "./table-files.ts";

const ROUNDS_MAX = 20;

interface Contents {
  readonly required: Item[];
  /** Payloads, and the files of tables' earlier snapshots. */
  readonly optional: Item[];
  readonly tableFiles: SnapshotRow[];
  /** A warning for each table that lacks files, by the URL of its version. */
  readonly skippedTables: Map<string, string>;
}

/** Throws `settings` for a wrong location, `corrupt` if the cluster lacks an object, and `unavailable` if it outruns the copy. */
export async function backUpCluster(options: ClusterCopyOptions): Promise<ClusterCopyReport> {
  const { clock, random, database: config } = options;
  const { clusterId } = options.locations;
  await using opened = new AsyncDisposableStack();
  const stores = await openClusterStores(options, opened);
  const { backup } = stores;
  const live = opened.adopt(await openPostgresStore({ config, clock, random }), (store) => store.close());
  const previous = await findImage(backup, clusterId);
  const present = new Set(await Array.fromAsync(listAll(backup, `${backupRoot(clusterId)}/`), ({ key }) => key));
  const missedBefore = new Set<string>();
  let payloads: Item[] = [];
  let copiedBytes = 0;
  for (let round = 1, previousIndex = 0; round <= ROUNDS_MAX; round++) {
    const moment = await copyMoment(options, live, stores.wal, round > 1);
    const { database, view, segments } = moment;
    const atMs = await live.nowMs();
    if (previous !== null && previous.clusterIdentity !== database.clusterIdentity) {
      throw new PicoError("settings", `${backup.description} holds the backup of another cluster; choose another --to`, {
        isStartup: true,
      });
    }
    const { required, optional, tableFiles, skippedTables } = await findContents(clusterId, stores, moment);
    // One from the last round may have been swept since this moment, which then still needs it.
    const listed = await listPayloads(clusterId, stores.objects);
    for (const item of new Map([...payloads, ...listed].map((each) => [each.key, each])).values()) optional.push(item);
    payloads = listed;
    const wanted = [...required, ...optional].filter((item) => !present.has(backupKey(clusterId, item)));
    const missing = await copyItems(options, wanted, (item) => [
      [stores[item.store], item.key],
      [backup, backupKey(clusterId, item)],
    ]);
    for (const item of wanted) if (!missing.has(item)) present.add(backupKey(clusterId, item));
    copiedBytes += bytesOf(wanted) - bytesOf([...missing]);
    const missed = required.filter((item) => missing.has(item));
    for (const { store, key } of missed) {
      // It was not replaced meanwhile, because this later metadata still lists it.
      if (missedBefore.has(key)) {
        const problem = `${key} is missing from ${stores[store].description}`;
        throw new PicoError("corrupt", `${problem}; put it back, or delete the streams that need it`, { where: key });
      }
      missedBefore.add(key);
    }
    // A table's version may just have expired. Its files are really missing only if a later moment has the same version.
    const hasTables = skippedTables.keys().every((url) => missedBefore.has(url));
    for (const url of skippedTables.keys()) missedBefore.add(url);
    // A newer payload cannot have been swept, unless its period was closed since the last round.
    const hasPayloads = round > 1 && !mayClosePayloads(await readLogAbove(live, previousIndex), (id) => scopeExists(view, id));
    previousIndex = view.appliedIndex;
    if (missed.length > 0 || !hasTables || !hasPayloads) continue;
    const warnings = [...skippedTables.values()];
    const items = [...required, ...optional.filter((item) => !missing.has(item))];
    const image = { atMs, database, segments, items, tableFiles, filesRoot: stores.files.description };
    await writeImage(backup, clusterId, Math.max(atMs, (previous?.head.index ?? 0) + 1), image);
    for (const item of items) present.delete(backupKey(clusterId, item));
    await deleteAll(backup, [...present]).catch((error: unknown) =>
      warnings.push(`unused objects remain in the backup: ${messageOf(error)}`),
    );
    const counts = { streams: view.streamCount, walSegments: segments.length, objects: items.length };
    return { atMs, ...counts, objectBytes: bytesOf(items), copiedBytes, warnings };
  }
  throw unavailable(`the cluster deleted objects during each of ${ROUNDS_MAX} attempts; run pico admin gc hold, and then the backup again`);
}

async function findContents(clusterId: string, { objects, files }: ClusterStores, { view, database }: Moment): Promise<Contents> {
  if ((await objects.list(`${clusterId}/`, { after: null, limit: 1 })).objects.length === 0) {
    const message = `${objects.description} has nothing below ${clusterId}/; pass the --storage and --cluster-id of the nodes`;
    throw new PicoError("settings", message, { isStartup: true });
  }
  const contents: Contents = { required: [], optional: [], tableFiles: [], skippedTables: new Map() };
  for (const entry of view.objects()) {
    if (entry.state !== "live") continue;
    contents.required.push({ store: "objects", key: objectKey(clusterId, entry), sizeBytes: entry.summary?.sizeBytes ?? 0 });
  }
  for (const scopeId of tableScopeIds(view)) {
    const table = findTable({ view, clusterIdentity: database.clusterIdentity }, files, scopeId);
    if (table === null) continue;
    try {
      const { current, earlier, versions } = await findTableFiles(table);
      for (const item of current) contents.required.push(item);
      for (const item of earlier) contents.optional.push(item);
      contents.tableFiles.push(...versions);
    } catch (error) {
      // A table whose directory was moved away must not prevent the backup of everything else.
      if (!isPicoError(error, "conflict")) throw error;
      contents.skippedTables.set(
        table.directory.metadataUrl(table.pointer.version),
        `the table of ${table.name} is not in the backup, because files are missing from ${table.directory.location}; check --files`,
      );
    }
  }
  return contents;
}

/** The metadata does not list payloads, and their records may be anywhere. */
async function listPayloads(clusterId: string, objects: ObjectStore): Promise<Item[]> {
  const listed = await Array.fromAsync(listAll(objects, payloadsPrefix(clusterId)));
  return listed.flatMap(({ key, sizeBytes }) => (parsePayloadKey(clusterId, key) === null ? [] : { store: "objects", key, sizeBytes }));
}
