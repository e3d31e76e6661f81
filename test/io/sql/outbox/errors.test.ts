import { expect, test } from "bun:test";
import { NO_RESPONSE, toOutboxFailure } from "../../../../src/io/sql/outbox/errors.ts";

function serverError(code: string, message: string, where = ""): Error {
  return Object.assign(new Error(message), { name: "PostgresError", code, where });
}

test.each([
  ["a missing table", serverError("42P01", 'relation "pico_outbox" does not exist'), "pico outbox sql"],
  ["a missing right on the outbox", serverError("42501", "permission denied for table pico_outbox"), "GRANT"],
  ["a missing right elsewhere", serverError("42501", "permission denied for schema app"), "the right that this error names"],
  ["a failed trigger", serverError("42P01", 'relation "audit" does not exist', "PL/pgSQL function audit()"), "correct the trigger"],
  ["a locked table", serverError("55P03", "lock timeout"), "pg_locks"],
  ["a locked state row", serverError("55P03", "lock timeout", 'in relation "pico_outbox_state"'), "SyncRep"],
  ["a timeout", new Error(NO_RESPONSE), "synchronous standby"],
  ["an unknown error", serverError("XX000", "internal error"), "see the database's log"],
])("the failure for %s has its remedy, and not the driver's error", (_, error, remedy) => {
  const failure = toOutboxFailure("the database app", error);
  expect(failure).toMatchObject({ code: "database_failed", details: { remedy: expect.stringContaining(remedy) } });
  expect(failure.cause).toBeUndefined();
});
