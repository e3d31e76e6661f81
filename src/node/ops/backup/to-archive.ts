/**
 * Adds a generation to an archive.
 *
 * The archive may hold the last copy of something that the cluster has lost. So earlier generations are deleted only by a backup that
 * found no loss, or whose losses the operator has accepted.
 */
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import type { StorageSettings } from "../../config/settings.ts";
import { Archive, type Generation, itemsOf } from "./archive.ts";
import type { Loss, Sibling } from "./archive-format.ts";
import { compareTableFile, forEachItem } from "./item-copy.ts";
import { describeSibling, findLineage } from "./lineage.ts";
import { statusOf } from "./list.ts";
import { findLosses } from "./losses.ts";
import { describeRefusal } from "./lost-records.ts";
import { dataDirectoryAt, isInStore } from "./place.ts";
import { type CopyReport, formatMoment, reportOf, summarize } from "./report.ts";
import { type CopiedSetup, copyInRounds, type Destination, originalOf } from "./rounds.ts";
import { type CopyDeps, openStore, type Setup, unusableLocation } from "./setup.ts";
import { openSource, type Source } from "./source.ts";

export interface ArchiveOptions {
  /** How many generations to keep, or null for as many as the last backup did. */
  readonly keep: number | null;
  /** Reads every copy again, and replaces those that are damaged. */
  readonly isVerifying: boolean;
  /** Accepts what the cluster has lost, and that it has replaced any other copy of it. */
  readonly isForced: boolean;
}

export interface ArchiveReport extends CopyReport {
  readonly keep: number;
  readonly generations: number;
  readonly repairedCount: number;
  /** What the cluster has lost. If there is anything, nothing was deleted from the archive. */
  readonly losses: readonly string[];
  /** What `isVerifying` found in the archive, and could not repair. */
  readonly faults: readonly string[];
}

/** Throws `corrupt`, and adds no generation, if neither side has an intact copy of some records. Also throws as `copyInRounds` does. */
export async function backUpToArchive(
  deps: CopyDeps,
  setup: Setup,
  place: StorageSettings,
  options: ArchiveOptions,
): Promise<ArchiveReport> {
  const { isVerifying } = options;
  await using opened = new AsyncDisposableStack();
  const source = await openSource(deps, setup, opened);
  const directory = await dataDirectoryAt(place, deps.clusterId);
  if (directory !== null) throw unusableLocation(`--to ${directory} is a data directory, and cannot hold an archive; choose another place`);
  const archive = await Archive.open(await openStore(deps, place, { isReadOnly: false }, opened), deps.clusterId);

  const faults = isVerifying ? await verifyCopies(deps, source, archive) : [];
  const copied = await copyInRounds(deps, source, destinationIn(archive, source, options), opened);
  const lineage = findLineage(archive, copied.copy.metadata.view);
  const { previous, restoredAtMs } = lineage;
  const siblings = options.isForced ? [] : lineage.siblings;
  // If no image tells the number any more, it was at least that of the generations.
  const keep = options.keep ?? (previous === undefined ? Math.max(1, archive.generations.length) : (previous.keep ?? 1));
  const { losses, keptPayloads } = await findLosses(deps, source, archive, previous, copied, options);
  assertRecordsCopied(copied, losses);
  const image = { ...copied.image, items: [...copied.image.items, ...keptPayloads], keep, losses, restoredAtMs, siblings };
  await archive.addGeneration(image);

  const lost = losses.filter(({ state }) => state === "lost").map(({ message }) => message);
  const warnings = losses.filter(({ state }) => state !== "lost").map(({ message }) => message);
  const remedy = "If that copy is gone, confirm it once with --force. If both run, give each its own --to";
  for (const sibling of siblings) warnings.push(`${describeSibling(sibling)}. ${remedy}`);
  if (isInStore(place, setup.storage)) {
    warnings.push(`${archive.store.description} is in the cluster's own store, and does not protect against the loss of that store`);
  }
  const obstacle = lost.length === 0 ? await tryPrune(archive, keep, siblings) : null;
  if (obstacle !== null) warnings.push(`unused objects remain in the backup: ${obstacle}`);
  const unrepaired = await repairEarlierGenerations(deps, source, archive, isVerifying);
  if (isVerifying) faults.push(...unrepaired);
  else warnings.push(...unrepaired);

  const { copiedBytes, repairedCount, generations } = archive;
  const report = reportOf(image, copied.copy.metadata.view, copiedBytes, warnings);
  return { ...report, keep, generations: generations.length, repairedCount, losses: lost, faults };
}

function destinationIn(archive: Archive, source: Source, { isVerifying, isForced }: ArchiveOptions): Destination {
  // A copy that an interrupted backup left is in no generation, and so has not been verified.
  const isTrusted = (key: string): boolean => !isVerifying || archive.recordedItems.has(key);
  return {
    async begin({ clusterIdentity, view }) {
      const { previous } = findLineage(archive, view);
      if (previous === undefined) return;
      if (previous.clusterIdentity !== clusterIdentity) {
        throw unusableLocation(`${archive.store.description} holds the backup of another cluster; choose another --to`);
      }
      if (!isForced) await assertContinues(source, previous);
    },
    asRecorded: (item) => archive.recordedItems.get(item.key) ?? item,
    has: async (item) => isTrusted(item.key) && archive.faultOf(item) === null,
    copy: (task, from) => archive.copy(task, from, isVerifying),
  };
}

/** An older copy of the cluster has its identity too. It is recognized until it has truncated its log beyond the generation's head. */
async function assertContinues({ database }: Source, { atMs, head }: Generation): Promise<void> {
  const page = await database.readLog(head.index, 1);
  if (page.head >= head.index && (page.previousRowId ?? head.rowId) === head.rowId) return;
  const problem = `this cluster lacks changes that the generation of ${formatMoment(atMs)} has, so it comes from an older copy`;
  throw unusableLocation(
    `not backed up: ${problem}. If it has replaced the original, confirm that once with --force; otherwise choose another --to`,
  );
}

/** Marks the damaged copies, so that they are copied again. Returns the files of tables that differ, which have no checksum to decide by. */
async function verifyCopies(deps: CopyDeps, source: Source, archive: Archive): Promise<string[]> {
  const differences: string[] = [];
  await forEachItem(deps, "verifying", itemsOf(archive.generations), async (task) => {
    const { item } = task;
    await archive.verify(task);
    if (archive.faultOf(item) !== null) return;
    const fault = await compareTableFile(task, archive.addressOf(item), originalOf(source, item));
    if (fault !== null) differences.push(`${fault.message}; find out which one a query can read, and overwrite the other with it`);
  });
  return differences;
}

/** A generation without some of its records must not take the place of a whole one as the newest. */
function assertRecordsCopied({ faultyItems, lostRecords }: CopiedSetup, losses: readonly Loss[]): void {
  const accepted = new Set(losses.filter(({ state }) => state === "accepted").map(({ key }) => key));
  const uncopiedRecords = lostRecords.filter(({ key }) => !accepted.has(key));
  const uncopiedObjects = faultyItems
    .filter(({ item, hasCopy }) => item.store === "objects" && !hasCopy && !accepted.has(item.key))
    .map(({ item, fault }) => ({ key: item.key, message: fault.message }));
  const [first] = [...uncopiedRecords, ...uncopiedObjects];
  if (first === undefined) return;
  const objectProblems = uncopiedObjects.map(({ message }) => message);
  const refusal = describeRefusal(uncopiedRecords, objectProblems, "put an intact copy in its place");
  throw new PicoError("corrupt", `not backed up: ${refusal}`, { where: first.key });
}

/** The new generation is complete even if the store refuses deletes, as a bucket with a retention lock does. */
async function tryPrune(archive: Archive, keep: number, siblings: readonly Sibling[]): Promise<string | null> {
  try {
    return await archive.prune(keep, siblings);
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return messageOf(error);
  }
}

/** Copies again what the cluster still has. Returns a message for each generation that stays damaged. */
async function repairEarlierGenerations(deps: CopyDeps, source: Source, archive: Archive, isVerifying: boolean): Promise<string[]> {
  const earlier = archive.generations.slice(1);
  const faulty = itemsOf(earlier).filter((item) => archive.faultOf(item) !== null);
  await forEachItem(deps, "copying", faulty, async (task) => {
    await archive.copy(task, originalOf(source, task.item), isVerifying);
  });
  return earlier
    .map((generation) => statusOf(archive, generation))
    .filter(({ faults }) => faults.length > 0)
    .map(({ atMs, faults }) => `the earlier generation of ${formatMoment(atMs)} cannot be repaired: ${summarize(faults)}`);
}
