/** Reads what the catalog says about the outbox's tables, for `pico doctor`. Each function rejects with `database_failed`. */
import { assert } from "../../../lib/assert.ts";
import type { OutboxConnection } from "./outbox-connection.ts";
import { OUTBOX_PRIVILEGES, type OUTBOX_TABLES } from "./tables.ts";

export type OutboxTable = (typeof OUTBOX_TABLES)[number];

export interface TableInspection {
  readonly name: OutboxTable;
  /** The connection's role, quoted if SQL needs that. */
  readonly role: string;
  /** Whether the role finds the table on its search path. */
  readonly isVisible: boolean;
  /** The schemas that have a table of this name, quoted likewise. */
  readonly schemas: readonly string[];
  /** The type of each column, without a length or precision. */
  readonly columns: Readonly<Record<string, string>>;
  /** The usable indexes that begin with the column `id`: the condition of each partial one, and null for the others. */
  readonly idIndexes: readonly (string | null)[];
  readonly missingPrivileges: readonly string[];
  readonly hasRowSecurity: boolean;
}

export async function inspectTable(connection: OutboxConnection, name: OutboxTable): Promise<TableInspection> {
  const [found] = await connection.query<Omit<TableInspection, "name">>(`
    SELECT quote_ident(current_user) AS role,
      target IS NOT NULL AS "isVisible",
      to_json(ARRAY(SELECT relnamespace::regnamespace::text FROM pg_class WHERE relname = '${name}' ORDER BY 1)) AS schemas,
      (
        SELECT coalesce(json_object_agg(attname, format_type(atttypid, NULL)), '{}') FROM pg_attribute
        WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
      ) AS columns,
      to_json(ARRAY(
        SELECT pg_get_expr(indpred, indrelid) FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
        WHERE indrelid = target AND indisvalid AND attname = 'id'
      )) AS "idIndexes",
      to_json(ARRAY(
        SELECT privilege FROM unnest('{${OUTBOX_PRIVILEGES.join()}}'::text[]) AS privilege WHERE NOT has_table_privilege(target, privilege)
      )) AS "missingPrivileges",
      coalesce(row_security_active(target), false) AS "hasRowSecurity"
    FROM (SELECT to_regclass('${name}')::oid AS target) AS lookup`);
  assert(found !== undefined, "the lookup has one row");
  return { ...found, name };
}

export async function countStateRows(connection: OutboxConnection): Promise<number> {
  const [found] = await connection.query<{ count: number }>("SELECT count(*) FROM pico_outbox_state");
  return found?.count ?? 0;
}
