/** For suites that run as standalone programs and cannot use `bun:test`. */
import { MINIO_MISSING } from "../../scripts/minio.ts";
import { closeSuite } from "./test-report.ts";

/** Ends a suite that found no MinIO: fails if `CI` is set, and otherwise skips with the reason. Returns the exit code. */
export function closeWithoutMinio(): number {
  const isRequired = process.env.CI !== undefined;
  console.log(`${isRequired ? "required here" : "skipped"}: ${MINIO_MISSING}`);
  return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
}
