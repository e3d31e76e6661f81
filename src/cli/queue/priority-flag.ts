/** The flag `--priority` of the commands that send jobs. */
import { JOB_PRIORITY_MAX } from "../../wire/jobs.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";

const HELP = `from -${JOB_PRIORITY_MAX} to ${JOB_PRIORITY_MAX}, and higher goes first; needs a queue with --fair`;

export const PRIORITY_FLAG: FlagDefinition = defineCallFlag("--priority", "NUMBER", HELP, 0);

/** Returns the option of a send, or none if the flag is not given. */
export function readPriority(values: FlagValues): { readonly priority?: number } {
  const priority = values.number(PRIORITY_FLAG.flag, -JOB_PRIORITY_MAX, JOB_PRIORITY_MAX);
  return priority === null ? {} : { priority };
}
