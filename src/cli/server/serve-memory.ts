/** `--memory-limit`, for every command that divides its memory into budgets. */
import type { MemoryLimit } from "../../io/memory-limit.ts";
import { MIB } from "../../lib/units.ts";
import { defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { parseSize } from "../framework/quantities.ts";

/** The runtime alone needs more, so a smaller value has probably lost its unit. */
const GIVEN_BYTES_MIN = 64 * MIB;

export const MEMORY_LIMIT_FLAG: FlagDefinition = defineFlag(
  "--memory-limit",
  "SIZE",
  "the memory that this process may use, such as 512MiB; below 2GiB, caches and buffers are made smaller",
  "the limit of the container or service, or else the machine's memory",
);

/** Returns the flag's limit, or else the one that was `found`. Throws `settings`. */
export function chooseMemoryLimit(values: FlagValues, found: MemoryLimit | undefined): MemoryLimit | undefined {
  const given = values.text(MEMORY_LIMIT_FLAG.flag);
  if (given === null) return found;
  const bytes = parseSize(given.text);
  if (bytes === null || bytes < GIVEN_BYTES_MIN)
    throw invalidFlagValue(given, "is not a size of 64MiB or more; write it as 512MiB or 1GiB");
  return { bytes, source: "flag", found };
}
