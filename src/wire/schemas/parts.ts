/** Building blocks of the schemas of JSON documents. They import TypeBox directly: Elysia's own `t.Integer` also accepts strings. */
import { type Static, type TNumber, type TSchema, Type as t } from "@sinclair/typebox";
import { NODE_ID_MAX, NODE_ID_MIN, TRAFFIC_WINDOW_MS } from "../../domain/limits.ts";

export const Count = (description: string) => t.Integer({ minimum: 0, description });

export const NodeId = (description: string) => t.Integer({ minimum: NODE_ID_MIN, maximum: NODE_ID_MAX, description });

export const Timestamp = (description: string) => t.Integer({ minimum: 0, description: `${description}, in ms since 1970` });

/** Makes a schema nullable. `nullMeaning` completes the sentence "null ..." and is appended to the schema's description. */
export function Nullable<Schema extends TSchema>(schema: Schema, nullMeaning: string) {
  const { description, ...undescribed } = schema;
  return t.Union([undescribed as Schema, t.Null()], { description: `${description}; null ${nullMeaning}` });
}

/**
 * One of several strings. This is not a union of literals, because the OpenAPI plugin drops the description of such a
 * union. TypeBox ignores `enum` and validates by the pattern.
 */
export function OneOf<const Value extends string>(values: readonly Value[], description: string) {
  return t.Unsafe<Value>(t.String({ enum: values, pattern: `^(?:${values.join("|")})$`, description }));
}

export function Rate(what: string): TNumber {
  return t.Number({ minimum: 0, description: `${what} per second, over the last ${TRAFFIC_WINDOW_MS / 1000} s` });
}

/** The type of the values of a schema, read-only at every depth. */
export type Document<Schema extends TSchema> = DeepReadonly<Static<Schema>>;

type DeepReadonly<Value> = Value extends object ? { readonly [Key in keyof Value]: DeepReadonly<Value[Key]> } : Value;
