/** Rewrites small files of a finished day as one, with the same rows. A commit then swaps them. */
import type { Semaphore } from "../../../lib/async/semaphore.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import type { FileColumn } from "../formats/column-extractor.ts";
import { createFile, type OpenFileBuilder } from "../formats/file-builder.ts";
import { DAY_MS } from "../formats/paths.ts";
import type { DataFile } from "./manifest.ts";
import type { ManifestFile } from "./manifest-list.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { TableVersion } from "./table-metadata.ts";
import { dataFileKey } from "./table-paths.ts";
import { MERGE_BYTES_MAX, MERGE_FILES_MAX, SMALL_FILE_BYTES } from "./upkeep.ts";

const CONCURRENT_READS = 8;
const UNLIMITED = { endMs: Number.POSITIVE_INFINITY, bytesMax: Number.POSITIVE_INFINITY };

export interface MergeDeps {
  readonly random: Random;
  readonly openBuilder: OpenFileBuilder;
  /** Shared with the export, so that the node holds one large file in memory at a time. */
  readonly largeFile: Semaphore;
  readonly stopping: AbortSignal;
}

/** The files of the next merge. */
export interface MergePlan {
  readonly day: number;
  readonly inputs: readonly Omit<DataFile, "metrics">[];
  /** The day's entry in `unmergedDays` if this merge leaves it no other small file, else null. */
  readonly completedAtMs: number | null;
}

export interface DayMerge extends MergePlan {
  /** Null if there were too few files to merge. */
  readonly output: DataFile | null;
}

export function coversDay({ firstDay, lastDay }: ManifestFile, day: number): boolean {
  return firstDay <= day && day <= lastDay;
}

export async function planMerge(directory: TableDirectory, table: TableVersion, day: number): Promise<MergePlan> {
  const inputs: Omit<DataFile, "metrics">[] = [];
  let sizeBytes = 0;
  const manifests = (await directory.readManifests(table.snapshots.at(-1))).filter((manifest) => coversDay(manifest, day));
  // In the order of time, so that the bounds of the merged files stay narrow.
  for (const manifest of manifests.sort((left, right) => left.min_sequence_number - right.min_sequence_number)) {
    for (const { status, file } of await directory.readEntries(manifest)) {
      if (status === "deleted" || file.day !== day || file.sizeBytes >= SMALL_FILE_BYTES) continue;
      sizeBytes += file.sizeBytes;
      if (sizeBytes > MERGE_BYTES_MAX || inputs.length === MERGE_FILES_MAX) return { day, inputs, completedAtMs: null };
      const { metrics: _metrics, ...input } = file;
      inputs.push(input);
    }
  }
  return { day, inputs, completedAtMs: table.unmergedDays[day] ?? null };
}

/** `columns` must be at least as new as the files. */
export async function mergeFiles(
  deps: MergeDeps,
  directory: TableDirectory,
  plan: MergePlan,
  columns: readonly FileColumn[],
): Promise<DayMerge> {
  if (plan.inputs.length < 2) return { ...plan, output: null };
  const isLarge = bytesOf(plan.inputs) > SMALL_FILE_BYTES && (await deps.largeFile.acquire(deps.stopping));
  try {
    return { ...plan, output: await writeMergedFile(deps, directory, plan, columns) };
  } finally {
    if (isLarge) deps.largeFile.release();
  }
}

async function writeMergedFile(
  { random, openBuilder, stopping }: MergeDeps,
  directory: TableDirectory,
  { day, inputs }: MergePlan,
  columns: readonly FileColumn[],
): Promise<DataFile> {
  const key = dataFileKey(directory.key, day * DAY_MS, "merged", random);
  const builder = await openBuilder({ format: "iceberg", columns, contentType: "", segment: 0, payloadPrefix: "", ...UNLIMITED });
  try {
    const chunks: Uint8Array[] = [];
    for (let at = 0; at < inputs.length; ) {
      const next = inputs.slice(at, at + CONCURRENT_READS);
      // This leaves at least one, because each input is smaller.
      while (bytesOf(next) > SMALL_FILE_BYTES) next.pop();
      at += next.length;
      const files = await Promise.all(next.map(({ url }) => directory.read(url)));
      for (const file of files) {
        if (stopping.aborted) throw new PicoError("unavailable", "the node is stopping");
        chunks.push(...(await builder.addFile(file)).chunks);
      }
    }
    const { chunks: rest, sha256 } = await builder.finish();
    chunks.push(...rest);
    await createFile(directory.store, key, { chunks, sha256 });
    const output = await directory.describeDataFile(key);
    const recordCount = inputs.reduce((sum, input) => sum + input.recordCount, 0);
    if (output.recordCount === recordCount) return output;
    throw new PicoError("corrupt", `${output.url} has ${output.recordCount} records instead of ${recordCount}`, { where: output.url });
  } catch (error) {
    await directory.delete([directory.urlOf(key)]).catch((failure: unknown) => {
      if (!isPicoError(failure)) throw failure;
    });
    throw error;
  } finally {
    builder.close();
  }
}

function bytesOf(files: MergePlan["inputs"]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
