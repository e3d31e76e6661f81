/** Stops an import if the stream does not recognise a file, but may have its records nevertheless. Pure. */
import { formatCount } from "../../lib/format-count.ts";
import type { FileParts, FileRange } from "./file-parts.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { CheckedFile } from "./part.ts";

const NAMED_FILES_MAX = 10;

/** What the stream's earlier imports have been matched with. */
export interface Matches {
  readonly known: FileParts;
  readonly ranges: ReadonlyMap<CheckedFile, FileRange>;
  /** Whether the stream has had a joint import whose files were not found. */
  readonly hasUnknownJointImport: boolean;
}

/** `files` are those that no joint import covers. Throws `InvalidFile`. */
export function rejectDoubtfulFiles(files: readonly CheckedFile[], matches: Matches): void {
  const oldestUnmatched = matches.known.oldestUnmatched();
  const doubts = files.flatMap((file) => {
    const reason = findDoubt(file, matches, oldestUnmatched);
    return reason === null ? [] : [{ name: file.source.name, reason }];
  });
  const [first, ...others] = doubts;
  if (first === undefined) return;
  const named = others.slice(0, NAMED_FILES_MAX).map(({ name }) => name);
  const rest = others.length > named.length ? ` and ${formatCount(others.length - named.length, "more file")}` : "";
  const alike = others.length === 0 ? "" : `; the stream may also have ${named.join(", ")}${rest}`;
  throw new InvalidFile(
    `${first.name}: cannot tell whether this file has been imported, because ${first.reason}${alike}; ` +
      "leave out each file that has been imported, and add --accept-duplicates to append the others",
  );
}

/** Returns why the stream may have records of the file that would be appended, or null. */
function findDoubt(file: CheckedFile, { known, ranges, hasUnknownJointImport }: Matches, oldestUnmatched: number): string | null {
  const range = ranges.get(file);
  if (range?.end === file.count) return null;
  if (range === undefined && hasUnknownJointImport) {
    return "the stream knows one of its imports only as a whole set of files, and that set is missing or has changed";
  }
  for (const [{ since, subject }, index] of file.changes) {
    // If its first record has changed, the file may be any that the stream has.
    const ifUnknown = index === 0 ? oldestUnmatched : known.oldestUnmatched(file.head);
    const version = range === undefined ? ifUnknown : known.oldestAfter(range);
    if (version < since) return `an earlier release has imported into this stream, and may have read ${subject} differently`;
  }
  return null;
}
