/**
 * Lists the finished jobs of a queue that has no stream for them, latest first. That takes two lists: the queue's history has every job
 * but only the latest, and without their contents. Its kept jobs reach further back, but only some jobs are kept.
 *
 * A cursor is `{ history, kept, shownRefs }`. Each of the first two is `{ jobs, next }`, with the jobs that are loaded but not shown yet.
 */
import { listJobs, listKeptJobs } from "../api.js";

const START = { history: { jobs: [], next: "" }, kept: { jobs: [], next: "" }, shownRefs: new Set() };

/** Returns `{ messages, next?, error? }`, like `listJobs`. If the kept jobs cannot be read, the page has the others, and that error. */
export async function listFinishedJobs(name, { cursor, limit, signal }) {
  const from = cursor || START;
  const fill = (list, load) => loadAtLeast(limit, list, from.shownRefs, load);
  const [history, keptResult] = await Promise.all([
    fill(from.history, (next) => listJobs(name, { state: "done", cursor: next, limit, signal })),
    fill(from.kept, (next) => listKeptJobs(name, { cursor: next, limit, signal })).catch((error) => ({ jobs: [], error })),
  ]);
  const { error, ...kept } = keptResult;
  // A kept job takes the place of its entry in the history, which decides the order of jobs that have ended at the same time.
  const byRef = new Map([...history.jobs, ...kept.jobs].map((job) => [job.ref, job]));
  const messages = [...byRef.values()].sort((left, right) => right.endedAt - left.endedAt).slice(0, limit);
  const shownRefs = new Set([...from.shownRefs, ...messages.map(({ ref }) => ref)]);
  const hasMore = byRef.size > limit || history.next !== undefined || kept.next !== undefined;
  return { messages, error, next: hasMore ? { history, kept, shownRefs } : undefined };
}

/** Returns the list with at least `count` jobs that have not been shown, or with all that remain. */
async function loadAtLeast(count, list, shownRefs, load) {
  const isNew = ({ ref }) => !shownRefs.has(ref);
  const jobs = list.jobs.filter(isNew);
  let { next } = list;
  while (jobs.length < count && next !== undefined) {
    const page = await load(next);
    jobs.push(...page.messages.filter(isNew));
    next = page.next;
  }
  return { jobs, next };
}
