/**
 * Starts a table's backfill, and keeps the facts about it.
 *
 * Invariants:
 * - A backfill that replaces an unfinished one also does all that was left of that.
 * - Only a user's request makes a backfill change the values of a column that the table shows.
 */
import { supports } from "../commands/features.ts";
import type { StreamEntry } from "../state/entries.ts";
import { isTableProgress } from "../state/file-export.ts";
import {
  type Backfill,
  type BackfillDetails,
  type ColumnSet,
  type FormerColumns,
  isFilledByBackfill,
  isRunning,
  isStaleFile,
  NO_COLUMNS,
  type StoredColumn,
  withFilesDue,
} from "../state/table-export.ts";
import type { MetadataState } from "../tables/state.ts";
import { changeTableExport, storedStreamsOfScope, tableExportOf } from "./table-scope.ts";

/** For each column. More than one is needed only if its type changes again before a backfill has finished. */
const FORMER_COLUMNS_MAX = 8;

type BackfillRequest = Pick<BackfillDetails, "refillsAll" | "newColumnIds"> & Partial<Pick<BackfillDetails, "abandonedKeys">>;

/** Call it after the columns have changed, because a backfill has the id of their schema. */
export function startBackfill(state: MetadataState, scopeId: number, request: BackfillRequest): void {
  if (tableExportOf(state, scopeId)?.table === undefined) return;
  if (supports(state, "backfillDetails")) changeTableExport(state, scopeId, { backfillDetails: detailsOf(state, scopeId, request) });
  const scope = tableExportOf(state, scopeId);
  if (scope?.table === undefined) return;
  const { table, columns = NO_COLUMNS, widening } = scope;
  // It counts the misfits of all rows again.
  const uncounted = (column: StoredColumn): StoredColumn => (isFilledByBackfill(scope, column.id) ? { ...column, misfitCount: 0 } : column);
  changeTableExport(state, scopeId, {
    backfill: { id: columns.schemaId, doneRecords: 0, remainingRecords: null, staleVersion: table.version, error: null },
    table: withFilesDue(table),
    columns: { ...columns, list: columns.list.map(uncounted) },
    ...(widening && { widening: { ...widening, pending: widening.pending.map(uncounted) } }),
  });
}

function detailsOf(state: MetadataState, scopeId: number, request: BackfillRequest): BackfillDetails {
  const { backfill, backfillDetails: earlier, columns = NO_COLUMNS, widening } = tableExportOf(state, scopeId) ?? {};
  const { refillsAll, newColumnIds, abandonedKeys = [] } = request;
  const replacedColumns = earlier?.replacedColumns ?? [];
  if (backfill === undefined || !hasWorkLeft(state, scopeId, backfill)) return { refillsAll, newColumnIds, replacedColumns, abandonedKeys };
  const isNew = (id: number): boolean => newColumnIds.includes(id) || earlier?.newColumnIds.includes(id) === true;
  return {
    refillsAll: refillsAll || (earlier?.refillsAll ?? true),
    newColumnIds: [...columns.list, ...(widening?.pending ?? [])].map(({ id }) => id).filter(isNew),
    replacedColumns,
    abandonedKeys: [...(earlier?.abandonedKeys ?? []), ...abandonedKeys],
  };
}

/** A file that was planned before the backfill reopens it when it arrives, even if the export is off until then. */
function hasWorkLeft(state: MetadataState, scopeId: number, backfill: Backfill): boolean {
  const hasStalePlan = (entry: StreamEntry): boolean => {
    const plan = isTableProgress(entry) ? entry.files?.plan : entry.otherFiles?.plan;
    return plan ? isStaleFile(plan.key, backfill) : false;
  };
  return isRunning(backfill) || storedStreamsOfScope(state, scopeId).some(hasStalePlan);
}

/** Notes which of the columns from `before` have been replaced to change their type. */
export function noteFormerColumns(state: MetadataState, scopeId: number, before: ColumnSet): void {
  const { columns = NO_COLUMNS, formerColumns: known = [], backfill, backfillDetails } = tableExportOf(state, scopeId) ?? {};
  const formerColumns = columns.list.flatMap((column) => formerColumnsOf(column, before, known));
  if (formerColumns.length > 0 && supports(state, "formerColumns")) changeTableExport(state, scopeId, { formerColumns });
  if (backfillDetails === undefined || !isRunning(backfill)) return;
  const replacedColumns = columns.list.flatMap((column) => formerColumnsOf(column, before, backfillDetails.replacedColumns));
  changeTableExport(state, scopeId, { backfillDetails: { ...backfillDetails, replacedColumns } });
}

/** A column that gets another field with its new id has none, because its values may have come from the wrong one. */
function formerColumnsOf(column: StoredColumn, before: ColumnSet, known: FormerColumns): FormerColumns {
  const previous = before.list.find(({ id, name, path }) => id === column.id || (name === column.name && path === column.path));
  if (previous === undefined) return [];
  const older = known.filter(({ successorId }) => successorId === previous.id);
  if (previous.id === column.id) return older;
  return [previous, ...older].slice(0, FORMER_COLUMNS_MAX).map(({ id, type }) => ({ id, type, successorId: column.id }));
}

/** Call it when the table has got a version with this schema. Once it shows today's columns, files need not have the replaced ones. */
export function forgetReplacedColumns(state: MetadataState, scopeId: number, schemaId: number): void {
  const { columns, backfillDetails } = tableExportOf(state, scopeId) ?? {};
  if (schemaId !== columns?.schemaId || !backfillDetails?.replacedColumns.length) return;
  changeTableExport(state, scopeId, { backfillDetails: { ...backfillDetails, replacedColumns: [] } });
}
