/** The flags for a token's limits, which `pico admin tokens issue` and `pico auth sign` share. */
import { inheritLimits, TOKEN_LIMITS, type TokenLimits } from "../../domain/auth/token-limits.ts";
import { listSettings } from "../../wire/setting.ts";
import type { FlagDefinition } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { readSettingFlags, settingFlags } from "../framework/setting-flags.ts";

const LIMITS = listSettings(TOKEN_LIMITS);

export const LIMIT_FLAGS: readonly FlagDefinition[] = settingFlags(LIMITS, "that of your own token, if any");

/** Returns an empty object if no limit is given. Throws `settings`. */
export function readLimits(values: FlagValues): { readonly limits?: TokenLimits } {
  const limits = inheritLimits(readSettingFlags(LIMITS, values));
  return limits === undefined ? {} : { limits };
}
