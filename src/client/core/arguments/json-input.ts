/** Serializes values as JSON, and rejects those that `JSON.stringify` would silently turn into `null` or `{}`. */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { isStreamError, StreamError } from "../errors/stream-error.ts";
import { describeValue, invalidInput, isError, isPlainObject, remedyFor } from "./input.ts";

type Replace = (holder: object, member: unknown, name: string) => unknown;

/** Follows `toJSON`, and leaves out members that are undefined. `replace` sees each value before it is checked. Throws `bad_request`. */
export function formatJson(value: unknown, replace?: Replace): string {
  if (value === undefined) throw invalidInput("cannot serialize undefined as JSON; use null");
  try {
    return JSON.stringify(value, replace === undefined ? checkMember : replacingFirst(replace));
  } catch (error) {
    if (isStreamError(error)) throw error;
    const reason = error instanceof Error ? error.message.split("\n")[0] : String(error);
    throw new StreamError("bad_request", `cannot serialize the value as JSON (${reason}); pass plain data without cycles`, {
      cause: error,
    });
  }
}

/** Like `formatJson`, as UTF-8. */
export function encodeJson(value: unknown): Uint8Array {
  return utf8Encoder.encode(formatJson(value));
}

/** The values of an `appendJson`: the elements of an array, or any other value alone. Throws `bad_request` if there is none. */
export function listOfValues(values: unknown): unknown[] {
  // Unlike `map`, this visits the holes of a sparse array.
  const list = Array.isArray(values) ? Array.from(values) : [values];
  if (list.length === 0)
    throw invalidInput("an append needs a value; to store an empty array pass [[]], and to close a stream use close()");
  return list;
}

/** The replacer of `JSON.stringify`, which receives each value after its `toJSON`. The name of the outermost value is empty. */
function checkMember(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const isInvalidDate = value === null && this[name] instanceof Date;
  const remedy = isInvalidDate ? "use a valid date or null" : findRemedy(this, name, value);
  if (remedy === null) return value;
  const kind = isInvalidDate ? "an invalid Date" : describeValue(value);
  const place = Array.isArray(this) ? ` in element ${name}` : name === "" ? "" : ` in member ${JSON.stringify(name)}`;
  throw invalidInput(`cannot serialize ${kind}${place} as JSON; ${remedy}`);
}

function replacingFirst(replace: Replace): typeof checkMember {
  return function (name, value) {
    return checkMember.call(this, name, replace(this, value, name));
  };
}

/** Returns null if JSON keeps the value. */
function findRemedy(holder: object, name: string, value: unknown): string | null {
  switch (typeof value) {
    case "number":
      return Number.isFinite(value) ? null : "use null or a string";
    case "bigint":
    case "symbol":
      return "convert it with String()";
    case "undefined":
      return Array.isArray(holder) || name === "" ? "use null" : null;
    case "function":
      // In an instance of a class, it is a method and not data.
      return Array.isArray(holder) || isPlainObject(holder) ? "call it or remove it" : null;
    case "object":
      return value === null || Array.isArray(value) || isPlainObject(value) ? null : findInstanceRemedy(holder, name, value);
    default:
      return null;
  }
}

function findInstanceRemedy(holder: object, name: string, value: object): string | null {
  if (value instanceof Number || value instanceof Boolean || value instanceof String) return findRemedy(holder, name, value.valueOf());
  if (value instanceof Map) return "convert it with Object.fromEntries()";
  if (value instanceof Set) return "convert it with Array.from()";
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return "convert it with Array.from() or to base64, or append() the bytes";
  // These keep their content where `JSON.stringify` does not look.
  const isOpaque = isError(value) || value instanceof Blob || Object.keys(value).length === 0;
  return isOpaque ? remedyFor(value, "copy its data into a plain object, or give it a toJSON method") : null;
}
