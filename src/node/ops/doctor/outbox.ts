/** Checks the application's database of `--outbox`: the connection, both tables and what is attached to them, the roles' rights and the state's row. */
import { countStateRows, inspectTable, readEncoding, type TableInspection } from "../../../io/sql/outbox/inspect.ts";
import { OutboxConnection } from "../../../io/sql/outbox/outbox-connection.ts";
import { OUTBOX_PRIVILEGES, type OutboxTable } from "../../../io/sql/outbox/tables.ts";
import { listWriters } from "../../../io/sql/outbox/writers.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import type { Settings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";
import { rightProblems, writerFindings } from "./outbox-access.ts";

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
    const problems = [...tables.flatMap(tableProblems), ...tables.flatMap(definitionProblems), ...errorColumnProblems(rows)];
    yield* toFindings("outbox tables", "fail", problems, `the node reads ${rows.schema}.pico_outbox, and both tables have their columns`);
    if (rows.schema === null || state.schema === null) return;
    const warnings = [
      ...schemaWarnings(rows, state),
      ...nullWarnings(rows),
      ...tables.flatMap(triggerWarnings),
      ...encodingWarnings(await readEncoding(connection)),
    ];
    for (const detail of warnings) yield { level: "warn", what: "outbox tables", detail };
    const granted = `${rows.role} has ${OUTBOX_PRIVILEGES.join(", ")} on both tables`;
    yield* toFindings("outbox rights", "fail", tables.flatMap(rightProblems), granted);
    for (const { name } of tables) yield* writerFindings(name, await listWriters(connection, name));
    yield* toFindings("outbox indexes", "warn", indexProblems(rows), "pico_outbox has all three");
    if (rightProblems(state).length > 0) return;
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

function tableProblems({ name, role, schema, schemas, columns }: TableInspection): readonly string[] {
  const [first] = schemas;
  if (first === undefined) return [`${name} does not exist; create it with the SQL that pico outbox sql prints`];
  if (schema === null) {
    const remedy = `name it with ?schema= in --outbox, and run GRANT USAGE ON SCHEMA ${first} TO ${role}`;
    return [`${name} is in the schema ${first}, where ${role} does not find it; ${remedy}`];
  }
  return Object.entries(COLUMNS[name]).flatMap(([column, wanted]) => {
    const found = columns[column]?.type;
    if (found === undefined) return [`${name} has no column ${column}; add it as pico outbox sql prints it`];
    // Some ORMs declare every text this way.
    if (found === wanted || (wanted === "text" && found === "character varying")) return [];
    return [`${name}.${column} has the type ${found}; run ALTER TABLE ${name} ALTER ${column} TYPE ${wanted} USING ${column}::${wanted}`];
  });
}

/** Finds what would lose or reorder rows, or keep the relay from deleting them. */
function definitionProblems({ name, isUnlogged, idSequences, foreignKeys, rules }: TableInspection): readonly string[] {
  const problems: string[] = [];
  if (isUnlogged) problems.push(`${name} is unlogged, so a crash or a failover empties it; run ALTER TABLE ${name} SET LOGGED`);
  for (const sequence of idSequences.filter(({ cache, increment }) => cache > 1 || increment < 0)) {
    const problem = `the sequence ${sequence.name} has CACHE ${sequence.cache} and INCREMENT ${sequence.increment}, so rows are sent out of order`;
    problems.push(`${problem}; run ALTER SEQUENCE ${sequence.name} CACHE 1 INCREMENT 1`);
  }
  for (const key of foreignKeys) {
    const problem = `the foreign key ${key.name} of ${key.table} points to ${name}, so deleting a sent row fails or changes ${key.table}`;
    problems.push(`${problem}; run ALTER TABLE ${key.table} DROP CONSTRAINT ${key.name}`);
  }
  for (const rule of rules) problems.push(`the rule ${rule} rewrites the relay's changes to ${name}; run DROP RULE ${rule} ON ${name}`);
  return problems;
}

function errorColumnProblems({ columns: { error } }: TableInspection): readonly string[] {
  const problems: string[] = [];
  if (error?.hasLengthLimit) {
    problems.push(
      "pico_outbox.error has a length limit, so one bad row can hold up all; run ALTER TABLE pico_outbox ALTER error TYPE text",
    );
  }
  if (error !== undefined && (error.hasDefault || !error.isNullable)) {
    const remedy = "run ALTER TABLE pico_outbox ALTER error DROP DEFAULT, ALTER error DROP NOT NULL";
    problems.push(`pico_outbox.error has a default or is NOT NULL, but only rows without an error are sent; ${remedy}`);
  }
  return problems;
}

/** The application has a search path of its own, which the node cannot see. */
function schemaWarnings(rows: TableInspection, state: TableInspection): readonly string[] {
  const warnings: string[] = [];
  const others = rows.schemas.filter((schema) => schema !== rows.schema);
  if (others.length > 0) {
    const problem = `the node reads ${rows.schema}.pico_outbox, and never sends the rows of pico_outbox in ${others.join(", ")}`;
    warnings.push(`${problem}; drop the tables that the application does not use, or name its schema with ?schema= in --outbox`);
  } else if (rows.isInRoleSchema) {
    const problem = `pico_outbox is in the schema ${rows.schema}, which only the role ${rows.role} searches, so the application may not find it`;
    const moves = [rows, state].map(({ schema, name }) => `ALTER TABLE ${schema}.${name} SET SCHEMA public`);
    warnings.push(`${problem}; if it does, name the schema with ?schema= in --outbox, and otherwise run ${moves.join("; ")}`);
  }
  if (rows.schema !== state.schema) {
    warnings.push(`the node reads ${rows.schema}.pico_outbox, but ${state.schema}.pico_outbox_state; keep both tables in one schema`);
  }
  return warnings;
}

function nullWarnings({ columns }: TableInspection): readonly string[] {
  const effects = { stream: "fails", created_at: "waits for a missing stream for ever" };
  return Object.entries(effects)
    .filter(([column]) => columns[column]?.isNullable)
    .map(
      ([column, effect]) =>
        `pico_outbox.${column} allows NULL, and such a row ${effect}; run ALTER TABLE pico_outbox ALTER ${column} SET NOT NULL`,
    );
}

function triggerWarnings({ name, triggers }: TableInspection): readonly string[] {
  return triggers.map((trigger) => {
    const problem = `the trigger ${trigger} can cancel or alter the relay's changes to ${name}`;
    return `${problem}; make it an AFTER trigger, or run DROP TRIGGER ${trigger} ON ${name}`;
  });
}

function encodingWarnings(encoding: string): readonly string[] {
  if (encoding !== "SQL_ASCII") return [];
  return [
    "the database has the encoding SQL_ASCII, so it accepts rows that are not UTF-8 and cannot be sent; use a database with the encoding UTF8",
  ];
}

/** The remedies name no index, because a renamed table or an invalid index may have the usual name. */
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
