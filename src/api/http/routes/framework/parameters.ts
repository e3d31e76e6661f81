/** The parameters in the path and in the query of a route. */
import { type Static, type TSchema, Type as t } from "@sinclair/typebox";
import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, STREAM_NAME_BYTES_MAX } from "../../../../domain/limits.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { toCount } from "../../../../wire/integers.ts";
import { isText } from "../../../../wire/json-object.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import { expectedOf, matches } from "../../../../wire/schemas/read-value.ts";
import { parseStreamName } from "../../../../wire/stream-name.ts";
import { absoluteName, type Exchange, queryOf } from "../../server/exchange.ts";
import { readU64 } from "../../server/header-values.ts";
import type { ParameterSpec } from "./operation-spec.ts";

export interface PathParameter<Value> extends Pick<ParameterSpec, "description" | "schema" | "example"> {
  /** If true, it is the rest of the path, including further slashes. */
  readonly isRest?: boolean;
  /** The segments that the OpenAPI document shows in its place. */
  readonly documentedAs?: readonly string[];
  /** Turns the percent-encoded text into what the handler gets. Throws `bad_request` if it is invalid. */
  parse(raw: string, exchange: Exchange): Value;
}

/** By name. A schema is that of a string, of a whole number, or of a list of strings for a parameter that may be repeated. */
export type QuerySpec = Readonly<Record<string, Omit<ParameterSpec, "name" | "in">>>;

export type QueryValues<Query extends QuerySpec> = { readonly [Name in keyof Query]?: Static<Query[Name]["schema"]> };

/** The rules of `checkStreamName`, except for the length in bytes. */
const NAME_PATTERN = "^(?!(.*/)?\\.\\.?(/|$))[^\\u0000-\\u001f\\u007f-\\u009f]+$";

/** The handler gets the absolute name. */
export const STREAM_NAME: PathParameter<string> = {
  description: `Stream or topic name without its leading slash (the explorer removes one). It is the rest of the path, including further slashes, percent-decoded once. With the leading slash it has at most ${STREAM_NAME_BYTES_MAX} bytes. It must not contain control characters or the segments "." and "..".`,
  schema: t.String({ minLength: 1, maxLength: STREAM_NAME_BYTES_MAX - 1, pattern: NAME_PATTERN }),
  example: "orders/live",
  isRest: true,
  parse: (raw, exchange) => absoluteName(exchange, parseStreamName(`/${raw}`)),
};

export function decodeSegment(what: string, raw: string): string {
  try {
    return decodeURIComponent(raw);
  } catch {
    throw invalidSegment(what, raw, "has a malformed percent escape, or one that is not UTF-8");
  }
}

/** Decodes a path segment that a user has chosen as the name of something, such as a group. */
export function parseNameSegment(what: string, raw: string, bytesMax: number): string {
  const name = decodeSegment(what, raw);
  if (!isText(name, bytesMax)) throw invalidSegment(what, raw, `must have 1 to ${bytesMax} bytes and no control characters`);
  if (name === "." || name === "..") throw invalidSegment(what, raw, "would be removed from a URL by most clients; choose another name");
  return name;
}

function invalidSegment(what: string, raw: string, problem: string): PicoError {
  return new PicoError("bad_request", `${what} ${quoteInput(raw)} ${problem}`, { what: "path" });
}

/** Throws `bad_request` for the first parameter that does not match its schema. Parameters that are not declared are ignored. */
export function readQuery<Query extends QuerySpec>(spec: Query, exchange: Exchange): QueryValues<Query> {
  const query = queryOf(exchange);
  const values = Object.entries(spec).map(([name, { schema, required }]) => {
    if (schema.type === "array") return [name, new URLSearchParams(query.raw).getAll(name)];
    const text = query.get(name);
    const value = schema.type === "integer" && /^\d{1,15}$/.test(text ?? "") ? Number(text) : text;
    if (text === undefined ? required !== true : matches(schema, value)) return [name, value];
    throw invalidField("parameter", name, expectedOf(schema), text ?? "");
  });
  return Object.fromEntries(values);
}

/** The query of a list of names, which `readListPage` reads. `what` is the plural of what is listed. */
export function listQuery<Limit extends TSchema>(what: string, limit: Limit) {
  return {
    limit: { description: `${what} per page: ${LIST_LIMIT_DEFAULT} by default, at most ${LIST_LIMIT_MAX}.`, schema: limit },
    cursor: { description: "The `next` of the previous page.", schema: t.String() },
  };
}

export function readListPage(query: { limit?: string; cursor?: string }): { readonly after: string | null; readonly limit: number } {
  const limit = Math.min(toCount(readU64("parameter", "limit", query.limit) ?? 0n) || LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX);
  const cursor = query.cursor || null;
  const after = cursor === null ? null : Buffer.from(cursor, "base64url").toString();
  if (after !== null && encodeCursor(after) !== cursor)
    throw invalidField("parameter", "cursor", "the next field of the previous response", cursor ?? "");
  return { after, limit };
}

export function listDocument(names: readonly string[], hasMore: boolean): { readonly items: readonly string[]; readonly next?: string } {
  return { items: names, ...(hasMore ? { next: encodeCursor(names.at(-1) ?? "") } : {}) };
}

export function encodeCursor(name: string): string {
  return Buffer.from(name).toString("base64url");
}
