/**
 * Orders exported rows so that each key's records come back in order. Neither the names of files nor the rows' places in them can: a query
 * engine reads segment 10 before segment 2, and shuffles rows. The columns `timestamp`, `segment` and `seq` do.
 */

import { type FileSlices, type Sequence, sliceExports } from "./export-slices.ts";
import { type ExportedSource, identifySource, type SurveyDeps, type SurveyedFile, surveyFiles } from "./export-survey.ts";
import { KeyLayout, type Placement } from "./exports/key-layout.ts";
import { bySegment, byTime } from "./exports/origin-order.ts";
import { ReusedPositions } from "./exports/positions.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { mayAnyOverlap, mayOverlap } from "./repeated-rows.ts";
import { areAsExported, groupByOverlap, rejectContradiction, type SortDeps, sortGroup, sortTable, type Times } from "./sorted-sources.ts";
import { invalidOperand, isInOwnTable, ownTableOf, type Source, streamDirectoryOf } from "./sources.ts";

export interface ExportOrderDeps extends SurveyDeps, SortDeps {}

export interface ExportOrderOptions {
  /** The target's count, or null if it is elastic. */
  readonly partitions: number | null;
  /** Whether the user wants the rows in the order of the files. */
  readonly isFileOrder: boolean;
  /** Whether the rows get other keys than they had. */
  readonly hasNewKeys: boolean;
  /** Null unless the user has chosen it. */
  readonly placement: Placement | null;
}

export interface OrderedSources {
  /** The ids of joint imports depend on this order, so it must not change. */
  readonly sources: readonly Source[];
  readonly slices: FileSlices;
  readonly partitioning: Partitioning;
}

/** Whether exported rows go to the partitions that they came from, or to those of their keys. */
export interface Partitioning {
  /** The paths of the sources for which the target has those partitions. */
  readonly possiblePaths: ReadonlySet<string>;
  /** Where the rows belong, or null if that is unknown. */
  readonly placement: Placement | null;
  /** Whether any key would get another partition from its hash. */
  readonly differsFromKeys: boolean;
}

const BY_KEY: Partitioning = { possiblePaths: new Set(), placement: "key", differsFromKeys: false };

/** The exported files together take the place of the first one. Throws `settings` and `InvalidFile`. */
export async function inExportOrder(deps: ExportOrderDeps, given: readonly Source[], options: ExportOrderOptions): Promise<OrderedSources> {
  const sources: Source[] = [];
  const exported: ExportedSource[] = [];
  for (const each of given) {
    const { source, origin } = await identifySource(deps.scanner, each);
    sources.push(source);
    if (origin !== null) exported.push({ source, first: origin });
  }
  if (exported.length === 0) return { sources, slices: new Map(), partitioning: BY_KEY };
  checkOneStreamEach(exported);
  if (options.isFileOrder) rejectTables(exported);

  const layout = new KeyLayout(options.partitions);
  const reuse = new ReusedPositions();
  const files = await surveyFiles(deps, exported, { layout, reuse });
  const exportedPaths = new Set(exported.map(({ source }) => source.path));
  const partitioning = findPartitioning(deps, files, layout, options);
  if (options.isFileOrder || !hasKnownOrder(files, layout)) return { sources, slices: new Map(), partitioning };

  if (!reuse.isFound) for (const { source, contradiction } of files) await rejectContradiction(deps, source, contradiction);

  const startTimes = layout.startTimes();
  const isExported = ({ path }: Source): boolean => exportedPaths.has(path);
  const start = sources.findIndex(isExported);
  const sequences: Sequence[] = [
    { sources: sources.slice(0, start) },
    ...(await orderFiles(deps, files, { startTimes, reuse })),
    { sources: sources.slice(start).filter((source) => !isExported(source)) },
  ];
  const slices = layout.mayNeedRounds ? await sliceExports(deps, sequences, startTimes) : new Map();
  return { sources: sequences.flatMap((sequence) => sequence.sources), slices, partitioning };
}

function checkOneStreamEach(exported: readonly ExportedSource[]): void {
  for (const [operand, files] of Map.groupBy(exported, ({ source }) => source.operand)) {
    const [first, second] = new Set(files.map(({ source }) => streamDirectoryOf(source)));
    if (operand === null || second === undefined) continue;
    throw invalidOperand(operand, `holds the exports of several streams, such as ${first} and ${second}; name the ones to import`);
  }
}

function rejectTables(exported: readonly ExportedSource[]): void {
  const file = exported.find(({ source }) => isInOwnTable(source.path));
  if (file !== undefined) throw new InvalidFile(`${file.source.name}: belongs to a table, whose files can repeat rows; omit --file-order`);
}

function findPartitioning(
  { note }: SortDeps,
  files: readonly SurveyedFile[],
  layout: KeyLayout,
  options: ExportOrderOptions,
): Partitioning {
  const { partitions, hasNewKeys } = options;
  const lacking = files.find(({ missing }) => missing.has("segment"));
  if (options.placement === "original") checkOriginalPlacement(lacking, layout, partitions);
  if (hasNewKeys || partitions === null || partitions === 1 || layout.highestSegment >= partitions) return BY_KEY;
  if (lacking !== undefined) {
    note(`${lacking.source.name}: lacks the column segment, so each record goes to the partition of its key, which may not be its old one`);
    return BY_KEY;
  }
  const placement = options.placement ?? layout.placement(partitions);
  if (placement === "original" && layout.hasMovedKeys) {
    note("some keys are in several partitions, as in the original, so their records are in order only within each");
  }
  if (options.placement === null && placement === "original" && layout.highestSegment === 0 && !layout.hasKeys) {
    note("all records go to partition 0, which keeps their order; to spread them over the partitions, add --placement key");
  }
  return { possiblePaths: new Set(files.map(({ source }) => source.path)), placement, differsFromKeys: !layout.fitsOwnHash(partitions) };
}

/** Throws `InvalidFile` unless the rows can go to the partitions that they came from. */
function checkOriginalPlacement(lacking: SurveyedFile | undefined, { highestSegment }: KeyLayout, partitions: number | null): void {
  if (lacking !== undefined)
    throw new InvalidFile(`${lacking.source.name}: lacks the column segment; save it with that, or omit --placement`);
  if (partitions !== null && highestSegment < partitions) return;
  throw new InvalidFile(
    `the topic has no partition ${highestSegment}; create one with as many partitions as the original, or omit --placement`,
  );
}

/** Returns false if the order is unknown but does not matter, because no key has two rows. Throws `InvalidFile` if it does matter. */
function hasKnownOrder(files: readonly SurveyedFile[], layout: KeyLayout): boolean {
  const missing = new Set(files.flatMap((file) => [...file.missing]));
  // Without times, only an elastic topic's ids show which of a key's segments came first.
  const areSegmentsEnough = (): boolean => !missing.has("segment") && (!layout.hasMovedKeys || layout.hasRanges());
  // Rows that have a column cannot be compared with rows that lack it.
  const isUneven =
    (missing.has("segment") && layout.highestSegment > 0) ||
    (missing.has("timestamp") && files.some(({ newest }) => newest.timestampMs > 0));
  if (!isUneven && !missing.has("seq") && (!missing.has("timestamp") || areSegmentsEnough())) return true;
  const lacking = files.find((file) => file.missing.size > 0);
  if (lacking === undefined || !layout.mayRepeatKeys) return false;
  throw new InvalidFile(
    `${lacking.source.name}: the order of each key's records is unknown, because rows lack ${[...lacking.missing].join(", ")}; ` +
      "save the file with the columns segment, seq and timestamp, or add --file-order if its rows are in order",
  );
}

/** Each table is sorted by itself, because equal positions only mean the same record within one stream. */
async function orderFiles(deps: SortDeps, files: readonly SurveyedFile[], times: Times): Promise<Sequence[]> {
  const byAge = files.toSorted((left, right) => byTime(left.oldest, right.oldest));
  const tables = await findTables(deps, byAge);
  const sequences: Sequence[] = [];
  for (const [table, each] of Map.groupBy(byAge, (file) => tables.get(file) ?? null)) {
    if (table === null) sequences.push(...(await orderPlainFiles(deps, each, times)));
    else sequences.push({ sources: await sortTable(deps, each, times.startTimes) });
  }
  return sequences;
}

/** Returns the table with which each file is sorted. A new plain file joins a table whose records it may repeat. */
async function findTables({ imported }: SortDeps, files: readonly SurveyedFile[]): Promise<Map<SurveyedFile, string | null>> {
  const tables = new Map(files.map((file) => [file, ownTableOf(file.source)]));
  const tableFiles = files.filter((file) => tables.get(file) !== null);
  for (const file of files.filter((each) => tables.get(each) === null)) {
    const overlapping = tableFiles.find((other) => mayOverlap(file, other));
    if (overlapping !== undefined && !(await imported.has(file.source))) tables.set(file, ownTableOf(overlapping.source));
  }
  return tables;
}

/** The oldest file must come first. Directories only count as separate streams if their positions show that. */
async function orderPlainFiles(deps: SortDeps, files: readonly SurveyedFile[], times: Times): Promise<Sequence[]> {
  const streams = times.reuse.isFound ? [...Map.groupBy(files, ({ source }) => streamDirectoryOf(source)).values()] : [files];
  if (streams.every(areAsExported) && !mayAnyOverlap(files)) return streams.map(segmentBySegment);
  const sequences: Sequence[] = [];
  for (const group of groupByOverlap(files, times.startTimes)) {
    sequences.push(areAsExported(group) ? segmentBySegment(group) : { sources: await sortGroup(deps, group, times) });
  }
  return sequences;
}

function segmentBySegment(files: readonly SurveyedFile[]): Sequence {
  const ordered = files.toSorted((left, right) => bySegment(left.first, right.first));
  const segments = Map.groupBy(ordered, ({ first }) => first.segment).values();
  return { sources: ordered.map(({ source }) => source), segments: [...segments].map((each) => each.map(({ source }) => source)) };
}
