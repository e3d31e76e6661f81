/**
 * Replaces exported files whose rows are mixed or repeated by sources that give each record once, and in order.
 *
 * A stream recognises a source by its records. So files are only sorted together if their times overlap, and a file that the stream
 * already knows stays as it was imported.
 */
import { BATCH_RECORDS_MAX } from "../../domain/limits.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { SurveyedFile } from "./export-survey.ts";
import { bySegment, byTime, type StartTimes, withCorrectedTime } from "./exports/origin-order.ts";
import { type Contradiction, ContradictionFinder, type ReusedPositions } from "./exports/positions.ts";
import type { RowSorter, SortedRow } from "./exports/row-sorter.ts";
import type { FileRange } from "./file-parts.ts";
import type { ImportedSources } from "./imported-sources.ts";
import { compareNames } from "./input/file-names.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { RecordOrigin } from "./input/reader.ts";
import type { ReaderChange } from "./input/reader-version.ts";
import type { RecordScanner } from "./record-scanner.ts";
import { mayOverlap, type RowsOfFile, withoutRepeats } from "./repeated-rows.ts";
import type { Source } from "./sources.ts";

const UNSORTED_NOTE =
  "an earlier import took the rows as they are in the file, so a key's records may be out of order; to correct that, import into a new stream";

export interface SortDeps {
  readonly scanner: RecordScanner;
  readonly sorter: RowSorter;
  readonly imported: ImportedSources;
  readonly note: (text: string) => void;
  /** Reports the number of rows that have been read for one sort. */
  readonly onSorted: (count: number) => void;
}

/** What the first pass has found out about the times of all rows. */
export interface Times {
  readonly startTimes: StartTimes;
  readonly reuse: ReusedPositions;
}

interface SortedFile extends RowsOfFile {
  /** The sorter does not keep those of the rows. */
  readonly changes: ReadonlySet<ReaderChange>;
}

/** A file with whose records an earlier import began. */
interface KnownFile {
  readonly file: SurveyedFile;
  /** The file as it is, or sorted by itself. */
  readonly source: Source;
  readonly range: FileRange;
}

interface SortedSource extends Source {
  readonly readSorted: () => Iterable<SortedRow>;
}

/** Whether the files are as an export writes them: each has one segment's records in order, and continues that segment's previous file. */
export function areAsExported(files: readonly SurveyedFile[]): boolean {
  const ordered = files.toSorted((left, right) => bySegment(left.oldest, right.oldest));
  return ordered.every(({ isSorted, hasRepeats, hasOneSegment, oldest }, at) => {
    const previous = ordered[at - 1];
    const overlaps = previous !== undefined && bySegment(previous.newest, oldest) >= 0;
    return isSorted && !hasRepeats && hasOneSegment && !overlaps;
  });
}

/** Divides the files into groups that follow one another in time. */
export function groupByOverlap(files: readonly SurveyedFile[], startTimes: StartTimes): SurveyedFile[][] {
  const corrected = (origin: RecordOrigin): RecordOrigin => withCorrectedTime(origin, startTimes);
  const groups: SurveyedFile[][] = [];
  let newest: RecordOrigin | null = null;
  for (const file of files.toSorted((left, right) => byTime(corrected(left.oldest), corrected(right.oldest)))) {
    if (newest === null || byTime(corrected(file.oldest), newest) > 0) groups.push([]);
    groups.at(-1)?.push(file);
    if (newest === null || byTime(corrected(file.newest), newest) > 0) newest = corrected(file.newest);
  }
  return groups;
}

/** Returns the sources that replace one group, in their order. Throws `InvalidFile`. */
export async function sortGroup(deps: SortDeps, files: readonly SurveyedFile[], times: Times): Promise<Source[]> {
  const { sorter, note } = deps;
  const [only] = files;
  if (files.length === 1 && only?.isSorted === true && !only.hasRepeats && times.startTimes.size === 0) return [only.source];
  const { known, added } = await findKnownFiles(deps, files, times);
  const knownSources = known.map(({ source }) => source);
  const elsewhere: SortedFile[] = [];
  for (const { file } of known) {
    if (!added.some((each) => mayOverlap(each.file, file))) continue;
    elsewhere.push({ ...(await writeRuns(deps, file, times.startTimes)), isElsewhere: true });
  }
  const [first, ...others] = added;
  if (first === undefined) return knownSources;
  const sorted = sortedSource(sorter, [first, ...others], elsewhere);
  const [firstRow] = sorted.readSorted();
  if (firstRow === undefined) return knownSources;
  if (others.length > 0) await checkUnchanged(deps, sorted, added, elsewhere);
  const newer = known.find(({ file }) => byTime(file.newest, firstRow.origin) > 0);
  if (newer !== undefined) note(`${newer.source.name}: was imported before, so its records come before older ones in ${sorted.name}`);
  return [...knownSources, sorted];
}

/** Divides a group into the files that the stream knows by themselves, and the others. Throws `InvalidFile`. */
async function findKnownFiles(
  deps: SortDeps,
  files: readonly SurveyedFile[],
  { startTimes, reuse }: Times,
): Promise<{ known: KnownFile[]; added: SortedFile[] }> {
  const { sorter, imported, note } = deps;
  const found: KnownFile[] = [];
  const added: SortedFile[] = [];
  for (const file of files) {
    const { source, isSorted } = file;
    const range = await imported.find(source);
    if (range !== null) {
      found.push({ file, source, range });
      if (!isSorted) note(`${source.name}: ${UNSORTED_NOTE}`);
      continue;
    }
    const sortedFile = await writeRuns(deps, file, startTimes);
    const alone = sortedSource(sorter, [sortedFile]);
    if (!isSorted && !reuse.isFound) await checkSortedTimes(deps, alone);
    const sortedRange = files.length > 1 ? await imported.find(alone) : null;
    if (sortedRange === null) added.push(sortedFile);
    else found.push({ file, source: alone, range: sortedRange });
  }

  // Two exports from the same record on both begin like an imported file, but only one of them can continue that.
  const repeats = new Set<KnownFile>();
  for (const rivals of Map.groupBy(found, ({ range }) => `${range.head}.${range.copy}`).values()) {
    const [longest, ...others] = rivals.toSorted(longestFirst);
    for (const other of others) if (longest !== undefined && mayOverlap(longest.file, other.file)) repeats.add(other);
  }
  for (const { file } of repeats) added.push(await writeRuns(deps, file, startTimes));
  return { known: found.filter((each) => !repeats.has(each)), added };
}

/** It must not depend on the order of the operands, or a later run could continue another file. */
function longestFirst(left: KnownFile, right: KnownFile): number {
  return (
    right.range.end - left.range.end || byTime(right.file.newest, left.file.newest) || compareNames(left.source.path, right.source.path)
  );
}

/** Throws `InvalidFile`, unless an earlier import has begun with the file as it is. */
export async function rejectContradiction({ imported }: SortDeps, source: Source, contradiction: Contradiction | null): Promise<void> {
  if (contradiction === null || (await imported.has(source))) return;
  const { segment, lowerSeq, higherSeq } = contradiction;
  throw new InvalidFile(
    `${source.name}: the order of its records is unknown, because in segment ${segment}, seq ${higherSeq} has an earlier timestamp than ` +
      `seq ${lowerSeq}; save the file with the export's own times in UTC, which are in pico_timestamp if that exists, ` +
      "or put its rows in order and add --file-order",
  );
}

/** In a shuffled file, two rows that contradict each other may only become neighbours once they are sorted. */
async function checkSortedTimes(deps: SortDeps, sorted: SortedSource): Promise<void> {
  const finder = new ContradictionFinder();
  let count = 0;
  for (const { origin } of sorted.readSorted()) {
    finder.add(origin);
    count += 1;
    if (count % BATCH_RECORDS_MAX === 0) await deps.scanner.pause();
  }
  await rejectContradiction(deps, sorted, finder.found);
}

/** A table moves its rows to other files, so only all of them together can be recognised. Throws `InvalidFile`. */
export async function sortTable(deps: SortDeps, files: readonly SurveyedFile[], startTimes: StartTimes): Promise<Source[]> {
  const sortedFiles: SortedFile[] = [];
  for (const file of files) sortedFiles.push(await writeRuns(deps, file, startTimes));
  const [first, ...others] = sortedFiles;
  if (first === undefined) return [];
  const sorted = sortedSource(deps.sorter, [first, ...others]);
  await checkUnchanged(deps, sorted, sortedFiles);
  return [sorted];
}

/** The stream knows files that were sorted together only as a whole, so it could not tell which rows of a changed set it has. */
async function checkUnchanged(
  { sorter, imported }: SortDeps,
  sorted: Source,
  files: readonly SortedFile[],
  elsewhere: readonly SortedFile[] = [],
): Promise<void> {
  if (await imported.has(sorted)) return;
  for (const each of files) {
    if (!(await imported.hasFirstRecord(sortedSource(sorter, [each], elsewhere)))) continue;
    throw new InvalidFile(
      `${each.file.source.name}: was imported before together with other rows, so some rows would be in the stream twice; ` +
        "save only the new rows to a file and import that, or add --label TEXT to append all",
    );
  }
}

async function writeRuns({ scanner, sorter, onSorted }: SortDeps, file: SurveyedFile, startTimes: StartTimes): Promise<SortedFile> {
  const changes = new Set<ReaderChange>();
  let count = 0;
  await scanner.scan(file.source, (row) => {
    if (row.origin !== undefined) sorter.add(row, withCorrectedTime(row.origin, startTimes));
    if (row.change !== undefined) changes.add(row.change);
    count += 1;
    if (count % BATCH_RECORDS_MAX !== 0) return false;
    onSorted(count);
    return true;
  });
  return { file, runs: sorter.finish(), changes };
}

/** The source lacks the records that the files in `elsewhere` have. */
function sortedSource(
  sorter: RowSorter,
  files: readonly [SortedFile, ...SortedFile[]],
  elsewhere: readonly SortedFile[] = [],
): SortedSource {
  const { source } = files[0].file;
  const name = files.length === 1 ? source.name : `${source.name} and ${formatCount(files.length - 1, "other file")}`;
  const changes = files.flatMap((each) => [...each.changes]);
  const all = [...elsewhere, ...files];
  const runs = all.flatMap((each) => each.runs);
  return { ...source, name, changes, readSorted: () => withoutRepeats(sorter.merge(runs), all) };
}
