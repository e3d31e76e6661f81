/**
 * Restores a cluster's backup into an empty database and an empty store.
 *
 * It does the nodes' recovery for them, on a copy of the metadata in memory: it uploads every WAL, and ends every registration. The result
 * looks like a cluster that has stopped. So any nodes can start on it, in any order, with any ids and any WAL.
 *
 * The database is written last, in one transaction. Until then no node starts on the store, and an interrupted restore can be repeated.
 */
import { RECOVERY_BATCH_BYTES, replayInBatches } from "../../../engine/recovery/batch-replay.ts";
import { inspectWal } from "../../../engine/recovery/wal-takeover.ts";
import { Uploader } from "../../../engine/upload/uploader.ts";
import { listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { assert } from "../../../lib/assert.ts";
import { PicoError } from "../../../lib/errors.ts";
import { RESTORE_WAL } from "../../../lib/identity/wal-identity.ts";
import { objectPrefix } from "../../../metadata/state/entries.ts";
import { payloadsPrefix } from "../../../metadata/state/payload-key.ts";
import { backupKey, type ClusterImage, readImage } from "../backup/cluster-format.ts";
import {
  bytesOf,
  type ClusterCopyOptions,
  type ClusterCopyReport,
  type ClusterStores,
  copyItems,
  type LoadedDump,
  loadDump,
  loadWal,
  openClusterStores,
  readLogAbove,
} from "../backup/cluster-stores.ts";
import { fenceAll, propose, raiseIds } from "./registrations.ts";

/** Throws `settings` if a destination is in use, and `corrupt` if the backup is incomplete. */
export async function restoreCluster(options: ClusterCopyOptions, isForced: boolean): Promise<ClusterCopyReport> {
  const { clock, database: config } = options;
  const { clusterId } = options.locations;
  const { restorePostgres } = await import("../../../io/sql/postgres/dump.ts");
  await using opened = new AsyncDisposableStack();
  const stores = await openClusterStores(options, opened);
  const image = await readImage(stores.backup, clusterId);
  const { atMs, database, items, tableFiles, filesRoot } = image;
  const copy = opened.use(await loadDump(options, database));
  const { appliedIndex, streamCount: streams } = copy.metadata.view;
  await restorePostgres(config, clock, null);
  const present = await checkDestination(clusterId, stores);
  // The default root is in the store, which has just been checked.
  for (const { key } of options.files === undefined || isForced ? [] : tableFiles) {
    if ((await stores.files.size(key)) === null) continue;
    const remedy = "choose another --files. If no cluster writes there any more, --force takes its tables back to the backup";
    throw new PicoError("settings", `${stores.files.description} already holds ${key}; ${remedy}`, { isStartup: true });
  }

  const wanted = items.filter(({ key }) => !present.has(key));
  const missing = await copyItems(options, wanted, (item) => [
    [stores.backup, backupKey(clusterId, item)],
    [stores[item.store], item.key],
  ]);
  const warnings = Array.from(missing, ({ key }) => `${key} is missing from the backup`);
  if (missing.size > 0 && !isForced) {
    const message = `not restored: ${warnings[0]} (${missing.size} in all); use another backup, or --force to restore the rest`;
    throw new PicoError("corrupt", message, { where: stores.backup.description });
  }
  // A later hint stays, because the committer finds the versions to discard by it.
  for (const { key, value } of tableFiles) await stores.files[key.endsWith(".json") ? "replace" : "create"](key, value);
  if (tableFiles.length > 0 && filesRoot !== stores.files.description) {
    warnings.push(`the tables name their files below ${filesRoot}, so query engines need them there; otherwise rebuild the tables`);
  }

  await recoverNodes(options, stores.objects, image, copy);
  const added = await readLogAbove(copy.sql, appliedIndex);
  assert(added !== null, "nothing truncates the copy's log");
  await restorePostgres(config, clock, { ...database, logRows: [...database.logRows, ...added] });
  const counts = { streams, walSegments: image.segments.length, objects: items.length };
  return { atMs, ...counts, objectBytes: bytesOf(items), copiedBytes: bytesOf(wanted), warnings };
}

/** Returns the keys that an interrupted restore has copied. Two clusters on one store or WAL would delete each other's data. */
async function checkDestination(clusterId: string, { objects, wal }: ClusterStores): Promise<Set<string>> {
  const inUse = (location: string, flag: string) =>
    new PicoError("settings", `nodes have used ${location}; give ${flag} an empty location`, { isStartup: true });
  const keys = new Set<string>();
  for await (const { key } of listAll(objects, `${clusterId}/`)) {
    if (key.startsWith(objectPrefix(clusterId)) || key.startsWith(payloadsPrefix(clusterId))) keys.add(key);
    else if (!key.startsWith(`${clusterId}/probe/`)) throw inUse(`${objects.description}, which holds ${key}`, "--storage");
  }
  if (wal !== null && (await wal.registrations()).length > 0) throw inUse(wal.description, "--wal");
  return keys;
}

async function recoverNodes(options: ClusterCopyOptions, store: ObjectStore, image: ClusterImage, { metadata }: LoadedDump): Promise<void> {
  const { clock, random, log, locations } = options;
  const { view } = metadata;
  const running = [...view.unendedRegistrations()];
  // A new id would stay in the list of nodes.
  const nodeId = [...view.nodes()].find(({ isRemoved }) => !isRemoved)?.nodeId ?? 1;
  await fenceAll({ nodeId, clock, wal: { kind: "object", description: RESTORE_WAL } }, metadata);
  // Clients may hold positions in streams that were created after the backup.
  await propose(metadata, raiseIds(metadata, { streamIdMax: 0, objectIdMax: 0 }));
  const wal = await loadWal(clock, image.segments);
  const uploader = new Uploader({ clusterId: locations.clusterId, clock, random, log, metadata, store });
  const deps = { clock, metadata, uploader, batchBytes: RECOVERY_BATCH_BYTES };
  for (const { name, fencedNumber, committedNumber } of running) {
    const taken = await inspectWal({ store: wal, clock, random, registration: name, position: fencedNumber ?? committedNumber });
    const { lastNumber } = await replayInBatches(deps, name, taken, { signal: new AbortController().signal, onReplayed: () => {} });
    await propose(metadata, { type: "end", victim: name, lastNumber, successor: null });
  }
  await propose(metadata, { type: "hold_removal", untilMs: null });
  assert((await metadata.end(0)).applied, "the restore ends its own registration");
}
