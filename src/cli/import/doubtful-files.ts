/**
 * Stops an import if the stream does not recognise a file, but may have its records nevertheless. A scheduled import of new files should not
 * stop, so whatever rules an earlier import out counts: the file's first record, its number of records, and for a joint import its times. Pure.
 */
import type { ImportProducer } from "../../domain/import-producer.ts";
import { formatCount } from "../../lib/format-count.ts";
import type { FileParts, FileRange, ImportedFile } from "./file-parts.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { ReaderChange } from "./input/reader-version.ts";
import type { CheckedFile } from "./part.ts";
import type { Source } from "./sources.ts";

const NAMED_FILES_MAX = 10;

/** What the stream's earlier imports have been matched with. */
export interface Matches {
  readonly known: FileParts;
  readonly ranges: ReadonlyMap<CheckedFile, FileRange>;
  /** The joint imports whose files were not found. */
  readonly unknownJointImports: readonly ImportProducer[];
  /** A label asks for a separate import. Only the hash of a first record shows that an earlier one had the same label. */
  readonly hasLabel: boolean;
}

/** `files` are those that no joint import covers. Throws `InvalidFile`. */
export function rejectDoubtfulFiles(files: readonly CheckedFile[], matches: Matches): void {
  const imported = matches.known.importedFiles();
  const doubts = files.flatMap((file) => {
    const reason = findDoubt(file, matches, imported);
    return reason === null ? [] : [{ name: file.source.name, reason }];
  });
  const [first, ...others] = doubts;
  if (first === undefined) return;
  const named = others.slice(0, NAMED_FILES_MAX).map(({ name }) => name);
  const rest = others.length > named.length ? ` and ${formatCount(others.length - named.length, "more file")}` : "";
  const alike = others.length === 0 ? "" : `; the stream may also have ${named.join(", ")}${rest}`;
  throw new InvalidFile(
    `${first.name}: cannot tell whether this file has been imported, because ${first.reason}${alike}; ` +
      "leave out each file that has been imported, cut a file that has grown down to its new rows, and add --accept-duplicates to append the rest",
  );
}

/** Returns why the stream may have records of the file that would be appended, or null. */
function findDoubt(file: CheckedFile, matches: Matches, imported: readonly ImportedFile[]): string | null {
  const { known, ranges, unknownJointImports, hasLabel } = matches;
  const range = ranges.get(file);
  if (range?.end === file.count) return null;
  if (range === undefined && !hasLabel && unknownJointImports.some(({ lastUsedMs }) => existedAt(file.source, lastUsedMs))) {
    return "the stream knows one of its imports only as a whole set of files, and that set is missing or has changed";
  }
  for (const [change, index] of file.changes) {
    const isDoubtful =
      range === undefined ? mayBeImported(file, change, index, imported, hasLabel) : known.oldestAfter(range) < change.since;
    if (isDoubtful) return `an earlier release has imported into this stream, and may have read ${change.subject} differently`;
  }
  return null;
}

/** Whether the file may be one that was imported before `change`, which affects its records from `index` on. */
function mayBeImported(
  file: CheckedFile,
  change: ReaderChange,
  index: number,
  imported: readonly ImportedFile[],
  hasLabel: boolean,
): boolean {
  return imported.some((earlier) => {
    // An import that ended before the first changed record would have been recognised.
    if (earlier.isMatched || earlier.version >= change.since || earlier.count <= index) return false;
    if (file.head.startsWith(earlier.head)) return true;
    // If the first record has changed, only a file that is too short is certainly another. A copy or a new download has new times.
    return index === 0 && !hasLabel && (file.count >= earlier.count || !change.keepsCount);
  });
}

/** A file that has been copied with its times is older than its creation. */
function existedAt({ createdMs, modifiedMs }: Source, timeMs: number): boolean {
  const isCreationKnown = createdMs > 0;
  return Math.floor(isCreationKnown ? Math.min(createdMs, modifiedMs) : modifiedMs) <= timeMs;
}
