/**
 * Applies the commands that widen the columns with `autoWiden`, also during a final export.
 *
 * Invariants:
 * - Wider columns are pending only while a backfill runs. They replace the narrow ones when it has filled them in every row, so no
 *   snapshot of a table that is turned on lacks a value because of the change.
 * - No file that was encoded before a widening joins the table's waiting files after its start, so the backfill knows all such files.
 */

import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { isTableProgress } from "../state/file-export.ts";
import { isRunning, isStaleFile, NO_WIDENING, type StoredColumn, type TableExport, widenedColumnsOf } from "../state/table-export.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";
import { noteFormerColumns, startBackfill } from "./backfills.ts";
import type { ApplyContext } from "./context.ts";
import { changeTableExport, storedStreamsOfScope, tableExportOf } from "./table-scope.ts";

/** Any live registration can propose it. A request for a column that has changed meanwhile is ignored. */
export function applyWidenColumns({ state }: ApplyContext, { scopeId, columns: requests }: CommandOf<"widen_columns">): Outcome {
  const scope = tableExportOf(state, scopeId);
  if (scope?.columns === undefined) return rejected("unknown_stream");
  const { widening = NO_WIDENING } = scope;
  const wider = widenedColumnsOf(scope).flatMap((column) => {
    const request = requests.find(({ columnId, from }) => columnId === column.id && from === column.type);
    return request !== undefined && widening.columnIds.includes(column.id) ? [{ ...column, type: request.to }] : [];
  });
  // Plain files do not wait for the backfill of a table that they have replaced.
  const hasPlainFiles = storedStreamsOfScope(state, scopeId).some(({ files }) => files?.format === "parquet");
  const isImmediate = scope.table === undefined || hasPlainFiles || areAllHidden(scope, wider);
  if (wider.length === 0 && !(isImmediate && widening.pending.length > 0)) return rejected("not_due");
  // Without a table, a column keeps its id, and with that the count and the marks of the misfits that its earlier files still have.
  if (scope.table === undefined) changeTableExport(state, scopeId, { widening: { ...widening, pending: wider } });
  else if (wider.length > 0) startWidening(state, scopeId, wider);
  if (isImmediate) replaceNarrowColumns(state, scopeId);
  return done();
}

/** No reader sees a column that is still being filled, so new rows need not wait for its wider one. */
function areAllHidden({ backfill, backfillDetails, widening = NO_WIDENING }: TableExport, columns: readonly StoredColumn[]): boolean {
  if (!isRunning(backfill) || backfillDetails === undefined || widening.pending.length > 0) return false;
  return columns.every(({ id }) => backfillDetails.newColumnIds.includes(id));
}

export function applyStopWidening({ state }: ApplyContext, { scopeId }: CommandOf<"stop_widening">): Outcome {
  if (!tableExportOf(state, scopeId)?.widening?.pending.length) return rejected("not_due");
  changeTableExport(state, scopeId, { widening: NO_WIDENING });
  return done();
}

/** Puts the pending columns in the place of the narrow ones, if their backfill has finished. */
export function finishWidening(state: MetadataState, scopeId: number): void {
  const scope = tableExportOf(state, scopeId);
  if (scope?.widening?.pending.length && !isRunning(scope.backfill)) replaceNarrowColumns(state, scopeId);
}

/** Whether a new file of the table may lack a new or a wider column, because it was begun before the latest backfill. */
export function mayLackColumn(view: View, scopeId: number, key: string): boolean {
  const { widening, backfill } = tableExportOf(view, scopeId) ?? {};
  return (widening !== undefined || supports(view, "filledColumns")) && backfill !== undefined && isStaleFile(key, backfill);
}

function startWidening(state: MetadataState, scopeId: number, wider: readonly StoredColumn[]): void {
  const { columns, widening = NO_WIDENING } = tableExportOf(state, scopeId) ?? {};
  if (columns === undefined) return;
  const added = wider.map((column, at) => ({ ...column, id: columns.nextColumnId + at }));
  const kept = widening.pending.filter(({ name }) => added.every((column) => column.name !== name));
  const pending = [...kept, ...added];
  const { list } = columns;
  const columnIds = remainingIds([...list, ...pending], [...widening.columnIds, ...added.map(({ id }) => id)]);
  changeTableExport(state, scopeId, {
    columns: { schemaId: columns.schemaId + 1, nextColumnId: columns.nextColumnId + added.length, list },
    widening: { columnIds, pending },
  });
  // The records of a planned file are encoded again under another key.
  const abandonedKeys: string[] = [];
  for (const entry of storedStreamsOfScope(state, scopeId)) {
    if (!entry.files?.plan || !isTableProgress(entry)) continue;
    abandonedKeys.push(entry.files.plan.key);
    state.putStream({ ...entry, files: { ...entry.files, plan: null } });
  }
  startBackfill(state, scopeId, { refillsAll: false, newColumnIds: added.map(({ id }) => id), abandonedKeys });
}

function replaceNarrowColumns(state: MetadataState, scopeId: number): void {
  const scope = tableExportOf(state, scopeId);
  if (scope?.columns === undefined || scope.widening === undefined) return;
  const list = widenedColumnsOf(scope);
  changeTableExport(state, scopeId, {
    columns: { ...scope.columns, schemaId: scope.columns.schemaId + 1, list },
    widening: { columnIds: remainingIds(list, scope.widening.columnIds), pending: [] },
  });
  noteFormerColumns(state, scopeId, scope.columns);
}

function remainingIds(columns: readonly StoredColumn[], ids: readonly number[]): number[] {
  return columns.filter(({ id }) => ids.includes(id)).map(({ id }) => id);
}
