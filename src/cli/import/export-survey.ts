/** The first pass over exported files: which records each one holds, and whether they are still in their order. */
import { BATCH_RECORDS_MAX } from "../../domain/limits.ts";
import type { KeyLayout } from "./exports/key-layout.ts";
import { bySegment, byTime } from "./exports/origin-order.ts";
import { type Contradiction, ContradictionFinder, type ReusedPositions } from "./exports/positions.ts";
import { formatOfName } from "./file-format.ts";
import { NoExport } from "./input/exported-row.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { OriginColumn, RecordOrigin } from "./input/reader.ts";
import type { RecordScanner } from "./record-scanner.ts";
import type { Source } from "./sources.ts";

const EXCERPT_CHARACTERS = 40;

export interface ExportedSource {
  readonly source: Source;
  /** The origin of the file's first row. */
  readonly first: RecordOrigin;
}

export interface SurveyedFile extends ExportedSource {
  readonly oldest: RecordOrigin;
  readonly newest: RecordOrigin;
  /** Whether the rows are in the order of their times. */
  readonly isSorted: boolean;
  /** Whether a row has the position and the time of the newest before it. A sorted file has no other repeats. */
  readonly hasRepeats: boolean;
  readonly hasOneSegment: boolean;
  /** The columns that any row lacks. */
  readonly missing: ReadonlySet<OriginColumn>;
  /** Between neighbouring rows of a segment. */
  readonly contradiction: Contradiction | null;
}

/** What is learned from the rows of all files together. */
export interface Findings {
  readonly layout: KeyLayout;
  readonly reuse: ReusedPositions;
}

export interface SurveyDeps {
  readonly scanner: RecordScanner;
  /** Reports the share of the files that has been read. */
  readonly onSurveyed: (fraction: number) => void;
}

/** Without its segment and its `seq`, a row cannot be told from another record with the same content. */
export function hasPositions({ missing }: Pick<SurveyedFile, "missing">): boolean {
  return !missing.has("segment") && !missing.has("seq");
}

/** Returns the source as it must be read, and the origin of its first row if it is an export. Throws `InvalidFile`. */
export async function identifySource(scanner: RecordScanner, source: Source): Promise<{ source: Source; origin: RecordOrigin | null }> {
  try {
    const [first] = await scanner.open(source);
    return { source, origin: first?.origin ?? null };
  } catch (error) {
    if (!(error instanceof InvalidFile)) throw error;
    if (error.cause instanceof NoExport) return { source: { ...source, isPlain: true }, origin: null };
    if (formatOfName(source.name) !== "csv") throw error;
    // The check reports this error too, after its notes on the lines that it has skipped.
    return { source, origin: null };
  }
}

/** Adds all rows to `findings`, and returns the files in the order of their segments. Throws `InvalidFile`. */
export async function surveyFiles(deps: SurveyDeps, files: readonly ExportedSource[], findings: Findings): Promise<SurveyedFile[]> {
  const surveyed: SurveyedFile[] = [];
  for (const [index, file] of files.toSorted((left, right) => bySegment(left.first, right.first)).entries()) {
    surveyed.push(await surveyFile(deps.scanner, file, findings, (share) => deps.onSurveyed((index + share) / files.length)));
  }
  return surveyed;
}

async function surveyFile(
  scanner: RecordScanner,
  { source, first }: ExportedSource,
  { layout, reuse }: Findings,
  onProgress: (share: number) => void,
): Promise<SurveyedFile> {
  const file = {
    source,
    first,
    oldest: first,
    newest: first,
    isSorted: true,
    hasRepeats: false,
    hasOneSegment: true,
    missing: new Set<OriginColumn>(),
  };
  const finder = new ContradictionFinder();
  let count = 0;
  let share = 0;
  const advance = (fraction: number): void => {
    share = fraction;
  };
  await scanner.scan(
    source,
    ({ key, origin }) => {
      if (origin === undefined) throw new InvalidFile("a file changed during the import");
      layout.add(key, origin);
      reuse.add(origin);
      finder.add(origin);
      for (const column of origin.missing ?? []) file.missing.add(column);
      file.hasOneSegment &&= origin.segment === first.segment;
      file.hasRepeats ||= count > 0 && byTime(origin, file.newest) === 0 && hasPositions(file);
      if (byTime(origin, file.newest) >= 0) file.newest = origin;
      else file.isSorted = false;
      if (byTime(origin, file.oldest) < 0) file.oldest = origin;
      count += 1;
      if (count % BATCH_RECORDS_MAX !== 0) return false;
      onProgress(share);
      return true;
    },
    { advance },
  );
  const { doubtfulCell } = scanner.binaryTextOf(source);
  if (doubtfulCell !== null) {
    throw new InvalidFile(
      `${source.name}: the value_binary ${JSON.stringify(doubtfulCell.slice(0, EXCERPT_CHARACTERS))} may be base64 or the bytes themselves; save the rows as Parquet`,
    );
  }
  return { ...file, contradiction: finder.found };
}
