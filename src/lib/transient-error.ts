/** Errors of a start that may pass by themselves. */
import { isPicoError } from "./errors.ts";

/** Worth another try of the start. */
export function isPassing(error: unknown): boolean {
  return (
    isPicoError(error, "unavailable") ||
    isPicoError(error, "storage_failed") ||
    isPicoError(error, "storage_full") ||
    isPicoError(error, "database_failed") ||
    isPicoError(error, "unknown_outcome")
  );
}
