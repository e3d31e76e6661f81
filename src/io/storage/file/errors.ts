/**
 * Maps file system errors to server errors: `storage_full` if space or quota ran out, otherwise `storage_failed`. The details
 * hold the operation, path and errno.
 */
import { messageOf, PicoError } from "../../../lib/errors.ts";

/** Returns the errno name of a failed file call (`ENOENT`), or null for any other error. */
export function errnoOf(error: unknown): string | null {
  if (!(error instanceof Error) || !("code" in error)) return null;
  return typeof error.code === "string" ? error.code : null;
}

/** Whether the error means that the path does not exist: it is missing, or one of its parents is not a directory. */
export function isPathMissing(error: unknown): boolean {
  const errno = errnoOf(error);
  return errno === "ENOENT" || errno === "ENOTDIR";
}

/** Whether the process or host ran out of file descriptors, which is transient. */
export function isOutOfDescriptors(error: unknown): boolean {
  const errno = error instanceof PicoError ? error.details.errno : errnoOf(error);
  return errno === "EMFILE" || errno === "ENFILE";
}

/** Builds the error for a call that certainly had no effect. A `PicoError` is returned unchanged. */
export function fileError(operation: string, path: string, key: string | null, error: unknown): PicoError {
  if (error instanceof PicoError) return error;
  const errno = errnoOf(error);
  const isFull = errno === "ENOSPC" || errno === "EDQUOT";
  return new PicoError(
    isFull ? "storage_full" : "storage_failed",
    `${operation} failed at ${path}: ${messageOf(error)}${isFull ? "; free space or raise the quota" : permissionAdvice(errno)}`,
    { operation, path, key, errno },
    error,
  );
}

/** Runs `node:fs` calls and maps their errors with `fileError`. */
export async function withFileErrors<T>(operation: string, path: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw fileError(operation, path, null, error);
  }
}

function permissionAdvice(errno: string | null): string {
  return errno === "EACCES" || errno === "EROFS" ? "; give the node's user write permission there, or choose another path" : "";
}

/** Builds the error for a call that may have taken effect. */
export function unknownFileOutcome(operation: string, path: string, key: string | null, error: unknown): PicoError {
  return new PicoError(
    "unknown_outcome",
    `${operation} at ${path} may have taken effect: ${messageOf(error)}`,
    { operation, path, key, errno: errnoOf(error) },
    error,
  );
}
