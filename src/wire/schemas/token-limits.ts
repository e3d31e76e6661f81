/** The schema of a token's limits, in a scope and in a request to sign. */
import { type TInteger, type TObject, type TOptional, Type as t } from "@sinclair/typebox";
import { LIMIT_NAMES, type LimitName, TOKEN_LIMITS } from "../../lib/auth/token-limits.ts";

type Members = Record<LimitName, TOptional<TInteger>>;

export function limitsSchema(description: string): TObject<Members> {
  const members = LIMIT_NAMES.map((name) => {
    const { minimum, description: unit } = TOKEN_LIMITS[name];
    return [name, t.Optional(t.Integer({ minimum, maximum: Number.MAX_SAFE_INTEGER, description: `The most ${unit}` }))];
  });
  return t.Object(Object.fromEntries(members) as Members, { additionalProperties: false, description });
}
