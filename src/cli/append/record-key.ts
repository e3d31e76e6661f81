/** Takes a record's key from a field of its JSON value. */
import { isObject } from "../../lib/encoding/json-value.ts";
import { boundedText } from "../../lib/plain-text.ts";
import { InvalidInput } from "./invalid-input.ts";

/** The same key for every record (null for no key), or the field that holds each record's key. */
export type KeySource = { readonly fixed: string | null } | { readonly field: string };

/** Where a value is in the input. */
export interface LineRange {
  readonly firstLine: number;
  readonly lastLine: number;
}

/** The maximum length of the list of fields in a message. */
const FIELD_LIST_CHARACTERS_MAX = 200;

/**
 * Returns a string without its quotes, and a number or boolean as it is written. Anything else throws `InvalidInput`, because a
 * record without its key would silently lose its order among the records of that key. `text` must be valid JSON.
 */
export function keyOfValue(text: string, field: string, lines: LineRange): string {
  const root: unknown = JSON.parse(text);
  const key = findField(root, field);
  if (typeof key === "boolean" || (typeof key === "string" && key.isWellFormed())) return String(key);
  // Parsing rounds a number above 2^53, which would give different ids the same key.
  // Data frames and spreadsheets export the id 7 as 7.0, which must not become another key.
  if (typeof key === "number") return String(findField(JSON.parse(quoteNumbers(text)), field)).replace(/\.0+$/, "");
  const name = JSON.stringify(field);
  throw invalidValue(lines, key === undefined ? describeMissingField(root, name) : describeInvalidKey(name, key));
}

/** `problem` continues a sentence about the value. */
export function invalidValue({ firstLine, lastLine }: LineRange, problem: string): InvalidInput {
  const subject = firstLine === lastLine ? `line ${lastLine}` : `the value on lines ${firstLine} to ${lastLine}`;
  return new InvalidInput(`${subject} ${problem}`, { kind: "skip", lastLine });
}

/** Dots separate the names of nested fields, and a leading dot is optional. A name that itself contains dots takes precedence. */
export function findField(value: unknown, path: string): unknown {
  if (!isObject(value)) return undefined;
  if (Object.hasOwn(value, path)) return value[path];
  for (let dot = path.lastIndexOf("."); dot > 0; dot = path.lastIndexOf(".", dot - 1)) {
    const name = path.slice(0, dot);
    const found = Object.hasOwn(value, name) ? findField(value[name], path.slice(dot + 1)) : undefined;
    if (found !== undefined) return found;
  }
  return path.startsWith(".") ? findField(value, path.slice(1)) : undefined;
}

/** Turns each number of a valid JSON text into a string. */
function quoteNumbers(text: string): string {
  let isInString = false;
  return text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInString = !isInString;
    return isInString || token === '"' ? token : `"${token}"`;
  });
}

export function describeMissingField(root: unknown, field: string): string {
  if (Array.isArray(root)) return `is an array, so it has no field ${field} (jq -c '.[]' puts each element on its own line)`;
  if (!isObject(root)) return `is not a JSON object, so it has no field ${field}`;
  const names = Object.keys(root).map((name) => JSON.stringify(name));
  return `has no field ${field} (its fields: ${boundedText(names.join(", "), FIELD_LIST_CHARACTERS_MAX) || "none"})`;
}

function describeInvalidKey(field: string, key: unknown): string {
  if (typeof key === "string") return `has an unpaired surrogate in field ${field}, which UTF-8 cannot represent`;
  const kind = key === null ? "null" : Array.isArray(key) ? "an array" : "an object";
  return `has ${kind} in field ${field}, but a key must be a string, a number or a boolean`;
}
