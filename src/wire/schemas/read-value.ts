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

/** What a check needs to know of a schema. It is found out once; a batch checks the same few schemas hundreds of times. */
interface Shape {
  readonly isOptional: boolean;
  /** The other member, if the schema is a union with null. */
  readonly unlessNull: TSchema | null;
  /** For a list, the same schema with any items. */
  readonly anyList: TSchema | null;
  readonly kind: "list" | "record" | "object" | "other";
  readonly fields: readonly (readonly [key: string, schema: TSchema])[];
}

const shapes = new WeakMap<TSchema, Shape>();

function shapeOf(schema: TSchema): Shape {
  const known = shapes.get(schema);
  if (known !== undefined) return known;
  const [inner, other, ...more]: readonly TSchema[] = schema.anyOf ?? [];
  const shape: Shape = {
    isOptional: KindGuard.IsOptional(schema),
    unlessNull: other?.type === "null" && more.length === 0 ? (inner ?? null) : null,
    anyList: schema.type === "array" ? { ...schema, items: t.Unknown() } : null,
    kind: kindOf(schema),
    fields: Object.entries<TSchema>(schema.properties ?? {}),
  };
  shapes.set(schema, shape);
  return shape;
}

function kindOf(schema: TSchema): Shape["kind"] {
  if (KindGuard.IsArray(schema)) return "list";
  if (KindGuard.IsRecord(schema)) return "record";
  return KindGuard.IsObject(schema) ? "object" : "other";
}

function check(schema: TSchema, value: unknown, name: string): void {
  const shape = shapeOf(schema);
  if (value === undefined && shape.isOptional) return;
  if (shape.unlessNull !== null) {
    if (value !== null) check(shape.unlessNull, value, name);
    return;
  }
  if (!matches(schema, value)) throw invalidMember(name, expectedOf(schema), value);
  if (ruleOf(schema).accepts === undefined) checkParts(schema, shape, value, name);
}

/** Looks at the value itself, but not at the fields or items in it. */
export function matches(schema: TSchema, value: unknown): boolean {
  const { accepts } = ruleOf(schema);
  if (accepts !== undefined) return accepts(value);
  if (schema.type === "object")
    return isObject(value) && (schema.minProperties === undefined || Object.keys(value).length >= schema.minProperties);
  if (schema.type === "array") return Value.Check(shapeOf(schema).anyList ?? schema, value);
  return Value.Check(schema, value) && (schema.type !== "integer" || isWholeNumber(value, Number.MIN_SAFE_INTEGER));
}

function checkParts(schema: TSchema, { kind, fields }: Shape, value: unknown, name: string): void {
  if (kind === "list" && Array.isArray(value)) {
    const itemName = `each item of ${name}`;
    for (const item of value) check(schema.items, item, itemName);
  } else if (kind === "record" && isObject(value)) {
    const [each = t.Unknown()] = Object.values<TSchema>(schema.patternProperties);
    for (const [key, item] of Object.entries(value)) check(each, item, `${quoteInput(key)} in ${name}`);
  } else if (kind === "object" && isObject(value)) {
    const isUnknown = (key: string): boolean => !Object.hasOwn(schema.properties, key);
    const unknown = schema.additionalProperties === false ? Object.keys(value).find(isUnknown) : undefined;
    if (unknown !== undefined) {
      const message = `${name} has the unknown member ${quoteInput(unknown)}; it can have ${Object.keys(schema.properties).join(", ")}`;
      throw new PicoError("bad_request", message, { what: name });
    }
    for (const [key, field] of fields) check(field, value[key], key);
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
