/** Checks the application's database of `--outbox`: the connection, both tables, the role's rights, the indexes and the state's row. */
import { countStateRows, inspectTable, type OutboxTable, type TableInspection } from "../../../io/sql/outbox/inspect.ts";
import { OutboxConnection } from "../../../io/sql/outbox/outbox-connection.ts";
import { OUTBOX_PRIVILEGES } from "../../../io/sql/outbox/tables.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { Settings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";

const COLUMNS: Readonly<Record<OutboxTable, Readonly<Record<string, string>>>> = {
  pico_outbox: {
    id: "bigint",
    stream: "text",
    key: "text",
    body: "text",
    headers: "jsonb",
    created_at: "timestamp with time zone",
    error: "text",
  },
  pico_outbox_state: { producer: "uuid", epoch: "bigint", open: "jsonb" },
};

/** How Postgres prints the conditions of the indexes that hold the waiting and the failed rows. */
const WAITING_CONDITION = "(error IS NULL)";
const FAILED_CONDITION = "(error IS NOT NULL)";

export async function* checkOutbox({ outbox }: Pick<Settings, "outbox">, clock: Clock): AsyncGenerator<Finding, void, undefined> {
  if (outbox === undefined) return;
  const connection = new OutboxConnection(outbox.config, clock);
  try {
    const rows = await inspectTable(connection, "pico_outbox");
    const state = await inspectTable(connection, "pico_outbox_state");
    const tables = [rows, state];
    yield { level: "ok", what: "outbox", detail: `${connection.location} is reachable, and accepts writes` };
    yield* toFindings("outbox tables", "fail", tables.flatMap(tableProblems), "both exist, with their columns");
    if (!rows.isVisible || !state.isVisible) return;
    const granted = `${rows.role} has ${OUTBOX_PRIVILEGES.join(", ")} on both tables`;
    yield* toFindings("outbox rights", "fail", tables.flatMap(rightProblems), granted);
    yield* toFindings("outbox indexes", "warn", indexProblems(rows), "pico_outbox has all three");
    if (state.hasRowSecurity || state.missingPrivileges.includes("SELECT")) return;
    yield* toFindings("outbox state", "fail", stateProblems(await countStateRows(connection)), "pico_outbox_state has its row");
  } catch (error) {
    yield { level: "fail", what: "outbox", detail: messageOf(error) };
  } finally {
    connection.close();
  }
}

function toFindings(what: string, level: Finding["level"], problems: readonly string[], otherwise: string): readonly Finding[] {
  return problems.length === 0 ? [{ level: "ok", what, detail: otherwise }] : problems.map((detail) => ({ level, what, detail }));
}

function tableProblems({ name, role, isVisible, schemas: [schema], columns }: TableInspection): readonly string[] {
  if (schema === undefined) return [`${name} does not exist; create it with the SQL that pico outbox sql prints`];
  if (!isVisible) {
    const remedy = `put ${schema} on the role's search_path, and run GRANT USAGE ON SCHEMA ${schema} TO ${role}`;
    return [`${name} is in the schema ${schema}, where ${role} does not find it; ${remedy}`];
  }
  return Object.entries(COLUMNS[name]).flatMap(([column, wanted]) => {
    const found = columns[column];
    if (found === undefined) return [`${name} has no column ${column}; add it as pico outbox sql prints it`];
    // Some ORMs declare every text this way.
    if (found === wanted || (wanted === "text" && found === "character varying")) return [];
    return [`${name}.${column} has the type ${found}; run ALTER TABLE ${name} ALTER ${column} TYPE ${wanted} USING ${column}::${wanted}`];
  });
}

function rightProblems({ name, role, missingPrivileges, hasRowSecurity }: TableInspection): readonly string[] {
  const problems: string[] = [];
  const missing = missingPrivileges.join(", ");
  if (missing !== "") problems.push(`${role} lacks ${missing} on ${name}; run GRANT ${missing} ON ${name} TO ${role}`);
  if (hasRowSecurity) {
    const remedy = `give the role BYPASSRLS, or run ALTER TABLE ${name} DISABLE ROW LEVEL SECURITY`;
    problems.push(`row-level security could hide rows of ${name} from ${role}; ${remedy}`);
  }
  return problems;
}

function indexProblems({ idIndexes }: TableInspection): readonly string[] {
  const problems: string[] = [];
  if (!idIndexes.includes(null)) {
    problems.push("pico_outbox has no primary key, so the relay reads the whole table; run ALTER TABLE pico_outbox ADD PRIMARY KEY (id)");
  }
  if (!idIndexes.includes(WAITING_CONDITION)) {
    const remedy = "run CREATE INDEX CONCURRENTLY ON pico_outbox (id) WHERE error IS NULL";
    problems.push(`pico_outbox has no index of its waiting rows, so each poll reads all failed ones; ${remedy}`);
  }
  if (!idIndexes.includes(FAILED_CONDITION)) {
    const remedy = "run CREATE INDEX CONCURRENTLY ON pico_outbox (id) WHERE error IS NOT NULL";
    problems.push(`pico_outbox has no index of its failed rows, so the status and the metrics read all waiting ones; ${remedy}`);
  }
  return problems;
}

function stateProblems(rowCount: number): readonly string[] {
  if (rowCount === 1) return [];
  if (rowCount === 0) return ["pico_outbox_state has no row; run INSERT INTO pico_outbox_state DEFAULT VALUES"];
  return [`pico_outbox_state has ${formatCount(rowCount, "row")} instead of one; delete all but the one with the highest epoch`];
}
