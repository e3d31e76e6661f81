/**
 * Classifies Postgres errors. A statement that the server rejected had no effect. A statement whose connection was lost may
 * have committed, because the server commits before it responds.
 */
import { InvariantError } from "../../../lib/assert.ts";
import { messageOf, PicoError } from "../../../lib/errors.ts";

export interface PostgresOperation {
  /** The store's method, for messages. */
  readonly name: string;
  /** Whether the operation may have taken effect if its response is lost. */
  readonly mayCommit: boolean;
}

/** Severities with which the server terminates the session. */
const ENDING_SEVERITIES: readonly unknown[] = ["FATAL", "PANIC"];

/** SQLSTATE classes and codes (Appendix A of the Postgres manual). */
const DISK_FULL = "53100";
const READ_ONLY = "25006";
const CORRUPT_STATES = /^XX00[12]$/;
const ADVICE: readonly { readonly state: RegExp; readonly advice: string }[] = [
  { state: /^28/, advice: "check the user and password in the database URL, and the server's pg_hba.conf" },
  { state: /^3D000/, advice: "create the database, or specify another one in the URL" },
  { state: /^42501/, advice: "grant the user permission to create the schema pico in the database, or make it the owner of that schema" },
  { state: /^53300/, advice: "raise max_connections on the server, or lower max in the database URL and maxInflight in --wal" },
  { state: /^25006/, advice: "the server is a standby or read-only; connect to the primary" },
  { state: /^55P03/, advice: "another session holds a lock on the rows" },
  { state: /^57014/, advice: "the server is too slow, or another session holds a lock" },
  { state: /^42601/, advice: "check options in the database URL, and PGOPTIONS" },
];
/** Errors that only a configuration change can fix. */
const PERMANENT_STATES = /^(28|3D000|42501|42601)/;
/** Poolers use these codes for every error of their own, including a full pool or a server that is down, so only the text tells. */
const POOLER_STATES = /^(08P01|XX000)/;
const POOLER_REJECTIONS =
  /authentication failed|no such (user|database)|user not found|database ".*" does not exist|unsupported startup parameter/i;
const POOLER_ADVICE = "check the user, password, database and options in the database URL against the pooler's configuration";
/** What Supabase's pooler and pgbouncer say if they have too many clients. */
const POOLER_FULL = /max clients? (connections )?reached|no more connections allowed/i;
const POOLER_FULL_ADVICE =
  "raise the pooler's limit on clients (Supabase: the pool size), connect to the server directly, " +
  "or lower max in the database URL and maxInflight in --wal";
/** The codes of TLS errors for a certificate that cannot be verified. */
const CERTIFICATE_CODES = /CERT|UNABLE_TO_VERIFY/;
const CERTIFICATE_ADVICE =
  "use the host name that is in the server's certificate, and give its CA with sslrootcert=FILE (channel_binding=require also verifies the certificate)";

/** Returns the SQLSTATE of an error that the server sent, or null for any other error. */
export function serverErrorOf(error: unknown): { readonly state: string; readonly endsSession: boolean } | null {
  if (!(error instanceof Error) || error.name !== "PostgresError") return null;
  const { code, severity } = error as { readonly code?: unknown; readonly severity?: unknown };
  return { state: typeof code === "string" ? code : "", endsSession: ENDING_SEVERITIES.includes(severity) };
}

/**
 * Whether the session must be discarded after this error. That includes a read-only server, which has often been replaced as
 * primary but keeps its connections open.
 */
export function endsSession(error: unknown): boolean {
  if (error instanceof PicoError) return false;
  const server = serverErrorOf(error);
  return server === null || server.endsSession || server.state === READ_ONLY;
}

/** Maps an error to `database_failed`, `storage_full`, `corrupt` or `unknown_outcome`. */
export function postgresError(operation: PostgresOperation, error: unknown, location: string): Error {
  if (error instanceof PicoError || error instanceof InvariantError) return error;
  const server = serverErrorOf(error);
  const details = { operation: operation.name, sqlState: server?.state ?? null };
  if (server === null || server.endsSession) {
    if (operation.mayCommit) return unknownOutcome(operation, messageOf(error), details, error);
  } else if (CORRUPT_STATES.test(server.state)) {
    return new PicoError(
      "corrupt",
      `${location} is corrupt: ${messageOf(error)}; restore it from a backup`,
      { ...details, where: location, hasRemedy: true },
      error,
    );
  }
  const isFull = server?.state === DISK_FULL;
  const advice = isFull ? "free space on its disk" : adviceFor(error, server?.state ?? "");
  return new PicoError(
    isFull ? "storage_full" : "database_failed",
    `${operation.name} failed in ${location}: ${messageOf(error)}${advice === undefined ? "" : `; ${advice}`}`,
    details,
    error,
  );
}

/** Builds the error for an operation that got no response. */
export function noResponseError(operation: PostgresOperation, reason: string, location: string): PicoError {
  const details = { operation: operation.name, sqlState: null };
  if (operation.mayCommit) return unknownOutcome(operation, `${reason} in ${location}`, details);
  return new PicoError("database_failed", `${operation.name} failed in ${location}: ${reason}`, details);
}

/** Whether retrying cannot help: the user, password or database is wrong, an option is invalid, or a privilege is missing. */
export function isPermanentPostgresError(error: unknown): boolean {
  if (!(error instanceof PicoError)) return false;
  const { sqlState } = error.details;
  return typeof sqlState === "string" && (PERMANENT_STATES.test(sqlState) || isPoolerRejection(error.cause, sqlState));
}

function isPoolerRejection(error: unknown, state: string): boolean {
  return POOLER_STATES.test(state) && POOLER_REJECTIONS.test(messageOf(error));
}

/** Returns the remedy if a pooler has rejected the connection, or the server's certificate cannot be verified. */
export function connectionAdvice(error: unknown, sqlState: string): string | undefined {
  if (isPoolerRejection(error, sqlState)) return POOLER_ADVICE;
  const isCertificateError = error instanceof Error && "code" in error && CERTIFICATE_CODES.test(String(error.code));
  return isCertificateError ? CERTIFICATE_ADVICE : undefined;
}

function adviceFor(error: unknown, sqlState: string): string | undefined {
  if (POOLER_STATES.test(sqlState) && POOLER_FULL.test(messageOf(error))) return POOLER_FULL_ADVICE;
  return connectionAdvice(error, sqlState) ?? ADVICE.find(({ state }) => state.test(sqlState))?.advice;
}

function unknownOutcome(operation: PostgresOperation, reason: string, details: PicoError["details"], cause?: unknown): PicoError {
  return new PicoError("unknown_outcome", `${operation.name} may have taken effect: ${reason}`, details, cause);
}
