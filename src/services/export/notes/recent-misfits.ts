/**
 * Finds the typed columns in which values have recently become null, for the overview and the metrics. It reads only the view, so every
 * node gives the same list, also after a restart.
 *
 * A column leaves the list once it holds its values, is dropped, or has met no misfit for a day. Its stream keeps the count and the note.
 */

import { isDeletedScope, tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { scopeIdOf } from "../../../metadata/state/file-export.ts";
import { widenedColumnsOf } from "../../../metadata/state/table-export.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DAY_MS } from "../formats/paths.ts";
import { columnNotesOf, lastMisfitAtMs } from "./stored-marks.ts";

/** The most entries that a response or a scrape has. */
export const LISTED_MISFITS_MAX = 100;

export interface RecentMisfits {
  /** The name of the stream or topic. */
  readonly stream: string;
  /** Null stands for all columns, if whole bodies could not be read. */
  readonly column: string | null;
  /** Since the column was added or last backfilled, so it includes earlier ones. */
  readonly count: number;
  /** A database time, which may be up to an hour early. */
  readonly lastAtMs: number;
  readonly message: string;
}

/** Returns the latest first. */
export function findRecentMisfits(view: View, nowMs: number): RecentMisfits[] {
  const streamIds = [...view.streamIdsWithFiles(), ...view.streamIdsWithTables()];
  const scopeIds = new Set(streamIds.map((streamId) => scopeIdOf(view.streamById(streamId) ?? { streamId })));
  return [...scopeIds].flatMap((scopeId) => findInScope(view, scopeId, nowMs)).sort((left, right) => right.lastAtMs - left.lastAtMs);
}

function findInScope(view: View, scopeId: number, nowMs: number): RecentMisfits[] {
  const scope = tableExportOf(view, scopeId);
  if (scope === null || isDeletedScope(scope)) return [];
  const recent = widenedColumnsOf(scope).flatMap(({ id, name, misfitCount }) => {
    const lastAtMs = lastMisfitAtMs(scope.settings.options ?? {}, id);
    return lastAtMs !== null && nowMs < lastAtMs + DAY_MS ? [{ name, misfitCount, lastAtMs }] : [];
  });
  if (recent.length === 0) return [];
  const notes = columnNotesOf(view, scopeId).filter(({ kind }) => kind === "misfits" || kind === "bodies");
  return [...Map.groupBy(notes, ({ column }) => column)].flatMap(([column, ofColumn]) => {
    const concerned = recent.filter(({ name }) => column === null || name === column);
    if (concerned.length === 0) return [];
    // A body that cannot be read counts in every column, so the lowest count and the earliest time are the closest to its own.
    const count = Math.min(...concerned.map(({ misfitCount }) => misfitCount));
    const lastAtMs = Math.min(...concerned.map((each) => each.lastAtMs));
    return [{ stream: scope.name, column, count, lastAtMs, message: ofColumn.map(({ message }) => message).join("; ") }];
  });
}
