/**
 * Applies the commands that change typed columns.
 *
 * Invariant: the type of a column id never changes once the scope has a table.
 */
import { canWiden, type TypedColumn } from "../../domain/typed-column.ts";
import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import {
  type ColumnSet,
  type FormerColumns,
  type FormerFields,
  NO_COLUMNS,
  type StoredColumn,
  withFilesDue,
} from "../state/table-export.ts";
import type { MetadataState } from "../tables/state.ts";
import { isNameInUse, prefixedWith, standardNamesOf } from "./column-names.ts";
import type { ApplyContext } from "./context.ts";
import { changeTableExport, isDeletedScope, streamsOfScope, tableExportOf } from "./table-scope.ts";

/** For each column. More than one is needed only if its type changes again before a backfill has finished. */
const FORMER_COLUMNS_MAX = 8;
/** For each column. More than one is needed only if its field changes again before the next file. */
const FORMER_FIELDS_MAX = 4;

export function applySetColumns(
  { state, atMs }: ApplyContext,
  command: CommandOf<"set_columns" | "start_backfill" | "set_widening_columns">,
): Outcome {
  const { scopeId } = command;
  const columns: readonly TypedColumn[] = command.columns;
  const isBackfill = command.type === "set_widening_columns" ? command.isBackfill : command.type === "start_backfill";
  const scope = tableExportOf(state, scopeId);
  if (scope === null || isDeletedScope(scope)) return rejected("unknown_stream");
  const names = standardNamesOf(state, scopeId);
  const prefixed = prefixedWith(names, columns);
  if (supports(state, "prefixedColumns") && columns.some(({ name }) => isNameInUse(name, prefixed))) return rejected("topic_state");
  const before = scope.columns ?? NO_COLUMNS;
  let { nextColumnId } = before;
  const list: StoredColumn[] = [];
  const columnIds: number[] = [];
  for (const { autoWiden, ...column } of columns) {
    const named = before.list.find(({ name }) => name === column.name);
    const known = isBackfill && (named?.type !== column.type || named.path !== column.path) ? undefined : named;
    if (known !== undefined && known.type !== column.type) return rejected("topic_state");
    const id = known?.id ?? nextColumnId++;
    // A backfill counts the misfits of all rows again.
    list.push({ id, ...column, misfitCount: isBackfill ? 0 : (known?.misfitCount ?? 0) });
    const hasBecomeText = column.type === "string" && scope.widening?.columnIds.includes(id);
    if (hasBecomeText || (autoWiden && canWiden(column.type))) columnIds.push(id);
  }
  changeTableExport(state, scopeId, { columns: { schemaId: before.schemaId + 1, nextColumnId, list } });
  if (prefixed.length > names.prefixed.length) changeTableExport(state, scopeId, { standardNames: { ...names, prefixed } });
  if (columnIds.length > 0 || scope.widening !== undefined) {
    // A pending column stays with its narrow one, because the rows that needed it may not be read again.
    const pending = (scope.widening?.pending ?? []).flatMap((wider) => {
      const narrowId = before.list.find(({ name }) => name === wider.name)?.id;
      const narrow = list.find(({ id }) => id === narrowId && columnIds.includes(id));
      return narrow === undefined ? [] : [{ ...wider, path: narrow.path, misfitCount: isBackfill ? 0 : wider.misfitCount }];
    });
    const pendingIds = pending.map(({ id }) => id);
    changeTableExport(state, scopeId, { widening: { columnIds: [...columnIds, ...pendingIds], pending } });
  }
  if (supports(state, "formerColumns")) {
    const isExported = streamsOfScope(state, scopeId).some(({ files }) => files?.format);
    const formerFields = isExported ? list.flatMap((column) => formerFieldsOf(column, before, scope.formerFields ?? [], atMs)) : [];
    if (formerFields.length > 0 || scope.formerFields !== undefined) changeTableExport(state, scopeId, { formerFields });
  }
  if (isBackfill && scope.table !== undefined) {
    startBackfill(state, scopeId);
    noteFormerColumns(state, scopeId, before);
  }
  return done();
}

/** Call it after the columns have changed, because a backfill has the id of their schema. */
export function startBackfill(state: MetadataState, scopeId: number): void {
  const { table, columns = NO_COLUMNS } = tableExportOf(state, scopeId) ?? {};
  if (table === undefined) return;
  const backfill = { id: columns.schemaId, doneRecords: 0, remainingRecords: null, staleVersion: table.version, error: null };
  changeTableExport(state, scopeId, { backfill, table: withFilesDue(table) });
}

export function noteFormerColumns(state: MetadataState, scopeId: number, before: ColumnSet): void {
  const { columns = NO_COLUMNS, formerColumns: known = [] } = tableExportOf(state, scopeId) ?? {};
  const formerColumns = columns.list.flatMap((column) => formerColumnsOf(column, before, known));
  if (formerColumns.length > 0 && supports(state, "formerColumns")) changeTableExport(state, scopeId, { formerColumns });
}

/** A column that gets another field has none, because its values may have come from the wrong one. */
function formerColumnsOf(column: StoredColumn, before: ColumnSet, known: FormerColumns): FormerColumns {
  const previous = before.list.find(({ name, path }) => name === column.name && path === column.path);
  if (previous === undefined) return [];
  const older = known.filter(({ successorId }) => successorId === previous.id);
  if (previous.id === column.id) return older;
  return [previous, ...older].slice(0, FORMER_COLUMNS_MAX).map(({ id, type }) => ({ id, type, successorId: column.id }));
}

function formerFieldsOf({ id, name, path }: StoredColumn, before: ColumnSet, known: FormerFields, atMs: number): FormerFields {
  const previous = before.list.find((column) => column.name === name);
  if (previous === undefined) return [];
  const older = known.filter((field) => field.name === name);
  if (previous.path === path) return older;
  const isReplaced = previous.id !== id;
  return isReplaced ? [] : [...older, { name, path: previous.path, untilMs: atMs }].slice(-FORMER_FIELDS_MAX);
}
