/**
 * Recognises a record that is in several exported rows, as after two exports of one stream. A row does not name its stream, so two rows are
 * one record if they have the same position, time and content, unless their paths show that they come from different streams. Pure.
 */
import { basename, dirname } from "node:path";
import { assert } from "../../lib/assert.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { writeRecord } from "../../wire/pico-binary-batch.ts";
import { hasPositions, type SurveyedFile } from "./export-survey.ts";
import { byTime } from "./exports/origin-order.ts";
import type { Run, SortedRow } from "./exports/row-sorter.ts";
import { READER_CHANGES } from "./input/reader-version.ts";
import { ownTableOf, type Source, streamDirectoryOf } from "./sources.ts";

/** The name of an exported file or of a table's directory, with the id of its stream. */
const NAME_WITH_STREAM_ID = /^(?:export|[0-9a-f]+)-(\d+)(?:-|$)/;

export interface RowsOfFile {
  readonly file: SurveyedFile;
  readonly runs: readonly Run[];
  /** Whether another source gives its rows, so that they only hide their repeats. */
  readonly isElsewhere?: boolean;
}

/** Whether two files may have a record in common. */
export function mayOverlap(left: SurveyedFile, right: SurveyedFile): boolean {
  if (byTime(left.oldest, right.newest) > 0 || byTime(right.oldest, left.newest) > 0) return false;
  if (left.hasOneSegment && right.hasOneSegment && left.first.segment !== right.first.segment) return false;
  return hasPositions(left) && hasPositions(right) && !areOfDifferentStreams(left.source, right.source);
}

/** Whether any two files may have a record in common. The oldest file must come first. */
export function mayAnyOverlap(files: readonly SurveyedFile[]): boolean {
  let open: SurveyedFile[] = [];
  for (const file of files) {
    open = open.filter(({ newest }) => byTime(newest, file.oldest) >= 0);
    if (open.some((other) => mayOverlap(other, file))) return true;
    open.push(file);
  }
  return false;
}

/** Yields the first row of each record. `rows` are the merged runs of `files`, among which those that are elsewhere must come first. */
export function* withoutRepeats(rows: Iterable<SortedRow>, files: readonly RowsOfFile[]): Generator<SortedRow, void, undefined> {
  const filesByRun = new Map(files.flatMap((each) => each.runs.map((run) => [run, each])));
  let position: PositionRecords | null = null;
  let followsRepeat = false;
  // A row is held back, because the last one must show a repeat that no row follows.
  let held: SortedRow | null = null;
  for (const row of rows) {
    const owner = filesByRun.get(row.run);
    assert(owner !== undefined, "every run belongs to a file");
    const { file, isElsewhere } = owner;
    if (position === null || !position.isOf(row)) position = new PositionRecords(row, file);
    else if (!position.add(row, file)) {
      // No release has imported the repeats within a table.
      followsRepeat ||= ownTableOf(file.source) === null;
      continue;
    }
    if (isElsewhere === true) continue;
    if (held !== null) yield held;
    held = followsRepeat ? markedAsChanged(row) : row;
    followsRepeat = false;
  }
  if (held !== null) yield followsRepeat ? markedAsChanged(held) : held;
}

function markedAsChanged(row: SortedRow): SortedRow {
  return { ...row, change: READER_CHANGES.repeatedRow };
}

/** The records that have one position and time. */
class PositionRecords {
  /** Null until a second row comes, as it rarely does. */
  #sourcesByContent: Map<string, Source[]> | null = null;

  constructor(
    private readonly first: SortedRow,
    private readonly firstFile: SurveyedFile,
  ) {}

  isOf({ origin }: SortedRow): boolean {
    return byTime(this.first.origin, origin) === 0;
  }

  /** Returns false if the row repeats one of the records. */
  add(row: SortedRow, file: SurveyedFile): boolean {
    const { source } = file;
    // A table has one stream. After it has merged a day's files, those that it has replaced stay for hours.
    const table = ownTableOf(source);
    if (table !== null && table === ownTableOf(this.firstFile.source)) return false;
    if (!hasPositions(file) || !hasPositions(this.firstFile)) return true;
    this.#sourcesByContent ??= new Map([[contentHashOf(this.first), [this.firstFile.source]]]);
    const hash = contentHashOf(row);
    const sources = this.#sourcesByContent.get(hash) ?? [];
    if (sources.some((other) => !areOfDifferentStreams(other, source))) return false;
    this.#sourcesByContent.set(hash, [...sources, source]);
    return true;
  }
}

function contentHashOf(row: SortedRow): string {
  const encoded = new ByteWriter();
  writeRecord(encoded, row, false);
  return Bun.SHA256.hash(encoded.written(), "base64");
}

/** Both must differ, because users rename directories, and a topic's files have either its own id or that of a segment. */
function areOfDifferentStreams(left: Source, right: Source): boolean {
  const leftStream = streamOf(left);
  const rightStream = streamOf(right);
  return leftStream !== null && rightStream !== null && leftStream.directory !== rightStream.directory && leftStream.id !== rightStream.id;
}

/** Returns null unless the file still has the name that an export gave it. */
function streamOf(source: Source): { readonly directory: string; readonly id: string } | null {
  const table = ownTableOf(source);
  const id = NAME_WITH_STREAM_ID.exec(basename(table ?? source.path))?.[1];
  if (id === undefined) return null;
  return { directory: basename(table === null ? streamDirectoryOf({ ...source, name: source.path }) : dirname(table)), id };
}
