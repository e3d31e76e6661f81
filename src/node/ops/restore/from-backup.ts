/** Restores a generation of an archive, or a data directory, into an empty setup. It changes nothing in the backup. */
import { join } from "node:path";
import { ReadOnlySqliteSource } from "../../../io/sql/sqlite/read-only-source.ts";
import { findDirectoryHolder } from "../../../io/storage/file/fs-wal-directory.ts";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { StorageSettings } from "../../config/settings.ts";
import { copyRefusal, describeAccepted, type Obstacle } from "../../consistency/obstacles.ts";
import { describeSibling } from "../backup/archive/lineage.ts";
import { assertOwnsDirectories } from "../backup/archive/owner-check.ts";
import { dataDirectoryAt } from "../backup/archive/place.ts";
import { LoadedDump } from "../backup/capture/dump.ts";
import { backupKey } from "../backup/core/archive-format.ts";
import { forEachItem } from "../backup/core/item-copy.ts";
import { lostItem } from "../backup/core/obstacles.ts";
import { type CopyReport, formatMoment, noteExportedFiles, reportOf } from "../backup/core/report.ts";
import { type CopyDeps, DATABASE_FILE_NAME, directoriesOf, openStore, type Setup, setupIn } from "../backup/core/setup.ts";
import { copySetup } from "./copy-setup.ts";
import { EmptySetup } from "./empty-setup.ts";
import { explainNewerVersion, findListedFaults, noGenerations, OTHER_GENERATION, readGeneration } from "./generation.ts";

export interface FromBackupOptions {
  /** Selects the newest generation that is not later than this. Null for the newest of all. */
  readonly atMs: number | null;
  readonly isForced: boolean;
  readonly purpose: "recovery" | "rehearsal";
}

/** Throws `settings` if there is no backup or if the setup is in use, and `corrupt` if the backup lacks data, unless `isForced`. */
export async function restoreFromBackup(
  deps: CopyDeps,
  place: StorageSettings,
  given: Setup,
  options: FromBackupOptions,
): Promise<CopyReport> {
  // Nothing can show that a given root is not the original's.
  const setup = options.purpose === "rehearsal" ? { ...given, files: undefined } : given;
  await assertOwnsDirectories(deps.random, directoriesOf(setup));
  const directory = await dataDirectoryAt(place, deps.clusterId);
  return directory === null ? restoreArchive(deps, place, setup, options) : restoreDirectory(deps, directory, setup, options);
}

async function restoreDirectory(
  deps: CopyDeps,
  directory: string,
  setup: Setup,
  { atMs, isForced, purpose }: FromBackupOptions,
): Promise<CopyReport> {
  if (atMs !== null) throw noGenerations(directory);
  // The backups of 0.4.0 and earlier releases have no tables. Only a directory that a node has run on has its marker.
  const isNodeDirectory = (await listDirectory(join(directory, "objects", deps.clusterId, "node"))).length > 0;
  const options = { isForced, purpose, isVerifying: false, requiresTables: isNodeDirectory };
  const { report, summary, notes } = await copySetup(deps, setupIn(directory, deps.clusterId), setup, options).catch((error: unknown) => {
    if (!isPicoError(error, "corrupt") || !isNodeDirectory) throw error;
    const hint = `If the node keeps anything outside ${directory}, run pico backup with its flags, and restore that backup instead`;
    throw new PicoError("corrupt", `${error.message}. ${hint}`, error.details, error);
  });
  const warnings = [...report.warnings, ...notes];
  if (mayNodeBeRunning(directory, deps.clusterId)) {
    warnings.push(`a node may still be running on ${directory}; what it acknowledges from now on is not in the copy`);
  }
  return { ...report, atMs: summary.appliedAtMs, warnings };
}

/** The lock of the WAL tells a running node from one that crashed. If the node keeps its WAL elsewhere, only the database shows it. */
function mayNodeBeRunning(directory: string, clusterId: string): boolean {
  const { wal } = setupIn(directory, clusterId);
  const holder = wal.kind === "local" ? findDirectoryHolder(wal.directory) : null;
  return holder?.isAlive ?? new ReadOnlySqliteSource(join(directory, DATABASE_FILE_NAME)).isInUse;
}

async function restoreArchive(
  deps: CopyDeps,
  place: StorageSettings,
  setup: Setup,
  { atMs, isForced, purpose }: FromBackupOptions,
): Promise<CopyReport> {
  const { clusterId } = deps;
  await using opened = new AsyncDisposableStack();
  const store = await openStore(deps, place, { isReadOnly: true }, opened);
  deps.onProgress({ step: "metadata" });
  const image = await readGeneration(store, clusterId, atMs, "not restored");
  const copiedKeys = new Set(image.items.map(({ key }) => key));
  const losses = (image.losses ?? []).filter(({ key }) => !copiedKeys.has(key));
  const lacks = (message: string): Obstacle =>
    lostItem(`data is missing from the backup of ${formatMoment(image.atMs)}: ${message}`, OTHER_GENERATION);
  /** By the key of what is lost. */
  const lost = new Map(losses.filter(({ state }) => state === "lost").map(({ key, message }) => [key, lacks(message)]));
  for (const [key, fault] of await findListedFaults(deps, store, image, "not restored")) lost.set(key, lacks(fault.message));

  const copy = await LoadedDump.open(deps, image.database).catch((error: unknown) => {
    throw explainNewerVersion(error, "not restored");
  });
  opened.use(copy);
  const destination = await EmptySetup.open(deps, setup, { isForced, purpose, isVerifying: false }, opened);
  const obstacles = (): Obstacle[] => [...lost.values(), ...destination.obstacles];
  const assertPassed = (): void => {
    if (obstacles().length > 0 && !isForced) throw copyRefusal("not restored", obstacles());
  };
  if (lost.size > 0 && !isForced) destination.refuse();
  await destination.begin(copy.metadata);
  assertPassed();
  await forEachItem(deps, "copying", image.items, async (task) => {
    if (await destination.has(task.item)) return;
    const from = { store, key: backupKey(clusterId, task.item) };
    const fault = await destination.copy(task, from);
    if (fault === null) return;
    lost.set(task.item.key, lacks(fault.message));
    if (isForced) await destination.salvage(task.item, from);
  });
  // Only a read shows the damage inside a copy.
  assertPassed();

  const { view } = copy.metadata;
  const warnings = [
    ...obstacles().map((obstacle) => describeAccepted(obstacle, "--force")),
    ...losses.filter(({ state }) => state !== "lost").map(({ message }) => message),
    ...noteExportedFiles(image, view),
  ];
  if (atMs === null) {
    for (const sibling of image.siblings ?? []) warnings.push(`${describeSibling(sibling)}; if you meant that one, restore it with --at`);
  }
  const report = reportOf(image, view, destination.copiedBytes, warnings);
  return { ...report, warnings: [...warnings, ...(await destination.finish(image, copy))] };
}
