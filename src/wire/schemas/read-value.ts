/**
 * Checks a JSON value against a TypeBox schema. TypeBox's own errors name a rule ("Expected union value"), so this walks objects and
 * lists itself, in the order of their declaration, and says what the first bad field must be and what it is.
 */
import { KindGuard, type Static, type TSchema, Type as t } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { isObject } from "../../lib/encoding/json-value.ts";
import { PicoError } from "../../lib/errors.ts";
import { invalidMember, isWholeNumber } from "../json-object.ts";
import { quoteInput } from "../quote-input.ts";

/** A symbol, so that the OpenAPI document leaves it out. */
const RULE = Symbol("rule");

interface Rule {
  /** Completes the sentence "FIELD must be ...". @default derived from the schema */
  readonly expected?: string;
  /** Replaces the schema's check, for what JSON Schema cannot express, such as a length in bytes. */
  readonly accepts?: ((value: unknown) => boolean) | undefined;
}

function ruleOf(schema: TSchema & { readonly [RULE]?: Rule }): Rule {
  return schema[RULE] ?? {};
}

/** Gives a schema the text of its error, and optionally a check of its own. See `Rule`. */
export function Expecting<Schema extends TSchema>(expected: string, schema: Schema, accepts?: Rule["accepts"]): Schema {
  return { ...schema, [RULE]: { expected, accepts } };
}

/** An optional field that may also be sent as null. */
export function Omissible<Schema extends TSchema>(schema: Schema) {
  const { description, ...undescribed } = schema;
  return t.Optional(t.Union([undescribed as Schema, t.Null()], description === undefined ? {} : { description }));
}

/** Returns the value, or throws `bad_request` about `name`. Fields that a schema does not list are ignored, unless it forbids them. */
export function readValue<Schema extends TSchema>(schema: Schema, value: unknown, name: string): Static<Schema> {
  check(schema, value, name);
  return value as Static<Schema>;
}

function check(schema: TSchema, value: unknown, name: string): void {
  if (value === undefined && KindGuard.IsOptional(schema)) return;
  const [inner, other, ...more]: readonly TSchema[] = schema.anyOf ?? [];
  if (inner !== undefined && other?.type === "null" && more.length === 0) {
    if (value !== null) check(inner, value, name);
    return;
  }
  if (!matches(schema, value)) throw invalidMember(name, expectedOf(schema), value);
  if (ruleOf(schema).accepts === undefined) checkParts(schema, value, name);
}

/** Looks at the value itself, but not at the fields or items in it. */
export function matches(schema: TSchema, value: unknown): boolean {
  const { accepts } = ruleOf(schema);
  if (accepts !== undefined) return accepts(value);
  if (schema.type === "object") return isObject(value) && Object.keys(value).length >= (schema.minProperties ?? 0);
  if (schema.type === "array") return Value.Check({ ...schema, items: t.Unknown() }, value);
  return Value.Check(schema, value) && (schema.type !== "integer" || isWholeNumber(value, Number.MIN_SAFE_INTEGER));
}

function checkParts(schema: TSchema, value: unknown, name: string): void {
  if (KindGuard.IsArray(schema) && Array.isArray(value)) {
    for (const item of value) check(schema.items, item, `each item of ${name}`);
  } else if (KindGuard.IsRecord(schema) && isObject(value)) {
    const [each = t.Unknown()] = Object.values(schema.patternProperties);
    for (const [key, item] of Object.entries(value)) check(each, item, `${quoteInput(key)} in ${name}`);
  } else if (KindGuard.IsObject(schema) && isObject(value)) {
    const known = Object.keys(schema.properties);
    const unknown = schema.additionalProperties === false ? Object.keys(value).find((key) => !known.includes(key)) : undefined;
    if (unknown !== undefined) {
      const message = `${name} has the unknown member ${quoteInput(unknown)}; it can have ${known.join(", ")}`;
      throw new PicoError("bad_request", message, { what: name });
    }
    for (const [key, field] of Object.entries(schema.properties)) check(field, value[key], key);
  }
}

export function expectedOf(schema: TSchema): string {
  const { expected } = ruleOf(schema);
  if (expected !== undefined) return expected;
  if (schema.anyOf !== undefined) return schema.anyOf.map(expectedOf).join(" or ");
  if (schema.const !== undefined) return JSON.stringify(schema.const);
  if (schema.enum !== undefined) return `one of ${schema.enum.join(", ")}`;
  const { type, minimum = "-(2^53-1)", maximum = Number.MAX_SAFE_INTEGER, maxLength } = schema;
  if (type === "integer") return `a whole number from ${minimum} to ${maximum === Number.MAX_SAFE_INTEGER ? "2^53-1" : maximum}`;
  if (type === "string") return maxLength === undefined ? "a string" : `a string of at most ${maxLength} characters`;
  if (type === "array") return expectedOfList(schema);
  return type === "boolean" ? "true or false" : type === "object" ? "an object" : `a ${type}`;
}

function expectedOfList({ minItems, maxItems }: TSchema): string {
  if (maxItems === undefined) return minItems === undefined ? "a list" : `a list of ${minItems} or more items`;
  return minItems === undefined ? `a list of at most ${maxItems} items` : `a list of ${minItems} to ${maxItems} items`;
}
