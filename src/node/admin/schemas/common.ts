/** Building blocks of the admin API's schemas. They import TypeBox directly: Elysia's own `t.Integer` also accepts strings. */
import { type Static, type TSchema, Type as t } from "@sinclair/typebox";
import { ADMIN_ITEMS_MAX, NODE_ID_MAX, NODE_ID_MIN } from "../../../lib/limits.ts";

export const Count = (description: string) => t.Integer({ minimum: 0, description });

export const NodeId = (description: string) => t.Integer({ minimum: NODE_ID_MIN, maximum: NODE_ID_MAX, description });

export const Timestamp = (description: string) => t.Integer({ minimum: 0, description: `${description}, in ms since 1970` });

/** Makes a schema nullable. `nullMeaning` completes the sentence "null ..." and is appended to the schema's description. */
export function Nullable<Schema extends TSchema>(schema: Schema, nullMeaning: string) {
  const { description, ...undescribed } = schema;
  return t.Union([undescribed as Schema, t.Null()], { description: `${description}; null ${nullMeaning}` });
}

/** Marks a field that earlier versions do not send. The CLI reads its absence as `value`. */
export function Added<Schema extends TSchema>(schema: Schema, value: Static<Schema>): Schema {
  return { ...schema, default: value };
}

/**
 * One of several strings. This is not a union of literals, because the OpenAPI plugin drops the description of such a
 * union. TypeBox ignores `enum` and validates by the pattern.
 */
export function OneOf<const Value extends string>(values: readonly Value[], description: string) {
  return t.Unsafe<Value>(t.String({ enum: values, pattern: `^(?:${values.join("|")})$`, description }));
}

/** The first items of a list, and its full length. */
export function TruncatedList<Item extends TSchema>(item: Item, description: string) {
  const items = t.Array(item, { maxItems: ADMIN_ITEMS_MAX });
  return t.Object({ count: Count("Total number, including the items that are not listed"), items }, { description });
}

export const AdminError = t.Object(
  { error: t.String({ description: "What failed, the offending value, and how to fix it" }) },
  { $id: "AdminError" },
);
