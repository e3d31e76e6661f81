/**
 * Warns if a new job has the id or unique name of another job among its headers, and no parent is recognised (`parent-jobs.ts`). The
 * program may have chosen that value on purpose, so it stays. But it may also have copied it, and would then lose the job unnoticed.
 */
import { JOB_HEADERS } from "../../wire/jobs.ts";
import { printWarning } from "../core/environment.ts";

/** Enough for the ids and names of the largest `receive`, twice over. */
const GENERATION_SIZE = 4000;

/** The values seen lately, in two generations. The older one is forgotten when the newer one is full. */
let newer = /* @__PURE__ */ new Set<string>();
let older = /* @__PURE__ */ new Set<string>();
let hasWarned = false;

export function noteIdOrName(header: string, value: string): void {
  if (newer.size >= GENERATION_SIZE) {
    older = newer;
    newer = new Set();
  }
  newer.add(`${header} ${value}`);
}

/** Warns at most once. It also notes the value, because the parent may have been received by another process. */
export function warnIfRepeated(header: string, value: string): void {
  if (hasWarned) return;
  const key = `${header} ${value}`;
  hasWarned = newer.has(key) || older.has(key);
  noteIdOrName(header, value);
  if (!hasWarned) return;
  const option = header === JOB_HEADERS.unique ? "unique" : "id";
  const problem = `a new job has the header ${header} ${JSON.stringify(value)} of another job, so it may be dropped as a duplicate`;
  printWarning(`${problem}; leave that header out if you have copied it, or use the option ${option} if it is intended`);
}
