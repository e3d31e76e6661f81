/**
 * Applies the commands that change typed columns.
 *
 * Invariants:
 * - The type of a column id never changes.
 * - Wider columns are pending only while a backfill runs. They replace the narrow ones when it has filled them in every row, so no
 *   snapshot of the table lacks a value because of the change.
 */
import { isNumberType, type TypedColumn } from "../../domain/typed-column.ts";
import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import {
  type ColumnSet,
  type FormerColumns,
  type FormerFields,
  isRunning,
  NO_COLUMNS,
  NO_WIDENING,
  type StoredColumn,
  widenedColumnsOf,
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
  context: ApplyContext,
  command: CommandOf<"set_columns" | "start_backfill" | "set_widening_columns">,
): Outcome {
  const isBackfill = command.type === "set_widening_columns" ? command.isBackfill : command.type === "start_backfill";
  return setColumns(context, command.scopeId, command.columns, isBackfill);
}

function setColumns({ state, atMs }: ApplyContext, scopeId: number, columns: readonly TypedColumn[], isBackfill: boolean): Outcome {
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
    if (autoWiden && isNumberType(column.type)) columnIds.push(id);
  }
  changeTableExport(state, scopeId, { columns: { schemaId: before.schemaId + 1, nextColumnId, list } });
  if (prefixed.length > names.prefixed.length) changeTableExport(state, scopeId, { standardNames: { ...names, prefixed } });
  // This drops the pending columns. The numbers that needed them are still unexported, and start the widening again.
  if (columnIds.length > 0 || scope.widening !== undefined) changeTableExport(state, scopeId, { widening: { columnIds, pending: [] } });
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

/** Any live registration can propose it. A request for a column that has changed meanwhile is ignored. */
export function applyWidenColumns(context: ApplyContext, { scopeId, columns: requests }: CommandOf<"widen_columns">): Outcome {
  const { state } = context;
  const scope = tableExportOf(state, scopeId);
  if (scope?.columns === undefined || isDeletedScope(scope)) return rejected("unknown_stream");
  const { columns, widening = NO_WIDENING } = scope;
  const widerTypeOf = ({ id }: StoredColumn) =>
    widening.columnIds.includes(id) ? requests.find(({ columnId }) => columnId === id)?.type : undefined;
  if (scope.table === undefined || streamsOfScope(state, scopeId)[0]?.files?.format === "parquet") {
    if (!columns.list.some(widerTypeOf)) return rejected("not_due");
    const list = columns.list.map((column) => {
      const { id, name, type, path } = column;
      return { name, type: widerTypeOf(column) ?? type, path, autoWiden: widening.columnIds.includes(id) };
    });
    return setColumns(context, scopeId, list, true);
  }
  let { nextColumnId } = columns;
  const added = widenedColumnsOf(scope).flatMap((column) => {
    const type = widerTypeOf(column);
    return type === undefined ? [] : [{ ...column, id: nextColumnId++, type }];
  });
  if (added.length === 0) return rejected("not_due");
  const kept = widening.pending.filter(({ name }) => added.every((column) => column.name !== name));
  const pending = [...kept, ...added].map(withoutMisfits);
  const list = columns.list.map(withoutMisfits);
  const columnIds = idsToWiden([...list, ...pending], [...widening.columnIds, ...added.map(({ id }) => id)]);
  changeTableExport(state, scopeId, { columns: { schemaId: columns.schemaId + 1, nextColumnId, list }, widening: { columnIds, pending } });
  startBackfill(state, scopeId);
  return done();
}

/** Puts the pending columns in the place of the narrow ones, if their backfill has finished. */
export function finishWidening(state: MetadataState, scopeId: number): void {
  const scope = tableExportOf(state, scopeId);
  if (scope?.columns === undefined || !scope.widening?.pending.length || isRunning(scope.backfill)) return;
  const list = widenedColumnsOf(scope);
  changeTableExport(state, scopeId, {
    columns: { ...scope.columns, schemaId: scope.columns.schemaId + 1, list },
    widening: { columnIds: idsToWiden(list, scope.widening.columnIds), pending: [] },
  });
  noteFormerColumns(state, scopeId, scope.columns);
}

/** Keeps the ids of those columns that can still get wider. */
function idsToWiden(columns: readonly StoredColumn[], ids: readonly number[]): number[] {
  return columns.filter(({ id, type }) => ids.includes(id) && isNumberType(type)).map(({ id }) => id);
}

function withoutMisfits(column: StoredColumn): StoredColumn {
  return { ...column, misfitCount: 0 };
}

/** Call it after the columns have changed, because a backfill has the id of their schema. */
function startBackfill(state: MetadataState, scopeId: number): void {
  const { table, columns = NO_COLUMNS } = tableExportOf(state, scopeId) ?? {};
  if (table === undefined) return;
  const backfill = { id: columns.schemaId, doneRecords: 0, remainingRecords: null, staleVersion: table.version, error: null };
  changeTableExport(state, scopeId, { backfill, table: withFilesDue(table) });
}

function noteFormerColumns(state: MetadataState, scopeId: number, before: ColumnSet): void {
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
