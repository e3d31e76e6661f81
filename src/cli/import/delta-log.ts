/** Replays the log of a Delta table, to learn which of the files in its directory hold its current rows. */
import { basename, join, resolve } from "node:path";
import { listDirectory } from "../../io/storage/file/path-info.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import type { ReadOptions } from "./input/reader.ts";
import { RecordScanner, type RecordScannerDeps } from "./record-scanner.ts";
import { percentDecoded, type Source } from "./sources.ts";

export const DELTA_LOG = "_delta_log";

const VERSION_DIGITS = 20;
const COMMIT_NAME = /^\d{20}\.json$/;
const CHECKPOINT_NAME = /^\d{20}\.checkpoint(?:\..+)?\.(?:parquet|json)$/;
/** The flags of the import describe the user's rows, and not the log. */
const LOG_OPTIONS: ReadOptions = {
  format: null,
  encoding: null,
  keyColumn: null,
  delimiter: null,
  quoting: null,
  headerLine: null,
  columns: null,
};

/**
 * An `outdated` file has rows that the table has deleted, or has written again to another file. A `replacement` is current, and was
 * committed in place of other files.
 */
export type FileState = "current" | "replacement" | "outdated";

/** Returns the state of each data file that the log names, by its absolute path. Throws `InvalidFile`. */
export async function readDeltaLog(root: string, deps: RecordScannerDeps): Promise<Map<string, FileState>> {
  const directory = join(root, DELTA_LOG);
  const scanner = new RecordScanner(LOG_OPTIONS, "", deps);
  const states = new Map<string, FileState>();
  const replay = async (logFile: string): Promise<void> => {
    // One commit can remove a file and add it again, in any order.
    const added = new Map<string, FileState>();
    let hasRemoved = false;
    for (const { body } of await scanner.open(sourceOf(logFile))) {
      const action: unknown = body === null ? null : JSON.parse(utf8Decoder.decode(body));
      if (!isObject(action)) continue;
      const { add, remove, sidecar } = action;
      if (isObject(remove)) states.set(pathOf(root, remove.path), "outdated");
      hasRemoved ||= isObject(remove);
      if (isObject(add)) added.set(pathOf(root, add.path), isObject(add.deletionVector) ? "outdated" : "current");
      if (isObject(sidecar)) await replay(pathOf(join(directory, "_sidecars"), sidecar.path));
    }
    const isReplacing = hasRemoved && COMMIT_NAME.test(basename(logFile));
    for (const [path, state] of added) states.set(path, isReplacing && state === "current" ? "replacement" : state);
    await scanner.pause();
  };
  for (const name of filesToReplay(await listDirectory(directory))) await replay(join(directory, name));
  return states;
}

/** A checkpoint forgets old removals, so it is used only if the first commits have been cleaned up. */
function filesToReplay(names: readonly string[]): string[] {
  const commits = names.filter((name) => COMMIT_NAME.test(name)).sort();
  const checkpoints = names.filter((name) => CHECKPOINT_NAME.test(name)).sort();
  const newest = checkpoints.at(-1);
  if (newest === undefined || commits.some((name) => versionOf(name) === 0)) return commits;
  const version = versionOf(newest);
  return [...checkpoints.filter((name) => versionOf(name) === version), ...commits.filter((name) => versionOf(name) > version)];
}

function versionOf(name: string): number {
  return Number(name.slice(0, VERSION_DIGITS));
}

/** The log names each file by a URI, which is usually relative. */
function pathOf(directory: string, uri: unknown): string {
  return resolve(directory, percentDecoded(String(uri).replace(/^file:/, "")));
}

function sourceOf(path: string): Source {
  return { name: path, path, operand: null, partitions: [], isLegacy: false, createdMs: 0, modifiedMs: 0 };
}
