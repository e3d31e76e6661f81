/** The schema of a token's limits, in a scope and in a request to sign. */
import { type TInteger, type TObject, type TOptional, Type as t } from "@sinclair/typebox";
import { type LimitName, TOKEN_LIMITS } from "../../domain/auth/token-limits.ts";
import { byName, listSettings } from "../setting.ts";
import { valueSchema } from "./settings.ts";

type Members = Record<LimitName, TOptional<TInteger>>;

export function limitsSchema(description: string): TObject<Members> {
  const members = byName(listSettings(TOKEN_LIMITS), (limit) =>
    t.Optional(valueSchema(limit.type, { maximum: Number.MAX_SAFE_INTEGER, description: limit.description })),
  );
  return t.Object(members as Members, { additionalProperties: false, description });
}
