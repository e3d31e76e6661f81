/** Turns a failure of the application's database into an error that says what to do. None of them is fatal to the node. */
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { connectionAdvice, serverErrorOf } from "../postgres/errors.ts";
import { LOCKED } from "./outbox-database.ts";
import { OUTBOX_POLICY, OUTBOX_PRIVILEGES, OUTBOX_TABLES } from "./tables.ts";

const LOCK_TIMEOUT = "55P03";
const NO_PRIVILEGE = "42501";
const UNREACHABLE_REMEDY = "check that the database is running, and that this node can reach the address in --outbox";
const OTHER_REMEDY = "see the database's log";
export const READ_ONLY_REMEDY = "point --outbox at the primary, or wait until it accepts writes again";
export const NO_RESPONSE = "timed out waiting for a response";
/** A commit that waits for a standby ignores the statement's timeout, and keeps its locks even after its connection has closed. */
const NO_RESPONSE_REMEDY = `${UNREACHABLE_REMEDY}. If it has a synchronous standby, check that too`;
const STATE_LOCKED_REMEDY =
  "an earlier commit of the relay is probably waiting for a synchronous standby, which pg_stat_activity shows as SyncRep. " +
  "If so, bring the standby back. Otherwise, end the transaction that has locked the row of pico_outbox_state";
const TRIGGER_REMEDY =
  "a trigger on the outbox's tables has failed. It runs with the rights and search_path of the role in --outbox, so give the role what it needs, or correct the trigger";
const OTHER_RIGHT_REMEDY = "give the role in --outbox the right that this error names";
const POLICY_REMEDY =
  "on both tables, row-level security must let the role in --outbox reach every row. It needs " +
  `CREATE POLICY ${OUTBOX_POLICY} ON the table TO the role USING (true), and no restrictive policy; pico doctor prints the statements`;
/** The server's function that raises the error. Unlike the message, it does not depend on the language. */
const ROW_SECURITY_ROUTINE = "check_enable_rls";
/** Errors in data, constraints, names and rights, and those that a function raises. */
const TRIGGER_STATES = /^(22|23|42|P0)/;

/** By SQLSTATE. */
const REMEDIES: readonly { readonly state: RegExp; readonly remedy: string }[] = [
  {
    state: /^42P01/,
    remedy:
      "create the tables with the SQL that pico outbox sql prints, in a schema on the role's search_path, or add ?schema=NAME to --outbox; " +
      "if a migration by an ORM has dropped them, also make it ignore pico_outbox*",
  },
  { state: /^(42703|42883|42804)/, remedy: "give the tables the columns that pico outbox sql prints" },
  {
    state: /^42501/,
    remedy: `GRANT ${OUTBOX_PRIVILEGES.join(", ")} ON ${OUTBOX_TABLES.join(", ")} TO the role in --outbox`,
  },
  { state: /^(42704|42602|22023|55P02)/, remedy: "check options in --outbox, and PGOPTIONS" },
  { state: /^28/, remedy: "check the user and password in --outbox, and the server's pg_hba.conf" },
  { state: /^3D000/, remedy: "name the application's database in --outbox" },
  { state: /^25006/, remedy: READ_ONLY_REMEDY },
  { state: /^53100/, remedy: "free space on the database's disk" },
  { state: /^53300/, remedy: "raise max_connections on the server, or the role's connection limit" },
  { state: /^55P03/, remedy: "end the transaction that has locked the outbox's tables; pg_locks shows it" },
  { state: /^57014/, remedy: "the database is too slow; check its load, and end old transactions so that pico_outbox can be vacuumed" },
  { state: /^(08|57P)/, remedy: UNREACHABLE_REMEDY },
];

export function outboxFailure(location: string, problem: string, remedy: string, sqlState: string | null = null): PicoError {
  const isLockedByApplication = sqlState === LOCK_TIMEOUT && remedy !== STATE_LOCKED_REMEDY;
  const details = { remedy, sqlState, what: isLockedByApplication ? LOCKED : null };
  return new PicoError("database_failed", `the outbox in ${location} cannot be used: ${problem}; ${remedy}`, details);
}

/** The driver's error is not kept as the cause, because it has the whole statement. */
export function toOutboxFailure(location: string, error: unknown): PicoError {
  if (error instanceof PicoError && error.details.remedy !== undefined) return error;
  const sqlState = serverErrorOf(error)?.state ?? null;
  return outboxFailure(location, messageOf(error), remedyFor(error, sqlState), sqlState);
}

function remedyFor(error: unknown, sqlState: string | null): string {
  if (error instanceof PicoError) return "check the files that --outbox names";
  const advice = connectionAdvice(error, sqlState ?? "");
  if (advice !== undefined) return advice;
  const message = messageOf(error);
  if (sqlState === null) return message === NO_RESPONSE ? NO_RESPONSE_REMEDY : UNREACHABLE_REMEDY;
  const context = contextOf(error);
  if (sqlState === LOCK_TIMEOUT && context.includes("pico_outbox_state")) return STATE_LOCKED_REMEDY;
  if (TRIGGER_STATES.test(sqlState) && context.includes("PL/")) return TRIGGER_REMEDY;
  if (sqlState === NO_PRIVILEGE && !message.includes("pico_outbox")) return OTHER_RIGHT_REMEDY;
  if (error instanceof Error && "routine" in error && error.routine === ROW_SECURITY_ROUTINE) return POLICY_REMEDY;
  return REMEDIES.find(({ state }) => state.test(sqlState))?.remedy ?? OTHER_REMEDY;
}

/** Returns what the server was doing, such as the function that it ran or the row that it waited for. */
function contextOf(error: unknown): string {
  return error instanceof Error && "where" in error ? String(error.where) : "";
}
