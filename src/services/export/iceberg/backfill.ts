/**
 * One step of a backfill: rewrites some of the files that are older than it, with the same records, from whose bodies it takes the
 * values of the columns that it fills. A commit then swaps them.
 *
 * The names of the table's files say what is left, so any node can continue after a crash.
 */
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { Misfits } from "../../../metadata/commands/table-commands.ts";
import { type Backfill, isStaleFile } from "../../../metadata/state/table-export.ts";
import type { ColumnMarks } from "../formats/column-marks.ts";
import type { Rewrite } from "./day-merge.ts";
import { bytesOf, type InputFile, type MergeDeps, type RewriteOptions, recordsOf, rewriteFiles } from "./file-rewrite.ts";
import type { DataFile } from "./manifest.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { TableVersion } from "./table-metadata.ts";
import { MERGE_FILES_MAX, SMALL_FILE_BYTES } from "./upkeep.ts";

/** A step is large, because each makes a snapshot, and a run of those pushes out the ones that queries are reading. */
const STEP_BYTES = 64 * MIB;
const STEP_OUTPUTS_MAX = 64;

export interface BackfillPlan {
  /** Each is one large file, or small ones of the same day, which are rewritten together. */
  readonly groups: readonly (readonly InputFile[])[];
  /** In this step and all later ones. */
  readonly remainingRecords: number;
}

/** Takes the newest files first, because most queries read those. */
export async function planBackfill(directory: TableDirectory, table: TableVersion, backfill: Backfill): Promise<BackfillPlan> {
  const groups: InputFile[][] = [];
  let [remainingRecords, fileCount, sizeBytes] = [0, 0, 0];
  const manifests = await directory.readManifests(table.snapshots.at(-1));
  for (const manifest of manifests.sort((left, right) => right.lastDay - left.lastDay)) {
    for (const { status, file } of (await directory.readEntries(manifest)).reverse()) {
      if (status === "deleted" || !isStaleFile(file.url, backfill)) continue;
      remainingRecords += file.recordCount;
      if (sizeBytes >= STEP_BYTES || fileCount === MERGE_FILES_MAX || groups.length === STEP_OUTPUTS_MAX) continue;
      fileCount += 1;
      sizeBytes += file.sizeBytes;
      const { metrics: _metrics, ...input } = file;
      const group = groups.findLast(([first]) => first?.day === file.day);
      if (group !== undefined && bytesOf(group) + file.sizeBytes <= SMALL_FILE_BYTES) group.unshift(input);
      else groups.push([input]);
    }
  }
  return { groups, remainingRecords };
}

/** A failure after the first file only ends the step early, so that its work is committed. */
export async function backfillFiles(
  deps: MergeDeps,
  directory: TableDirectory,
  { groups }: BackfillPlan,
  options: RewriteOptions & { readonly backfill: Backfill },
): Promise<Rewrite & { readonly marks: readonly ColumnMarks[] }> {
  const inputs: InputFile[] = [];
  const outputs: DataFile[] = [];
  const allMarks: ColumnMarks[] = [];
  const counts = new Map<number, number>();
  try {
    for (const group of groups) {
      const { outputs: written, misfits, marks } = await rewriteFiles(deps, directory, group, options);
      inputs.push(...group);
      outputs.push(...written);
      allMarks.push(...marks);
      for (const { columnId, count } of misfits) counts.set(columnId, (counts.get(columnId) ?? 0) + count);
    }
  } catch (error) {
    if (outputs.length === 0 || !isPicoError(error)) throw error;
  }
  const misfits = [...counts].map(([columnId, count]): Misfits => ({ columnId, count }));
  const filled = { backfillId: options.backfill.id, recordCount: recordsOf(outputs), misfits };
  return { inputs, outputs, filled, changesValues: options.keepsStoredJson !== true, marks: allMarks };
}
