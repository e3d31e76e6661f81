/**
 * Decides whether the relay can work under row-level security. A policy hides rows without an error, so they would never be sent, or be
 * sent and never deleted. Only the constant `true` is certain to hide none, so no other condition counts.
 */
import type { OutboxTable } from "./tables.ts";

/** The values of `pg_policy.polcmd` for SELECT, UPDATE and DELETE. */
const COMMANDS = "'{r,w,d}'::\"char\"[]";

/** These two are conditions on a row of `pg_policy`. The role 0 is PUBLIC. */
const APPLIES_TO_ROLE = "EXISTS (SELECT FROM unnest(polroles) AS role WHERE role = 0 OR pg_has_role(role, 'USAGE'))";
const ALLOWS_EVERY_ROW =
  "(coalesce(pg_get_expr(polqual, polrelid), 'true') = 'true' AND coalesce(pg_get_expr(polwithcheck, polrelid), 'true') = 'true')";

/** Returns the condition that the role has a permissive policy for every row and command. `table` is an expression for an oid. */
export function hasOpenPolicies(table: string): string {
  return `NOT EXISTS (
    SELECT FROM unnest(${COMMANDS}) AS command WHERE NOT EXISTS (
      SELECT FROM pg_policy
      WHERE polrelid = ${table} AND polpermissive AND polcmd IN ('*', command) AND polqual IS NOT NULL
        AND ${ALLOWS_EVERY_ROW} AND ${APPLIES_TO_ROLE}
    )
  )`;
}

/** Returns a query for the names of the restrictive policies that could hide a row from the role. */
export function hidingPolicies(table: string): string {
  return `SELECT quote_ident(polname) FROM pg_policy
    WHERE polrelid = ${table} AND NOT polpermissive AND (polcmd = '*' OR polcmd = ANY (${COMMANDS}))
      AND NOT ${ALLOWS_EVERY_ROW} AND ${APPLIES_TO_ROLE}`;
}

/**
 * Returns statements after which the transaction either reaches every row of the tables, or fails when it uses them: with `row_security`
 * off, a table whose policies apply causes an error. The lock comes first, so that no policy changes after the check.
 */
export function rowSecurityGuard(tables: readonly OutboxTable[]): string {
  const hidesNothing = `${hasOpenPolicies("target")} AND NOT EXISTS (${hidingPolicies("target")})`;
  return `LOCK ${tables.join(", ")} IN ACCESS SHARE MODE;
    SELECT set_config('row_security', bool_and(${hidesNothing})::text, true)
    FROM unnest('{${tables.join()}}'::regclass[]) AS target WHERE row_security_active(target) HAVING count(*) > 0;`;
}
