/**
 * The name of a table's file has the mark of an erasure if the file cannot hold a row that the erasure removes, or the bounds of one. So the
 * names say which files must be searched or deleted, and any node can continue after a crash.
 */
import type { Erasure } from "./erasure.ts";

/** Matches every mark. */
export const ERASURE_MARK_PATTERN = "-e\\d+t\\d+";

/**
 * Returns the mark of a file that is encoded from now on, which is empty while reads can still return the records. It includes the time,
 * because a restored cluster uses ids again.
 */
export function erasureMark(erasure: Erasure | undefined): string {
  return erasure === undefined || erasure.stage === "records" ? "" : `-e${erasure.id}t${erasure.startedAtMs}`;
}

/** Whether the file with this key or URL has the mark. Every file has the empty one. */
export function hasErasureMark(key: string, mark: string): boolean {
  return mark === "" || key.includes(`${mark}-`, key.lastIndexOf("/"));
}
