/**
 * The path step `@type`, which names the type of a value: a record, a message, or the branch that a union or `oneof` has taken.
 *
 * A record's JSON does not have these names. For a column or a condition that asks for one, the body is decoded once more with them as
 * members: `{"@type":"bank.Deposit"}` in an object, and `"amount.@type":"long"` beside any other value. They precede the real members,
 * so a real field of that name wins.
 */
import { utf8Encoder } from "../../lib/bytes.ts";

export const TYPE_STEP = "@type";

/** A condition matches any item of an array, so `fullAndShort` lets it give either name. */
export type TypeNaming = "full" | "fullAndShort";

/** The JSON of a name. */
export type TypeName = Readonly<Record<TypeNaming, Uint8Array>>;

const NULL_JSON = utf8Encoder.encode("null");
/** Of a union that is null, and of a `oneof` with no field set. */
export const NO_TYPE: TypeName = { full: NULL_JSON, fullAndShort: NULL_JSON };

export function isTypePath(path: string): boolean {
  return path === TYPE_STEP || path.endsWith(`.${TYPE_STEP}`);
}

export function typeNameOf(fullName: string): TypeName {
  const shortName = fullName.slice(fullName.lastIndexOf(".") + 1);
  return {
    full: utf8Encoder.encode(JSON.stringify(fullName)),
    fullAndShort: utf8Encoder.encode(JSON.stringify([fullName, shortName])),
  };
}
