/** Returns the typed columns that a file gets, from the entry of its stream or topic. Pure. */
import { isFilledByBackfill, NO_COLUMNS, NO_WIDENING, type TableExport } from "../../metadata/state/table-export.ts";
import type { FileColumn } from "./formats/column-extractor.ts";

export function columnsOfPlainFile({ columns = NO_COLUMNS, formerFields = [], widening = NO_WIDENING }: TableExport): FileColumn[] {
  return columns.list.map((column) => ({
    ...column,
    autoWiden: widening.columnIds.includes(column.id),
    formerFields: formerFields.filter(({ name }) => name === column.name),
  }));
}

export function columnsOfNewRows(scope: TableExport): FileColumn[] {
  return columnsOfPlainFile(scope).flatMap((column) => [column, ...replacedBy(column, scope)]);
}

/**
 * A column that is being widened or gets another type is there twice, because the table has the earlier one until the backfill has
 * finished. Engines find both by their ids.
 */
export function columnsOfBackfill(scope: TableExport): FileColumn[] {
  const { columns = NO_COLUMNS, formerColumns = [], widening = NO_WIDENING } = scope;
  const all = columns.list.flatMap((column): FileColumn[] => {
    const former = formerColumns.filter(({ successorId }) => successorId === column.id);
    const wider = widening.pending.find(({ name }) => name === column.name);
    const replaced = replacedBy(column, scope);
    if (wider === undefined) return [{ ...column, autoWiden: widening.columnIds.includes(column.id), former }, ...replaced];
    return [
      { ...wider, autoWiden: widening.columnIds.includes(wider.id), former: [column, ...former] },
      { ...column, name: reservedNameOf(column.id), former },
      ...replaced,
    ];
  });
  return all.map((column) => ({ ...column, isKept: !isFilledByBackfill(scope, column.id) }));
}

/** Returns the columns that keep every value of a table's file when its rows are copied. A stale file may have those of former columns. */
export function columnsOfCopy(scope: TableExport, isStale: boolean): FileColumn[] {
  const columns = columnsOfBackfill(scope);
  const formerTypes = new Map(isStale ? scope.formerColumns?.map(({ id, type }) => [id, type]) : []);
  for (const { id } of columns) formerTypes.delete(id);
  return [...columns, ...Array.from(formerTypes, ([id, type]) => ({ id, type, name: reservedNameOf(id), path: "" }))];
}

/** Returns the columns that the table may still show in the place of this one. */
function replacedBy(column: FileColumn, { backfillDetails }: TableExport): FileColumn[] {
  const replaced = backfillDetails?.replacedColumns.filter(({ successorId }) => successorId === column.id) ?? [];
  return replaced.map(({ id, type }) => ({ ...column, id, type, name: reservedNameOf(id), autoWiden: false }));
}

/** No typed column can have this name. */
function reservedNameOf(columnId: number): string {
  return `_${columnId}`;
}
