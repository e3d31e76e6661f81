/** Lets the jobs with common traits share one object. That saves memory, and lets consecutive jobs be stored in one row. Pure. */
import type { JobTraits } from "../format/record.ts";

export const ONLY_OUTPUT: JobTraits = { hasOutput: true };

/** The traits of each priority, by those that its jobs have besides. */
const WITH_PRIORITY = new Map<JobTraits | null, Map<number, JobTraits>>([
  [null, new Map()],
  [ONLY_OUTPUT, new Map()],
]);

export function withPriority(traits: JobTraits | null, priority: number): JobTraits | null {
  if (priority === 0) return traits;
  const shared = WITH_PRIORITY.get(traits);
  const result = shared?.get(priority) ?? { ...traits, priority };
  shared?.set(priority, result);
  return result;
}

/** Returns the shared object for traits that were read from a record, if there is one. */
export function toShared(traits: JobTraits): JobTraits | null {
  const { hasOutput, priority = 0, ...others } = traits;
  return Object.keys(others).length > 0 ? traits : withPriority(hasOutput === true ? ONLY_OUTPUT : null, priority);
}
