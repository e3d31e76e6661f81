/**
 * Validation of object keys. A key has at most 512 bytes and consists of `/`-separated segments of `[A-Za-z0-9._-]`, none of
 * which is `.` or `..`. Keys are ASCII, so string order equals byte order.
 */

import { OBJECT_DELETE_KEYS_MAX, OBJECT_LIST_LIMIT_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";

const OBJECT_KEY_BYTES_MAX = 512;

const SEGMENT: Readonly<Record<KeyRule, RegExp>> = { object: /^[A-Za-z0-9._-]+$/, file: /^[A-Za-z0-9._=~-]+$/ };
const PREFIX: Readonly<Record<KeyRule, RegExp>> = { object: /^[A-Za-z0-9._/-]*$/, file: /^[A-Za-z0-9._=~/-]*$/ };

/** Whether `text` is a valid segment of a key. */
export function isKeySegment(text: string, rule: KeyRule = "object"): boolean {
  return text !== "." && text !== ".." && SEGMENT[rule].test(text);
}

export function isObjectKey(key: string, rule: KeyRule = "object"): boolean {
  return key.length <= OBJECT_KEY_BYTES_MAX && key.split("/").every((segment) => isKeySegment(segment, rule));
}

/** The keys of exported files may also contain `=` and `~`. */
export type KeyRule = "object" | "file";

/** Throws `storage_failed` if `key` is invalid. */
export function checkObjectKey(operation: string, key: string, rule: KeyRule = "object"): void {
  if (isObjectKey(key, rule)) return;
  throw new PicoError(
    "storage_failed",
    `${operation} rejected: ${JSON.stringify(key)} is not an object key (segments of A-Z a-z 0-9 . _ - separated by /, at most ${OBJECT_KEY_BYTES_MAX} bytes)`,
    { operation, key },
  );
}

/** Throws `storage_failed` if the prefix or limit of a list is invalid. */
export function checkListArguments(prefix: string, limit: number, rule: KeyRule = "object"): void {
  const isValid =
    PREFIX[rule].test(prefix) &&
    prefix.length <= OBJECT_KEY_BYTES_MAX &&
    Number.isInteger(limit) &&
    limit >= 1 &&
    limit <= OBJECT_LIST_LIMIT_MAX;
  if (isValid) return;
  throw new PicoError(
    "storage_failed",
    `list rejected: prefix ${JSON.stringify(prefix)} or limit ${limit} is out of bounds (1 to ${OBJECT_LIST_LIMIT_MAX} keys per page)`,
    { operation: "list", key: prefix },
  );
}

/** Throws `storage_failed` if any key is invalid or there are too many. */
export function checkDeleteKeys(keys: readonly string[], rule: KeyRule = "object"): void {
  if (keys.length > OBJECT_DELETE_KEYS_MAX) {
    throw new PicoError("storage_failed", `delete rejected: ${keys.length} keys, the limit is ${OBJECT_DELETE_KEYS_MAX}`, {
      operation: "delete",
      key: null,
    });
  }
  for (const key of keys) checkObjectKey("delete", key, rule);
}

/** Clips `[start, end)` to an object of `sizeBytes`. The result is empty if the range lies outside the object. */
export function clipRange(
  range: { readonly start: number; readonly end: number } | undefined,
  sizeBytes: number,
): { readonly start: number; readonly end: number } {
  if (range === undefined) return { start: 0, end: sizeBytes };
  const start = Math.min(Math.max(0, range.start), sizeBytes);
  return { start, end: Math.min(Math.max(start, range.end), sizeBytes) };
}
