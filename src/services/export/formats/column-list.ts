/** Checks a list of typed columns as users give it: as objects, or as text such as `page:string,buyer=user.id:long`. */

import { standardNameLike } from "../../../domain/standard-columns.ts";
import {
  COLUMN_KINDS,
  canWiden,
  DECIMAL_PRECISION_MAX,
  parseColumnType,
  TYPED_COLUMNS_MAX,
  type TypedColumn,
} from "../../../domain/typed-column.ts";
import { isObject, tryParseJson } from "../../../lib/encoding/json-value.ts";
import { PicoError } from "../../../lib/errors.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { isText } from "../../../wire/json-object.ts";
import { quoteInput } from "../../../wire/quote-input.ts";

const NAME = /^\p{L}[\p{L}\p{M}\p{N}_]{0,127}$/u;
/** Leaves room for a number at the end of a name. */
const STEM_LENGTH_MAX = 120;
export const PATH_BYTES_MAX = 256;
/** Iceberg lets no column have the name of a table's partition. */
const PARTITION_NAME = "timestamp_day";
const TYPES_TEXT = `${COLUMN_KINDS.join(", ")}, or decimal(PRECISION,SCALE) with at most ${DECIMAL_PRECISION_MAX} digits`;
/** Any comma but that of `decimal(12,2)`. */
const SEPARATOR = /,(?! *\d+ *\) *(?:,|$))/;

/** Returns the name that a field's column gets unless one is given: `user_id` for `user.id`, and `body_2fa` for `2fa`. */
export function defaultColumnName(path: string): string {
  const name = path.replace(/[^\p{L}\p{M}\p{N}_]+/gu, "_").replace(/^_+/, "");
  return name.toLowerCase() === PARTITION_NAME || !/^\p{L}/u.test(name) ? bodyColumnName(name) : name;
}

/** Returns the name for a column that cannot have that of its field. */
export function bodyColumnName(name: string): string {
  return `body_${name}`;
}

/** Lets `key:string` go on meaning the column `body_key`, where the field already has that. The list would otherwise drop it. */
export function withExistingNames(columns: readonly TypedColumn[], current: readonly TypedColumn[]): TypedColumn[] {
  const isIn = (list: readonly TypedColumn[], name: string): boolean => list.some((column) => column.name === name);
  return columns.map((column) => {
    if (!hasStandardNameByDefault(column) || isIn(current, column.name)) return column;
    const existing = current.find((other) => other.path === column.path && hasLeftStandardName(other) && !isIn(columns, other.name));
    return { ...column, name: existing?.name ?? column.name };
  });
}

function hasStandardNameByDefault({ name, path }: TypedColumn): boolean {
  return standardNameLike(name) !== null && name === defaultColumnName(path);
}

/** Whether the column is called like `body_key` or `body_key_2`, because a standard column has kept the name of its field. */
export function hasLeftStandardName({ name, path }: TypedColumn): boolean {
  const wanted = defaultColumnName(path);
  return standardNameLike(wanted) !== null && name.replace(/_\d+$/, "") === bodyColumnName(wanted);
}

/** Returns the text that `readColumns` reads back, unless a path has a character of that syntax. */
export function formatColumns(columns: readonly TypedColumn[]): string {
  return columns.map(({ name, type, path }) => `${name === defaultColumnName(path) ? "" : `${name}=`}${path}:${type}`).join(",");
}

/** Returns the flag that sets this column, for a shell. Only JSON can express a path with a comma, or with a space at either end. */
export function columnsFlag({ name, type, path }: TypedColumn): string {
  if (path.includes(",") || path !== path.trim()) return `--columns ${shellQuote(JSON.stringify([{ name, type, path }]))}`;
  const needsName = path.includes("=") || /^[-[]/.test(path);
  return `--columns ${shellQuote(needsName ? `${name}=${path}:${type}` : formatColumns([{ name, type, path }]))}`;
}

/** Returns a name for a second column beside the one called `stem`. */
export function unusedColumnName(stem: string, columns: readonly TypedColumn[]): string {
  const names = new Set(columns.map(({ name }) => name.toLowerCase()));
  const shortStem = [...stem].slice(0, STEM_LENGTH_MAX).join("");
  let number = 2;
  while (names.has(`${shortStem}_${number}`.toLowerCase())) number += 1;
  return `${shortStem}_${number}`;
}

/** Null stands for no columns. Throws `bad_request`. */
export function readColumns(given: unknown): TypedColumn[] {
  if (given === "auto") throw invalid("only pico topic set --columns auto chooses columns; run it, or list them as in page:string");
  const items = typeof given === "string" ? parseColumns(given) : (given ?? []);
  if (!Array.isArray(items)) throw invalid('columns must be a list such as [{"name":"page","type":"string"}], or null for none');
  if (items.length > TYPED_COLUMNS_MAX) throw invalid(`${items.length} columns are too many; use at most ${TYPED_COLUMNS_MAX}`);
  const columns = items.map(readColumn);
  // Most engines ignore the case of names.
  const names = columns.map(({ name }) => name.toLowerCase());
  const repeated = names.find((name, at) => names.indexOf(name) !== at);
  if (repeated !== undefined) throw invalid(`two columns have the name ${quoteInput(repeated)}; rename one, as in other=field:string`);
  return columns;
}

function parseColumns(text: string): unknown[] {
  const json = tryParseJson(text);
  return Array.isArray(json) ? json : text.split(SEPARATOR).map(parseColumn);
}

function parseColumn(text: string): object {
  const [, name, path, type] = /^(?:([^=]*)=)?(.*):([^:]*)$/s.exec(text)?.map((part) => part?.trim()) ?? [];
  if (type === undefined) throw invalid(`column ${quoteInput(text)} has no type; write FIELD:TYPE with one of ${TYPES_TEXT}`);
  return { name, path, type: type.toLowerCase() };
}

function readColumn(item: unknown): TypedColumn {
  const shape =
    'a column must have a "type", a "name" or a "path", and nothing else but "autoWiden", as in {"name":"buyer","type":"long","path":"user.id"}';
  if (!isObject(item)) throw invalid(shape);
  const { name: givenName, type: givenType, path: givenPath, autoWiden = false, ...others } = item;
  const path = givenPath ?? givenName;
  if (typeof path !== "string" || typeof givenType !== "string" || Object.keys(others).length > 0) throw invalid(shape);
  const shown = quoteInput(path);
  if (!isText(path, PATH_BYTES_MAX)) throw invalid(`field ${shown} must have 1 to ${PATH_BYTES_MAX} bytes and no control characters`);
  if (/^\$\.|\[\d+\]/.test(path)) throw invalid(`field ${shown} must be a plain path such as user.id; use the type json for an array`);
  const type = parseColumnType(givenType);
  if (type === null) throw invalid(`column ${shown} has the unknown type ${quoteInput(givenType)}; use one of ${TYPES_TEXT}`);
  const name = (givenPath ?? null) === null ? defaultColumnName(path) : (givenName ?? defaultColumnName(path));
  if (typeof name !== "string" || !NAME.test(name)) {
    throw invalid(`the name of column ${shown} must be a letter and at most 127 letters, digits and underscores`);
  }
  if (name.toLowerCase() === PARTITION_NAME) throw invalid(`a table's partition has the name ${quoteInput(name)}; choose another name`);
  if (typeof autoWiden !== "boolean") throw invalid(`autoWiden of column ${shown} must be true or false`);
  return { name, type, path, ...(autoWiden && canWiden(type) && { autoWiden }) };
}

function invalid(message: string): PicoError {
  return new PicoError("bad_request", message, { what: "columns" });
}

/**
 * Throws `conflict` if a change that comes with a backfill gives a column another field. The column's values must stay if the field was
 * renamed, and must go if it was the wrong one, and the request does not say which.
 */
export function checkSameFields(current: readonly TypedColumn[], columns: readonly TypedColumn[]): void {
  const changed = current.filter((known) => columns.some(({ name, path }) => name === known.name && path !== known.path));
  if (changed.length === 0) return;
  const problem = `a backfill cannot give ${formatColumns(changed)} another field, because rows that lack it would lose their values`;
  const ifRenamed = "If the field was renamed, first set the new one without a backfill, which keeps those values";
  const ifWrong = "If it was the wrong field, first drop the column (--drop-columns)";
  throw new PicoError("conflict", `${problem}. ${ifRenamed}. ${ifWrong}`, { what: "columns" });
}
