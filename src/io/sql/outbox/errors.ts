/** Turns a failure of the application's database into an error that says what to do. None of them is fatal to the node. */
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { connectionAdvice, serverErrorOf } from "../postgres/errors.ts";
import { LOCKED } from "./outbox-database.ts";
import { OUTBOX_PRIVILEGES, OUTBOX_TABLES } from "./tables.ts";

const LOCK_TIMEOUT = "55P03";
const UNREACHABLE_REMEDY = "check that the database is running, and that this node can reach the address in --outbox";
const OTHER_REMEDY = "see the database's log";
export const READ_ONLY_REMEDY = "point --outbox at the primary, or wait until it accepts writes again";

/** By SQLSTATE. */
const REMEDIES: readonly { readonly state: RegExp; readonly remedy: string }[] = [
  { state: /^42P01/, remedy: "create the tables with the SQL that pico outbox sql prints, in a schema on the role's search_path" },
  { state: /^(42703|42883|42804)/, remedy: "give the tables the columns that pico outbox sql prints" },
  {
    state: /^42501/,
    remedy: `GRANT ${OUTBOX_PRIVILEGES.join(", ")} ON ${OUTBOX_TABLES.join(", ")} TO the role in --outbox, and exempt it from row-level security`,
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
  const details = { remedy, sqlState, what: sqlState === LOCK_TIMEOUT ? LOCKED : null };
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
  if (sqlState === null) return UNREACHABLE_REMEDY;
  return REMEDIES.find(({ state }) => state.test(sqlState))?.remedy ?? OTHER_REMEDY;
}
