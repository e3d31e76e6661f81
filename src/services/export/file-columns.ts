/** Returns the typed columns that a file gets, from the entry of its stream or topic. Pure. */
import { NO_COLUMNS, NO_WIDENING, type TableExport } from "../../metadata/state/table-export.ts";
import type { FileColumn } from "./formats/column-extractor.ts";

export function columnsOfNewFile({ columns = NO_COLUMNS, formerFields = [], widening = NO_WIDENING }: TableExport): FileColumn[] {
  return columns.list.map((column) => ({
    ...column,
    autoWiden: widening.columnIds.includes(column.id),
    formerFields: formerFields.filter(({ name }) => name === column.name),
  }));
}

/**
 * A column that is being widened is there twice, because the table has the narrow one until the backfill has finished. Engines find both
 * by their ids. The narrow one gets a name that no typed column can have.
 */
export function columnsOfBackfill({ columns = NO_COLUMNS, formerColumns = [], widening = NO_WIDENING }: TableExport): FileColumn[] {
  return columns.list.flatMap((column): FileColumn[] => {
    const former = formerColumns.filter(({ successorId }) => successorId === column.id);
    const wider = widening.pending.find(({ name }) => name === column.name);
    if (wider === undefined) return [{ ...column, autoWiden: widening.columnIds.includes(column.id), former }];
    return [
      { ...wider, autoWiden: widening.columnIds.includes(wider.id), former: [column, ...former] },
      { ...column, name: `_${column.id}`, former },
    ];
  });
}

/** Returns the columns that keep every value of a table's file when its rows are copied. A stale file may have those of former columns. */
export function columnsOfCopy(scope: TableExport, isStale: boolean): FileColumn[] {
  const columns = columnsOfBackfill(scope);
  const formerTypes = new Map(isStale ? scope.formerColumns?.map(({ id, type }) => [id, type]) : []);
  for (const { id } of columns) formerTypes.delete(id);
  return [...columns, ...Array.from(formerTypes, ([id, type]) => ({ id, type, name: `_${id}`, path: "" }))];
}
