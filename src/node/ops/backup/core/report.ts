/** What a backup or a restore reports. */
import { isTableProgress } from "../../../../metadata/state/file-export.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { Image } from "./archive-format.ts";
import { bytesOf } from "./item-copy.ts";

/** `pico restore --json` prints these fields. */
export interface CopyReport {
  /** The moment of the backup, by the database's clock. */
  readonly atMs: number;
  readonly streams: number;
  readonly walSegments: number;
  /** Data objects, payloads and files of tables. */
  readonly objects: number;
  readonly objectBytes: number;
  /** The part that the destination did not have yet. */
  readonly copiedBytes: number;
  readonly warnings: readonly string[];
}

export function reportOf({ atMs, segments, items }: Image, view: View, copiedBytes: number, warnings: readonly string[]): CopyReport {
  const counts = { streams: view.streamCount, walSegments: segments.length, objects: items.length };
  return { atMs, ...counts, objectBytes: bytesOf(items), copiedBytes, warnings };
}

/** Returns a note if the cluster has exported plain files. They belong to the user, and no node reads them again. */
export function noteExportedFiles({ filesRoot }: Image, view: View): string[] {
  for (const streamId of view.streamIdsWithFiles()) {
    const entry = view.streamById(streamId);
    if (entry?.files === undefined || entry.files.fileCount === 0 || isTableProgress(entry)) continue;
    return [`exported files other than tables are not copied; if you need those in ${filesRoot}, copy them yourself`];
  }
  return [];
}

/** For a restore whose files root may be the original's. An export goes back to the time of the backup, but its plain files do not. */
export function noteLaterFiles({ atMs }: Image, view: View, root: string): string[] {
  for (const streamId of view.streamIdsWithFiles()) {
    const entry = view.streamById(streamId);
    if (entry?.files === undefined || entry.files.format === null || isTableProgress(entry)) continue;
    const remedy = `before a node exports to ${root}, move away the files written there after ${formatMoment(atMs)}, except those of tables`;
    return [`exports go back to the backup, and would repeat records or stop at a name that is taken; ${remedy}`];
  }
  return [];
}

/** Gives the first of several problems, and the number of the others. */
export function summarize(problems: readonly string[]): string {
  const [first = ""] = problems;
  return problems.length > 1 ? `${first} (and ${problems.length - 1} more)` : first;
}

/** The form that `pico restore --at` takes. */
export function formatMoment(atMs: number): string {
  return new Date(atMs).toISOString();
}
