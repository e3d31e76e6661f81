/** Checks the files of an import, and divides them into parts: those that earlier runs began or finished, and new ones for the rest. */
import { PRODUCER_IDLE_MS, PRODUCERS_MAX } from "../../lib/limits.ts";
import { Batcher } from "./batches.ts";
import { FileParts, filePart } from "./file-parts.ts";
import type { ImportHistory } from "./import-history.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { findJointParts, jointPart, legacyPart } from "./joint-parts.ts";
import { type CheckedFile, type Part, pathsOf } from "./part.ts";
import type { RecordScanner, ScanListeners } from "./record-scanner.ts";
import type { Source } from "./sources.ts";

/** A stream with more producers would start to forget files, and would leave none for other clients. */
const FILES_MAX = PRODUCERS_MAX * 0.8;
const TOO_MANY_FILES = `a stream cannot remember more than ${FILES_MAX} files one by one`;

export interface PlanDeps {
  readonly scanner: RecordScanner;
  readonly history: ImportHistory;
  readonly nowMs: number;
  readonly note: (text: string) => void;
  /** Awaited before anything is appended, if a changed file will repeat records. */
  readonly beforeRepeat: () => Promise<void>;
  /** Reports the share of the files that has been checked, and their records. */
  readonly onChecked: (fraction: number, recordCount: number) => void;
}

export interface Plan {
  readonly recordCount: number;
  /** In the order in which they must be appended. Those that earlier runs finished are included, and store nothing. */
  readonly parts: readonly Part[];
}

/** Throws `InvalidFile`. */
export async function planImport(deps: PlanDeps, sources: readonly Source[]): Promise<Plan> {
  const { scanner, history, note, onChecked } = deps;
  const known = new FileParts(history.producers ?? []);
  const files: CheckedFile[] = [];
  const namesByHash = new Map<string | undefined, string>();
  let recordCount = 0;
  for (const [index, source] of sources.entries()) {
    let fraction = 0;
    const listeners: ScanListeners = {
      note: (text) => note(`${source.name}: ${text}`),
      advance: (share) => {
        fraction = share;
      },
    };
    const file = await checkFile(scanner, known, source, listeners, (count) =>
      onChecked((index + fraction) / sources.length, recordCount + count),
    );
    recordCount += file.count;
    if (file.count === 0) continue;
    files.push(file);
    const hash = file.hashes.get(file.count);
    const twin = namesByHash.get(hash);
    if (twin === undefined) namesByHash.set(hash, source.name);
    else note(`${source.name}: has the same records as ${twin}; both files count`);
  }
  if (files.length === 0) return { recordCount, parts: [] };
  return {
    recordCount,
    parts: await (history.producers === null ? planWithoutList(deps, sourcesOf(files)) : planByFile(deps, known, files)),
  };
}

async function checkFile(
  scanner: RecordScanner,
  known: FileParts,
  source: Source,
  listeners: ScanListeners,
  onProgress: (count: number) => void,
): Promise<CheckedFile> {
  const batcher = new Batcher(scanner.label);
  const hashes = new Map<number, string>();
  let head = "";
  let ends = new Set<number>();
  await scanner.scan(
    source,
    (record) => {
      const isFull = batcher.add(record) !== null;
      if (isFull) onProgress(batcher.count - 1);
      if (batcher.count === 1) {
        head = batcher.hash();
        ends = known.endsOf(head);
      }
      if (ends.has(batcher.count)) hashes.set(batcher.count, batcher.hash());
      return isFull;
    },
    listeners,
  );
  const { count, digests } = batcher;
  onProgress(count);
  return { source, count, head, hashes: hashes.set(count, batcher.hash()), digests };
}

async function planByFile(deps: PlanDeps, known: FileParts, files: readonly CheckedFile[]): Promise<Part[]> {
  const { scanner, history, note } = deps;
  const matches = known.match(files);
  const unknown = files.filter((file) => !matches.has(file));
  const parts = await findJointParts(scanner, history.producers ?? [], sourcesOf(files), sourcesOf(unknown));
  noteLegacyForm(parts, sourcesOf(files), note);
  const jointPaths = new Set(parts.flatMap(pathsOf));
  const added = new Set(unknown.filter(({ source }) => !jointPaths.has(source.path)));
  const isJoint = !hasRoom(deps, matches.size, added.size);
  let hasRepeats = false;
  for (const file of files) {
    const { source, head, count } = file;
    const range = matches.get(file);
    if (range !== undefined) {
      parts.push(filePart(file, range.copy, range.start, range.end));
      if (range.end === count) continue;
      note(`${source.name}: an earlier import has the first ${range.end} of its ${count} records, so they are not appended again`);
      parts.push(filePart(file, range.copy, range.end, count));
    } else if (added.has(file)) {
      if (known.hasUnmatched(head)) {
        hasRepeats = true;
        note(
          `${source.name}: starts like an imported file but differs from it, so all of it will be appended, and its unchanged rows will be ` +
            "in the stream twice; to avoid that, import a file with only the changed rows",
        );
      }
      if (!isJoint) parts.push(filePart(file, known.newCopy(head), 0, count));
    }
  }
  if (hasRepeats) await deps.beforeRepeat();
  if (!isJoint) return parts;
  note(
    `${TOO_MANY_FILES}, so the new ones count as one import; if you import them again with one missing or changed, all are appended again`,
  );
  return [...parts, await jointPart(scanner, sourcesOf([...added]))];
}

/** Whether each added file can have a producer. Throws `InvalidFile` if the stream could forget files that are still being named. */
function hasRoom({ history, nowMs }: PlanDeps, matchedCount: number, addedCount: number): boolean {
  if (addedCount === 0) return true;
  if (matchedCount > 0 && matchedCount + addedCount > FILES_MAX) {
    throw new InvalidFile(
      `${TOO_MANY_FILES}, and there are ${matchedCount + addedCount}; move those that were imported away, or name only the new ones`,
    );
  }
  const recent = (history.producers ?? []).filter(({ lastUsedMs }) => nowMs - lastUsedMs < PRODUCER_IDLE_MS);
  return recent.length + addedCount <= FILES_MAX;
}

/** Only the very same list of files can be recognised. */
async function planWithoutList({ scanner, history, note }: PlanDeps, sources: readonly Source[]): Promise<Part[]> {
  note("the server is too old to list imported files, so only an import of exactly these records is recognised; upgrade all nodes");
  const legacy = await legacyPart(scanner, sources);
  if (legacy === null || legacy.end === 0 || (history.canFind && (await history.find(legacy.producerId)) === null)) {
    return [await jointPart(scanner, sources)];
  }
  const legacyPaths = new Set(pathsOf(legacy));
  const isCovered = ({ path }: Source) => legacyPaths.has(path);
  if (!history.canFind && (await jointPart(scanner, sources.filter(isCovered))).hash !== legacy.hash) {
    throw new InvalidFile(
      "an earlier version reads other records from these files, and the server cannot tell whether it imported them; upgrade all nodes first",
    );
  }
  noteLegacyForm([legacy], sources, note);
  const rest = sources.filter((source) => !isCovered(source));
  return rest.length === 0 ? [legacy] : [legacy, await jointPart(scanner, rest)];
}

function sourcesOf(files: readonly CheckedFile[]): Source[] {
  return files.map(({ source }) => source);
}

function noteLegacyForm(parts: readonly Part[], sources: readonly Source[], note: (text: string) => void): void {
  const columnCounts = new Map(sources.map(({ path, partitions }) => [path, partitions.length]));
  const bare = parts.flatMap((part) => part.sources).find(({ path, partitions }) => partitions.length !== columnCounts.get(path));
  if (bare === undefined) return;
  note(`${bare.name}: an earlier version began this import without the columns in the path, so it ends without them; --label starts over`);
}
