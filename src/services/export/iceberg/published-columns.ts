/**
 * Decides which typed columns a version of a table shows, so that no reader takes a value that is still to come for a null. Pure.
 *
 * - A column joins the schema only when its backfill has ended. Until then the files have it, and a query that names it fails.
 *   If it replaces a column of another type, the table shows that one meanwhile.
 * - A reader that follows the snapshots reads each appended file by field ids, and gets null for an id that the file lacks. So the snapshot
 *   that drops an id, or that adds a backfilled one, has no parent. Such a reader fails there, whichever operations it skips.
 *   Nor has a snapshot that fills the shown columns again, because the appended files have their earlier values (`next-version.ts`).
 */
import type { Snapshot, TableVersion } from "./table-metadata.ts";
import { type TableColumns, tableSchemaOf } from "./table-schema.ts";

/** A schema that lacks columns needs an id of its own, which is this much above that of the whole list. Iceberg's ids have 32 bits. */
const PARTIAL_SCHEMA_ID_OFFSET = 1_000_000_000;

type History = Pick<TableVersion, "snapshots" | "schemas">;

export function isPartialSchema(schemaId: number): boolean {
  return schemaId >= PARTIAL_SCHEMA_ID_OFFSET;
}

/** Returns the id of the list of columns from which a table's schema was made. */
export function listIdOf(schemaId: number): number {
  return schemaId % PARTIAL_SCHEMA_ID_OFFSET;
}

/** Whether a table with this schema needs no commit for its columns. */
export function isSchemaCurrent(schemaId: number, columns: TableColumns): boolean {
  return schemaId === columns.schemaId || (columns.isFilling === true && schemaId === columns.schemaId + PARTIAL_SCHEMA_ID_OFFSET);
}

/** Returns the columns for the version after `base`. */
export function publishedColumns(columns: TableColumns, base: History | null): TableColumns {
  if (columns.isFilling !== true) return columns;
  const knownIds = fieldIdsOf(base, base?.snapshots.at(-1));
  if (columns.list.every(({ id }) => knownIds.includes(id))) return columns;
  const list = columns.list.flatMap((column) => {
    if (knownIds.includes(column.id)) return [column];
    const shown = columns.replaced?.find(({ id, successorId }) => successorId === column.id && knownIds.includes(id));
    return shown === undefined ? [] : [{ ...column, id: shown.id, type: shown.type }];
  });
  return { ...columns, list, schemaId: columns.schemaId + PARTIAL_SCHEMA_ID_OFFSET };
}

/** Whether the snapshot after `parent`, which has these published columns, must not name it as its parent. */
export function endsAncestry(base: History | null, parent: Snapshot, columns: TableColumns): boolean {
  const before = fieldIdsOf(base, parent);
  const after = tableSchemaOf(columns).fields.map(({ id }) => id);
  if (before.some((id) => !after.includes(id))) return true;
  return isPartialSchema(parent["schema-id"]) && after.length > before.length && hasRows(parent);
}

export function hasRows({ summary }: Snapshot): boolean {
  return Number(summary["total-records"]) > 0;
}

function fieldIdsOf(table: History | null, snapshot: Snapshot | undefined): number[] {
  const schema = table?.schemas.find((each) => each["schema-id"] === snapshot?.["schema-id"]);
  return schema?.fields.map(({ id }) => id) ?? [];
}
