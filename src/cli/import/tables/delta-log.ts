/** Replays the log of a Delta table (https://github.com/delta-io/delta/blob/master/PROTOCOL.md). */
import { basename, join, resolve } from "node:path";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { percentDecoded } from "../input/file-names.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { objectOf, objectsIn, type TableFile } from "./table-contents.ts";

export const DELTA_LOG = "_delta_log";

const VERSION_DIGITS = 20;
const COMMIT_NAME = /^\d{20}\.json$/;
const CHECKPOINT_NAME = /^\d{20}\.checkpoint(?:\..+)?\.(?:parquet|json)$/;
const CHECKPOINT_PART_COUNT = /\.checkpoint\.\d{10}\.(\d{10})\.parquet$/;
const REMOTE_URI = /^(?!file:)[a-z][a-z\d+.-]+:\/\//i;

/** Returns the rows of a JSON Lines or Parquet file as JSON values. Throws `InvalidFile`, and so does the iteration. */
export type ReadRows = (path: string) => Promise<Iterable<unknown>>;

export interface DeltaState {
  protocol: JsonObject | null;
  metaData: JsonObject | null;
  readonly files: Map<string, TableFile>;
  /** The files with rows that the table has deleted, or has written again to another file. */
  readonly outdatedPaths: Set<string>;
}

/** Throws `InvalidFile`. */
export async function replayDeltaLog(root: string, readRows: ReadRows): Promise<DeltaState> {
  const directory = join(root, DELTA_LOG);
  const state: DeltaState = { protocol: null, metaData: null, files: new Map(), outdatedPaths: new Set() };
  const replay = async (logFile: string): Promise<void> => {
    const added: JsonObject[] = [];
    const sidecars: unknown[] = [];
    let hasRemoved = false;
    for (const action of await readRows(logFile)) {
      const { add, remove, sidecar, protocol, metaData } = objectOf(action);
      if (isObject(protocol)) state.protocol = protocol;
      if (isObject(metaData)) state.metaData = metaData;
      if (isObject(add)) added.push(add);
      if (isObject(sidecar)) sidecars.push(sidecar);
      if (!isObject(remove)) continue;
      hasRemoved = true;
      state.outdatedPaths.add(pathOf(root, remove.path));
      // A checkpoint lists every current file, so its removals are only a record of the past.
      if (isCommit(logFile)) state.files.delete(pathOf(root, remove.path));
    }
    // One commit can remove a file and add it again, in any order.
    for (const add of added) addFile(state, root, add, hasRemoved && isCommit(logFile));
    for (const { path } of objectsIn(sidecars)) await replay(pathOf(join(directory, "_sidecars"), path));
  };
  for (const name of filesToReplay(await listLog(directory))) await replay(join(directory, name));
  return state;
}

async function listLog(directory: string): Promise<readonly string[]> {
  try {
    return await listDirectory(directory);
  } catch (error) {
    if (!isPicoError(error)) throw error;
    throw new InvalidFile(`cannot read the table's log (${error.message})`);
  }
}

function addFile({ files, outdatedPaths }: DeltaState, root: string, add: JsonObject, isReplacement: boolean): void {
  const path = pathOf(root, add.path);
  // An empty value means null.
  const values = Object.entries(objectOf(add.partitionValues)).map(([column, value]) => [column, value ? String(value) : null] as const);
  files.set(path, { path, sizeBytes: Number(add.size), partitionValues: new Map(values), isReplacement });
  if (isObject(add.deletionVector)) outdatedPaths.add(path);
  else outdatedPaths.delete(path);
}

/** A checkpoint forgets old removals, so it is used only if earlier commits have been cleaned up. Throws `InvalidFile`. */
function filesToReplay(names: readonly string[]): string[] {
  const commits = names.filter(isCommit).sort();
  const checkpoint = newestCheckpoint(names);
  const checkpointVersion = checkpoint[0] === undefined ? -1 : versionOf(checkpoint[0]);
  if (commits.length > checkpointVersion && commits.every((name, at) => versionOf(name) === at)) return commits;
  const later = commits.filter((name) => versionOf(name) > checkpointVersion);
  const gap = later.findIndex((name, at) => versionOf(name) !== checkpointVersion + 1 + at);
  if (gap >= 0) throw new InvalidFile(`the table's log lacks version ${checkpointVersion + 1 + gap}`);
  return [...checkpoint, ...later];
}

/** Returns the files of the newest checkpoint that has all its parts, or none. */
function newestCheckpoint(names: readonly string[]): string[] {
  const files = names.filter((name) => CHECKPOINT_NAME.test(name)).sort();
  const partCountOf = (name: string): number => Number(CHECKPOINT_PART_COUNT.exec(name)?.[1] ?? 1);
  const checkpoints = Map.groupBy(files, (name) => `${versionOf(name)} ${partCountOf(name)}`);
  return [...checkpoints.values()].findLast((parts) => parts.length >= partCountOf(parts[0] ?? "")) ?? [];
}

function isCommit(path: string): boolean {
  return COMMIT_NAME.test(basename(path));
}

function versionOf(name: string): number {
  return Number(name.slice(0, VERSION_DIGITS));
}

/** The log names each file by a URI, which is usually relative. */
function pathOf(directory: string, uri: unknown): string {
  const text = String(uri);
  return REMOTE_URI.test(text) ? text : resolve(directory, percentDecoded(text.replace(/^file:/, "")));
}
