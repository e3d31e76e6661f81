/** Finds the roles that can change one of the outbox's tables, for `pico doctor`. */
import type { OutboxConnection } from "./outbox-connection.ts";
import type { OutboxTable } from "./tables.ts";

export const EVERY_ROLE = "PUBLIC";

/** One way in which a role can write. All names are quoted if SQL needs that. */
export interface Writer {
  /** It may be `EVERY_ROLE`. */
  readonly role: string;
  /** The role itself, or one that it is a member of, directly or not. */
  readonly holder: string;
  /** What the holder has: privileges on the table or on any column, `owner` or `superuser`. */
  readonly rights: readonly string[];
  /** The direct membership that leads to the holder. Null if there is none, as for the role's own rights. */
  readonly parent: string | null;
}

/**
 * A member counts even if it does not inherit, because it can use SET ROLE. A trigger can write with the rights of others, so that
 * privilege counts too. Rejects with `database_failed`.
 */
export function listWriters(connection: OutboxConnection, table: OutboxTable): Promise<Writer[]> {
  return connection.query<Writer>(`
    WITH target AS (SELECT oid, relowner, relacl FROM pg_class WHERE oid = '${table}'::regclass),
    lists AS (SELECT relacl AS acl FROM target UNION ALL SELECT attacl FROM pg_attribute, target WHERE attrelid = target.oid AND NOT attisdropped),
    rights (holder, name) AS (
      SELECT grantee, privilege_type FROM lists, aclexplode(acl), target
      WHERE privilege_type IN ('INSERT', 'UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER') AND grantee <> relowner
      UNION SELECT relowner, 'owner' FROM target
      UNION SELECT oid, 'superuser' FROM pg_roles WHERE rolsuper
      UNION SELECT oid, 'all data' FROM pg_roles WHERE rolname = 'pg_write_all_data'
    ),
    holders AS (SELECT holder, json_agg(name ORDER BY name) AS rights FROM rights GROUP BY holder)
    SELECT '${EVERY_ROLE}' AS role, '${EVERY_ROLE}' AS holder, rights, NULL AS parent FROM holders WHERE holder = 0
    UNION ALL
    (
      SELECT quote_ident(rolname), holder::regrole::text, rights, (
        SELECT min(roleid::regrole::text) FROM pg_auth_members
        WHERE member = pg_roles.oid AND member <> holder AND pg_has_role(roleid, holder, 'MEMBER')
      )
      FROM pg_roles JOIN holders ON holder = pg_roles.oid OR (holder <> 0 AND NOT rolsuper AND pg_has_role(pg_roles.oid, holder, 'MEMBER'))
      WHERE rolname <> 'pg_write_all_data'
      ORDER BY 1, 2
    )`);
}
