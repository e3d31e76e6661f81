/**
 * Applies the commands that change typed columns.
 *
 * Invariant: the type of a column id never changes once the scope has a table.
 */
import { canWiden, type TypedColumn } from "../../domain/typed-column.ts";
import type { Outcome } from "../commands/command.ts";
import { supports } from "../commands/features.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { type ColumnSet, type FormerFields, isRunning, NO_COLUMNS, type StoredColumn } from "../state/table-export.ts";
import { noteFormerColumns, startBackfill } from "./backfills.ts";
import { isNameInUse, prefixedWith, standardNamesOf } from "./column-names.ts";
import type { ApplyContext } from "./context.ts";
import { changeTableExport, isDeletedScope, streamsOfScope, tableExportOf } from "./table-scope.ts";

/** For each column. More than one is needed only if its field changes again before the next file. */
const FORMER_FIELDS_MAX = 4;

export function applySetColumns(
  { state, atMs }: ApplyContext,
  command: CommandOf<"set_columns" | "start_backfill" | "set_widening_columns" | "fill_columns">,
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
  const filledNames = command.type === "fill_columns" ? command.filledNames : null;
  // The standard names are frozen before the first file is encoded.
  const fillsColumns = filledNames !== null && ((filledNames.length > 0 && names.isFrozen) || isRunning(scope.backfill));
  if (scope.table !== undefined && (isBackfill || fillsColumns)) {
    const isNew = ({ id, name }: StoredColumn): boolean =>
      id >= before.nextColumnId && (isBackfill || filledNames?.includes(name) === true);
    startBackfill(state, scopeId, { refillsAll: isBackfill, newColumnIds: list.filter(isNew).map(({ id }) => id) });
    noteFormerColumns(state, scopeId, before);
  }
  return done();
}

function formerFieldsOf({ id, name, path }: StoredColumn, before: ColumnSet, known: FormerFields, atMs: number): FormerFields {
  const previous = before.list.find((column) => column.name === name);
  if (previous === undefined) return [];
  const older = known.filter((field) => field.name === name);
  if (previous.path === path) return older;
  const isReplaced = previous.id !== id;
  return isReplaced ? [] : [...older, { name, path: previous.path, untilMs: atMs }].slice(-FORMER_FIELDS_MAX);
}
