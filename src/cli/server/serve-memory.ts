/** `--memory-limit`, for every command that divides its memory into budgets. */
import type { MemoryLimit } from "../../io/memory-limit.ts";
import { RUNTIME_MEMORY_VARIABLE } from "../../io/runtime-memory.ts";
import { MIB } from "../../lib/units.ts";
import { defineFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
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

/** May start the program again, so call it before the command reads or writes anything. Throws `settings`. */
export function passMemoryLimit(values: FlagValues, { readMemoryLimit, runtimeMemory }: ProgramProcess): void {
  if (runtimeMemory === undefined) return;
  const limit = chooseMemoryLimit(values, readMemoryLimit?.());
  if (limit !== undefined && runtimeMemory.exceeds(limit.bytes)) runtimeMemory.restartWith(limit.bytes);
}

/** Returns null unless `passMemoryLimit` has failed. */
export function runtimeMemoryWarning(limit: MemoryLimit | undefined, { runtimeMemory }: ProgramProcess): string | null {
  if (limit === undefined || runtimeMemory?.exceeds(limit.bytes) !== true) return null;
  const remedy = `start the node with the variable ${RUNTIME_MEMORY_VARIABLE}=${limit.bytes}`;
  return `the runtime does not know the memory limit, and may exceed it under load; ${remedy}`;
}
