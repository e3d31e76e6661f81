/** For suites that run as standalone programs and cannot use `bun:test`. */
import { POSTGRES_MISSING } from "../../scripts/postgres.ts";
import { closeSuite } from "./test-report.ts";

/** Ends a suite that found no Postgres: fails if `CI` is set, and otherwise skips with the reason. Returns the exit code. */
export function closeWithoutPostgres(): number {
  const isRequired = process.env.CI !== undefined;
  console.log(`${isRequired ? "required here" : "skipped"}: ${POSTGRES_MISSING}`);
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}
