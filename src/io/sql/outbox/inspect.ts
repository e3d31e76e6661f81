/** Reads what the catalog says about the outbox's tables, for `pico doctor`. Each function rejects with `database_failed`. */
import { assert } from "../../../lib/assert.ts";
import type { OutboxConnection } from "./outbox-connection.ts";
import { hasOpenPolicies, hidingPolicies } from "./row-security.ts";
import { OUTBOX_PRIVILEGES, type OutboxTable } from "./tables.ts";

export interface Column {
  /** Without a length or precision. */
  readonly type: string;
  readonly hasLengthLimit: boolean;
  readonly isNullable: boolean;
  readonly hasDefault: boolean;
}

export interface IdSequence {
  readonly name: string;
  readonly cache: number;
  readonly increment: number;
}

export interface ForeignKey {
  readonly name: string;
  /** The table that has it. */
  readonly table: string;
}

/** All names are quoted if SQL needs that. */
export interface TableInspection {
  readonly name: OutboxTable;
  /** The connection's role. */
  readonly role: string;
  /** Where the role finds the table on its search path, or null if it does not. */
  readonly schema: string | null;
  /** Whether it is found only because the search path has `$user`, which is another schema for each role. */
  readonly isInRoleSchema: boolean;
  /** The schemas that have a table of this name. */
  readonly schemas: readonly string[];
  readonly columns: Readonly<Record<string, Column>>;
  /** The sequences that fill the column `id`. */
  readonly idSequences: readonly IdSequence[];
  /** The usable indexes that begin with the column `id`: the condition of each partial one, and null for the others. */
  readonly idIndexes: readonly (string | null)[];
  readonly missingPrivileges: readonly string[];
  /** Whether the table's policies apply to the role. */
  readonly hasRowSecurity: boolean;
  readonly policies: readonly string[];
  /** Whether permissive policies let the role read, update and delete every row. */
  readonly hasOpenPolicies: boolean;
  /** The restrictive policies that could still hide a row from it. */
  readonly hidingPolicies: readonly string[];
  readonly isUnlogged: boolean;
  /** Those that point to this table. */
  readonly foreignKeys: readonly ForeignKey[];
  /** The enabled triggers that run before the UPDATE or DELETE of a row. */
  readonly triggers: readonly string[];
  /** The enabled rules on UPDATE or DELETE. */
  readonly rules: readonly string[];
}

/** Bits of `pg_trigger.tgtype`. */
const BEFORE_EACH_ROW = 1 | 2;
const ON_DELETE_OR_UPDATE = 8 | 16;

export async function inspectTable(connection: OutboxConnection, name: OutboxTable): Promise<TableInspection> {
  const [found] = await connection.query<Omit<TableInspection, "name">>(`
    SELECT quote_ident(current_user) AS role,
      relnamespace::regnamespace::text AS schema,
      coalesce(relnamespace::regnamespace::text = quote_ident(current_user) AND current_setting('search_path') LIKE '%$user%', false)
        AS "isInRoleSchema",
      to_json(ARRAY(
        SELECT relnamespace::regnamespace::text FROM pg_class WHERE relname = '${name}' AND relpersistence <> 't' ORDER BY 1
      )) AS schemas,
      (
        SELECT coalesce(json_object_agg(attname, json_build_object(
          'type', format_type(atttypid, NULL), 'hasLengthLimit', atttypmod >= 0, 'isNullable', NOT attnotnull, 'hasDefault', atthasdef
        )), '{}') FROM pg_attribute
        WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
      ) AS columns,
      to_json(ARRAY(
        SELECT json_build_object('name', seqrelid::regclass::text, 'cache', seqcache, 'increment', seqincrement)
        FROM pg_sequence, pg_attribute
        WHERE attrelid = target AND attname = 'id' AND seqrelid IN (
          SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refobjid = target AND refobjsubid = attnum
          UNION
          SELECT refobjid FROM pg_depend JOIN pg_attrdef ON classid = 'pg_attrdef'::regclass AND objid = pg_attrdef.oid
          WHERE adrelid = target AND adnum = attnum
        )
      )) AS "idSequences",
      to_json(ARRAY(
        SELECT pg_get_expr(indpred, indrelid) FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
        WHERE indrelid = target AND indisvalid AND attname = 'id'
      )) AS "idIndexes",
      to_json(ARRAY(
        SELECT privilege FROM unnest('{${OUTBOX_PRIVILEGES.join()}}'::text[]) AS privilege WHERE NOT has_table_privilege(target, privilege)
      )) AS "missingPrivileges",
      coalesce(row_security_active(target), false) AS "hasRowSecurity",
      to_json(ARRAY(SELECT quote_ident(polname) FROM pg_policy WHERE polrelid = target)) AS policies,
      ${hasOpenPolicies("target")} AS "hasOpenPolicies",
      to_json(ARRAY(${hidingPolicies("target")} ORDER BY 1)) AS "hidingPolicies",
      coalesce(relpersistence = 'u', false) AS "isUnlogged",
      to_json(ARRAY(
        SELECT json_build_object('name', quote_ident(conname), 'table', conrelid::regclass::text) FROM pg_constraint
        WHERE confrelid = target AND conparentid = 0 ORDER BY conname
      )) AS "foreignKeys",
      to_json(ARRAY(
        SELECT quote_ident(tgname) FROM pg_trigger
        WHERE tgrelid = target AND tgenabled IN ('O', 'A')
          AND tgtype & ${BEFORE_EACH_ROW} = ${BEFORE_EACH_ROW} AND tgtype & ${ON_DELETE_OR_UPDATE} <> 0
        ORDER BY 1
      )) AS triggers,
      to_json(ARRAY(
        SELECT quote_ident(rulename) FROM pg_rewrite WHERE ev_class = target AND ev_enabled IN ('O', 'A') AND ev_type IN ('2', '4') ORDER BY 1
      )) AS rules
    FROM (SELECT to_regclass('${name}')::oid AS target) AS lookup LEFT JOIN pg_class ON pg_class.oid = target`);
  assert(found !== undefined, "the lookup has one row");
  return { ...found, name };
}

export async function countStateRows(connection: OutboxConnection): Promise<number> {
  const [found] = await connection.query<{ count: number }>("SELECT count(*) FROM pico_outbox_state", ["pico_outbox_state"]);
  return found?.count ?? 0;
}

export async function readEncoding(connection: OutboxConnection): Promise<string> {
  const [found] = await connection.query<{ encoding: string }>("SELECT current_setting('server_encoding') AS encoding");
  assert(found !== undefined, "a query without FROM returns a row");
  return found.encoding;
}
