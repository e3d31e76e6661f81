/** Classifies startup errors. */
import { isPicoError } from "./errors.ts";

/** Whether the error may clear by itself, so that startup should be retried. */
export function isTransientError(error: unknown): boolean {
  return (
    isPicoError(error, "unavailable") ||
    isPicoError(error, "storage_failed") ||
    isPicoError(error, "storage_full") ||
    isPicoError(error, "database_failed") ||
    isPicoError(error, "unknown_outcome")
  );
}
