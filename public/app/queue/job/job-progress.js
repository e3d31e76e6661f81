/** Finds how far a job has got, from the reports in its output. */
import { readJobOutput } from "../api.js";

/** The node returns at most 1,000 events in one response. */
const EARLIER_EVENTS = 1000;
/** A conversation has room for about 3,300 turns, and each wake adds two events. */
const EARLIER_PAGES_MAX = 10;

/**
 * Returns the latest percentage that still counts, null if there is none, or undefined if that depends on earlier events. A command reports
 * its progress as text. A job starts over with each delivery, but a workflow that wakes is still where it was.
 */
export function percentOf(events, isWorkflow = false) {
  let isReplaying = false;
  for (const { type, attempt, value, repeat } of events.toReversed()) {
    const isRepeat = repeat === true || type === "repeated";
    isReplaying ||= isRepeat;
    const isWake = type === "started" && (isReplaying || (isWorkflow && attempt === 1));
    if (isRepeat || isWake) continue;
    if (type !== "progress") return null;
    const percent = value?.percent ?? value;
    if (typeof percent === "number") return Number.isFinite(percent) ? percent : null;
    if (typeof percent === "string" && /^\s*\d{1,3}(\.\d+)?\s*%?\s*$/.test(percent)) return Number.parseFloat(percent);
  }
  return undefined;
}

/**
 * Returns a function that takes the latest `{ events, next }` of one job's output, and whether the job is known to have steps. It resolves
 * with the percentage, or null. Each wake adds events, so the report may be before those. It reads them only once.
 */
export function makeProgressReader(name, signal) {
  /** The percentage as of the position `next`. */
  let known = { next: 0, percent: null, isWorkflow: false };
  return async (ref, latest, hasSteps = false) => {
    const isWorkflow = known.isWorkflow || hasSteps || latest.events.some(isOfWorkflow);
    // A restore can shorten an output.
    if (isWorkflow !== known.isWorkflow || latest.next < known.next) known = { next: 0, percent: null, isWorkflow };
    let percent = percentOf(latest.events, isWorkflow);
    let to = latest.next - latest.events.length;
    for (let pageCount = 0; percent === undefined && to > known.next && pageCount < EARLIER_PAGES_MAX; pageCount++) {
      const from = Math.max(known.next, to - EARLIER_EVENTS);
      const earlier = await readJobOutput(name, ref, { from, signal });
      // Large events have made the page short, and an older percentage would be wrong.
      percent = earlier.next < to ? null : percentOf(earlier.events.slice(0, to - from), isWorkflow);
      to = from;
    }
    if (percent === undefined) percent = to <= known.next ? known.percent : null;
    known = { next: latest.next, percent, isWorkflow };
    return percent;
  };
}

function isOfWorkflow({ type, repeat, step }) {
  return type === "repeated" || repeat === true || step !== undefined;
}
