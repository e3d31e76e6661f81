/** TypeBox schemas for the values of settings, for OpenAPI and the admin API. */
import { type SchemaOptions, type TSchema, Type } from "@sinclair/typebox";
import { COLUMN_KINDS, TYPED_COLUMNS_MAX } from "../../domain/typed-column.ts";
import { describeDefault, isNumberType, type Setting, type SettingType } from "../setting.ts";

const Column = Type.Object({
  name: Type.String({ description: "Letters, digits and underscores" }),
  type: Type.Union([...COLUMN_KINDS.map((kind) => Type.Literal(kind)), Type.String({ pattern: "^decimal\\(\\d+,\\d+\\)$" })]),
  path: Type.Optional(Type.String({ description: "The field of the JSON body, such as `user.id`. By default it is the name" })),
  autoWiden: Type.Optional(Type.Boolean({ description: "The server widens the type when a number does not fit" })),
});

/** The schema of a value that is not null. A number has a maximum only if its declaration has one. */
export function valueSchema(type: SettingType, options: SchemaOptions = {}): TSchema {
  if (type.kind === "boolean") return Type.Boolean(options);
  if (type.kind === "fraction") return Type.Number({ minimum: 0, maximum: 1, ...options });
  if (type.kind === "text") return Type.String({ maxLength: type.lengthMax, ...options });
  if (isNumberType(type)) return Type.Integer({ minimum: type.min ?? 0, ...(type.max && { maximum: type.max }), ...options });
  if (type.kind === "columns") return Type.Array(Column, { maxItems: TYPED_COLUMNS_MAX, ...options });
  if (type.kind === "labels") return Type.Record(Type.String(), Type.String(), options);
  if (type.kind !== "choice") return Type.String(options);
  const literals = type.choices.map((choice) => Type.Literal(choice));
  return Type.Union(literals, options);
}

/** The schema of a field of a configuration, which accepts null if the setting has a default. */
export function settingSchema(setting: Setting): TSchema {
  const { type, description } = setting;
  if (setting.default === undefined) return valueSchema(type, { description });
  const value = valueSchema(isNumberType(type) ? { max: Number.MAX_SAFE_INTEGER, ...type } : type);
  const ifNull = `null ${setting.default === null ? "for" : "restores"} ${describeDefault(setting)}`;
  return Type.Union([...(value.anyOf ?? [value]), Type.Null()], { description: `${description}; ${ifNull}` });
}
