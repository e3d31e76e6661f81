/**
 * Replaces exported files whose rows another program has mixed by sources that give those rows in order.
 *
 * A stream recognises a source by its records. So files are only sorted together if their times overlap, and a file that the stream
 * already knows stays as it was imported.
 */
import { BATCH_RECORDS_MAX } from "../../domain/limits.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { SurveyedFile } from "./export-survey.ts";
import { bySegment, byTime, type StartTimes, withCorrectedTime } from "./exports/origin-order.ts";
import { type Contradiction, ContradictionFinder, type ReusedPositions } from "./exports/positions.ts";
import type { RowSorter, Run, SortedRow } from "./exports/row-sorter.ts";
import type { ImportedSources } from "./imported-sources.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { FileRow, RecordOrigin } from "./input/reader.ts";
import type { ReaderChange } from "./input/reader-version.ts";
import type { RecordScanner } from "./record-scanner.ts";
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

interface SortedFile {
  readonly source: Source;
  readonly runs: readonly Run[];
  /** The sorter does not keep those of the rows. */
  readonly changes: ReadonlySet<ReaderChange>;
}

interface SortedSource extends Source {
  readonly readSorted: () => Iterable<SortedRow>;
}

/** Whether the files are as an export writes them: each has one segment's records in order, and continues that segment's previous file. */
export function areAsExported(files: readonly SurveyedFile[]): boolean {
  const ordered = files.toSorted((left, right) => bySegment(left.oldest, right.oldest));
  return ordered.every(({ isSorted, hasOneSegment, oldest }, at) => {
    const previous = ordered[at - 1];
    const overlaps = previous !== undefined && bySegment(previous.newest, oldest) >= 0;
    return isSorted && hasOneSegment && !overlaps;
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
export async function sortGroup(deps: SortDeps, files: readonly SurveyedFile[], { startTimes, reuse }: Times): Promise<Source[]> {
  const { sorter, imported, note } = deps;
  const [only] = files;
  if (files.length === 1 && only?.isSorted === true && startTimes.size === 0) return [only.source];
  const known: Source[] = [];
  const added: SortedFile[] = [];
  for (const { source, isSorted } of files) {
    if (await imported.has(source)) {
      known.push(source);
      if (!isSorted) note(`${source.name}: ${UNSORTED_NOTE}`);
      continue;
    }
    const file = await writeRuns(deps, source, startTimes);
    const alone = sortedSource(sorter, file);
    if (!isSorted && !reuse.isFound) await checkSortedTimes(deps, alone);
    if (files.length > 1 && (await imported.has(alone))) known.push(alone);
    else added.push(file);
  }
  const [first, ...others] = added;
  if (first === undefined) return known;
  const sorted = sortedSource(sorter, first, others);
  if (others.length > 0) await checkUnchanged(deps, sorted, added);
  const [example] = known;
  if (example !== undefined) note(`${example.name}: was imported before, so its records come before older ones in ${sorted.name}`);
  return [...known, sorted];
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
  for (const { source } of files) sortedFiles.push(await writeRuns(deps, source, startTimes));
  const [first, ...others] = sortedFiles;
  if (first === undefined) return [];
  const all = sortedSource(deps.sorter, first, others);
  const sorted: Source = { ...all, readSorted: () => withoutRepeats(all.readSorted()) };
  await checkUnchanged(deps, sorted, sortedFiles);
  return [sorted];
}

/** The stream knows files that were sorted together only as a whole, so it could not tell which rows of a changed set it has. */
async function checkUnchanged({ sorter, imported }: SortDeps, sorted: Source, files: readonly SortedFile[]): Promise<void> {
  if (await imported.has(sorted)) return;
  for (const file of files) {
    if (!(await imported.hasFirstRecord(sortedSource(sorter, file)))) continue;
    throw new InvalidFile(
      `${file.source.name}: was imported before together with other rows, so some rows would be in the stream twice; ` +
        "save only the new rows to a file and import that, or add --label TEXT to append all",
    );
  }
}

async function writeRuns({ scanner, sorter, onSorted }: SortDeps, source: Source, startTimes: StartTimes): Promise<SortedFile> {
  const changes = new Set<ReaderChange>();
  let count = 0;
  await scanner.scan(source, (row) => {
    if (row.origin !== undefined) sorter.add(row, withCorrectedTime(row.origin, startTimes));
    if (row.change !== undefined) changes.add(row.change);
    count += 1;
    if (count % BATCH_RECORDS_MAX !== 0) return false;
    onSorted(count);
    return true;
  });
  return { source, runs: sorter.finish(), changes };
}

function sortedSource(sorter: RowSorter, first: SortedFile, others: readonly SortedFile[] = []): SortedSource {
  const { source } = first;
  const name = others.length === 0 ? source.name : `${source.name} and ${formatCount(others.length, "other file")}`;
  const runs = [first, ...others].flatMap((file) => file.runs);
  const changes = [first, ...others].flatMap((file) => [...file.changes]);
  return { ...source, name, changes, readSorted: () => sorter.merge(runs) };
}

/** After a table has merged a day's files, those that it has replaced stay for hours. */
function* withoutRepeats(rows: Iterable<SortedRow>): Generator<FileRow, void, undefined> {
  let previous: RecordOrigin | null = null;
  for (const row of rows) {
    if (previous === null || byTime(previous, row.origin) !== 0) yield row;
    previous = row.origin;
  }
}
