/** Checks who may use the outbox's tables: the node's role must reach every row, and the application's end users must write none. */
import type { TableInspection } from "../../../io/sql/outbox/inspect.ts";
import { END_USER_ROLES, OUTBOX_POLICY, type OutboxTable } from "../../../io/sql/outbox/tables.ts";
import { EVERY_ROLE, type Writer } from "../../../io/sql/outbox/writers.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { Finding } from "./finding.ts";

const LISTED_ROLES_MAX = 100;

export function rightProblems(table: TableInspection): readonly string[] {
  const { name, role, missingPrivileges, hasRowSecurity } = table;
  const problems: string[] = [];
  const missing = missingPrivileges.join(", ");
  if (missing !== "") problems.push(`${role} lacks ${missing} on ${name}; run GRANT ${missing} ON ${name} TO ${role}`);
  return hasRowSecurity ? [...problems, ...policyProblems(table)] : problems;
}

function policyProblems({ name, role, policies, hasOpenPolicies, hidingPolicies }: TableInspection): readonly string[] {
  const problems: string[] = [];
  if (!hasOpenPolicies) {
    const remedy = `run CREATE POLICY ${freePolicyName(policies)} ON ${name} TO ${role} USING (true)`;
    problems.push(`row-level security could hide rows of ${name} from ${role}; ${remedy}`);
  }
  for (const policy of hidingPolicies) {
    const remedy = `limit it to other roles with ALTER POLICY ${policy} ON ${name} TO ..., or run ALTER ROLE ${role} BYPASSRLS`;
    problems.push(`the restrictive policy ${policy} could hide rows of ${name} from ${role}; ${remedy}`);
  }
  return problems;
}

function freePolicyName(taken: readonly string[]): string {
  let name = OUTBOX_POLICY;
  for (let number = 2; taken.includes(name); number++) name = `${OUTBOX_POLICY}_${number}`;
  return name;
}

/** Lists the table's writers, and warns of those that stand for end users. */
export function writerFindings(table: OutboxTable, writers: readonly Writer[]): readonly Finding[] {
  const what = "outbox writers";
  const warnings = writers.flatMap((writer) => endUserWarning(table, writer) ?? []);
  return [
    ...warnings.map((detail): Finding => ({ level: "warn", what, detail })),
    { level: warnings.length === 0 ? "ok" : "warn", what, detail: `${table} can be written by ${describeWriters(writers)}` },
  ];
}

function describeWriters(writers: readonly Writer[]): string {
  const ways = Map.groupBy(writers, ({ role }) => role);
  const roles = Array.from(ways, ([role, ofRole]) => `${role} (${ofRole.map(describeWay).join(", ")})`);
  const omittedCount = roles.length - LISTED_ROLES_MAX;
  const listed = roles.slice(0, LISTED_ROLES_MAX).join(", ");
  return omittedCount > 0 ? `${listed} and ${formatCount(omittedCount, "more role")}` : listed;
}

function describeWay({ role, holder, rights }: Writer): string {
  return holder === role ? rights.join(", ") : `through ${holder}`;
}

function endUserWarning(table: OutboxTable, { role, holder, parent }: Writer): string | null {
  if (role !== EVERY_ROLE && !END_USER_ROLES.includes(role)) return null;
  const problem =
    role === EVERY_ROLE
      ? `every role can write to ${table}; grant INSERT on pico_outbox to the application's role alone, and`
      : `${role} can write to ${table}, and a data API gives that role to end users; unless you intend that and a policy limits them,`;
  const remedy = parent === null ? `REVOKE ALL ON ${table} FROM ${holder} CASCADE` : `REVOKE ${parent} FROM ${role}`;
  return `${problem} run ${remedy}`;
}
