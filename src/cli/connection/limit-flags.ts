/** The flags for a token's limits, which `pico admin tokens issue` and `pico auth sign` share. */
import { inheritLimits, LIMIT_NAMES, type LimitName, TOKEN_LIMITS, type TokenLimits } from "../../lib/auth/token-limits.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { parseSize } from "../framework/quantities.ts";

export const LIMIT_FLAGS: readonly FlagDefinition[] = LIMIT_NAMES.map((name) => {
  const { flag, isBytes, description } = TOKEN_LIMITS[name];
  const where = name === "payloadBytesMax" ? "" : ", on each node";
  return defineCallFlag(flag, isBytes ? "SIZE" : "NUMBER", `the most ${description}${where}`, "that of your own token, if any");
});

/** Returns an empty object if no limit is given. Throws `settings`. */
export function readLimits(values: FlagValues): { readonly limits?: TokenLimits } {
  const limits = inheritLimits(Object.fromEntries(LIMIT_NAMES.map((name) => [name, readLimit(values, name)])));
  return limits === undefined ? {} : { limits };
}

function readLimit(values: FlagValues, name: LimitName): number | null {
  const { flag, isBytes, minimum } = TOKEN_LIMITS[name];
  if (!isBytes) return values.number(flag, minimum, Number.MAX_SAFE_INTEGER);
  const given = values.text(flag);
  if (given === null) return null;
  const bytes = parseSize(given.text);
  if (bytes !== null && bytes >= minimum) return bytes;
  throw invalidFlagValue(given, `is not a size${minimum > 0 ? " above 0" : ""}; write it as in 4096, 64KiB or 10MB`);
}
