/**
 * Decides whether a data file is *plain*: read by itself, with the columns in its path, it gives the rows that its table gives. The one
 * difference allowed is that a column which was added later is absent instead of null.
 */
import type { Partitions } from "../input/file-names.ts";
import type { StoredColumn } from "../parquet/stored-columns.ts";
import type { TableColumn, TableFile } from "./table-contents.ts";

export interface FoundFile {
  readonly columns: readonly StoredColumn[];
  /** What the import would add to each row from the names of the file's directories. */
  readonly partitions: Partitions;
  /** The columns of those directories that lie inside the table. The others are the user's own. */
  readonly innerColumns: readonly string[];
}

/** Returns why the file is not plain, as words that follow its name, or null if it is. Pure. */
export function findMisreading(found: FoundFile, file: TableFile, columns: readonly TableColumn[]): string | null {
  return compareColumns(found.columns, columns, "") ?? comparePartitions(found, file, columns);
}

function compareColumns(stored: readonly StoredColumn[], columns: readonly TableColumn[], prefix: string): string | null {
  for (const { name, id, isDate, children } of stored) {
    const quoted = JSON.stringify(prefix + name);
    const column = columns.find((each) => (id === null || each.id === null ? each.storedNames.includes(name) : each.id === id));
    if (column === undefined) return `has a column ${quoted} that its table has dropped or does not know`;
    if (column.name !== name) return `has a column ${quoted} that its table calls ${JSON.stringify(prefix + column.name)}`;
    const isSameKind = isDate === column.isDate && Math.sign(children.length) === Math.sign(column.children.length);
    if (!isSameKind) return `has a column ${quoted} of another type than in its table`;
    const problem = compareColumns(children, column.children, `${prefix}${name}.`);
    if (problem !== null) return problem;
  }
  const filled = columns.find(({ name, hasDefault }) => hasDefault && !stored.some((each) => each.name === name));
  return filled === undefined ? null : `lacks the column ${JSON.stringify(prefix + filled.name)}, for which its table has a default`;
}

function comparePartitions(found: FoundFile, { partitionValues }: TableFile, columns: readonly TableColumn[]): string | null {
  const isAbsent = (column: string): boolean => !found.columns.some(({ name }) => name === column);
  const added = found.partitions.filter(([column]) => isAbsent(column));
  for (const [column, value] of added) {
    const quoted = JSON.stringify(column);
    if (columns.some(({ name }) => name === column)) {
      if (value !== partitionValues.get(column)) return `has a value for ${quoted} in its path that its table does not confirm`;
    } else if (found.innerColumns.includes(column)) return `has ${quoted} in its path, which is not a column of its table`;
  }
  const lacking = partitionValues.keys().find((column) => isAbsent(column) && !added.some(([name]) => name === column));
  return lacking === undefined ? null : `has the partition's column ${JSON.stringify(lacking)} neither in its rows nor in its path`;
}
