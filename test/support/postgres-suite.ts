/** For suites that run as standalone programs and cannot use `bun:test`. */
import { POSTGRES_MISSING } from "../../scripts/postgres.ts";
import { closeSuite } from "./test-report.ts";

export function closeWithoutPostgres(): number {
  return closeWithout(POSTGRES_MISSING);
}

/** Ends a suite that lacks a program: fails if `CI` is set, and otherwise skips with the reason. Returns the exit code. */
export function closeWithout(reason: string): number {
  const isRequired = process.env.CI !== undefined;
  console.log(`${isRequired ? "required here" : "skipped"}: ${reason}`);
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}
