/**
 * Builds the summary of a workflow for the stream of finished jobs: the job's steps, waits and calls with their times, but without
 * their values. `docs/reference/job-endings.md` describes it. Pure.
 *
 * A workflow stores one record for each step, sleep, wait, signal, call and end of a child. A call is the record that lists the child jobs
 * for which the workflow waits. The builder gets these records in order, and makes an entry of each, except that the ends of children only
 * update their call.
 *
 * A sleep ends with a later record of the type `elapsed` that has the same name. A wait ends with such a record or with a `signal`. The
 * record of a child's end has the type `ended`. The record of a step is stored when the step has finished, so the step's start must be
 * estimated.
 */
import { KIB } from "../../../lib/units.ts";
import { nameOfInvalidSignal } from "../../../wire/invalid-signal.ts";
import type { ChildCounts } from "../definitions/queue-service.ts";
import { parseCall } from "../workflows/steps/call-format.ts";
import { type CallProgress, CallTable } from "../workflows/steps/call-table.ts";
import type { StoredStep } from "../workflows/steps/step-format.ts";

const ENTRIES_MAX = 100;
const SUMMARY_BYTES_MAX = 16 * KIB;
const LISTED_CHILDREN_MAX = 10;
/** What may come between two attempts of a step. `elapsed` ends a backoff early. */
const BEFORE_ATTEMPT_TYPES: readonly string[] = ["retry", "elapsed", "reopened"];

export interface SummaryEntry {
  readonly type: Exclude<StoredStep["type"], "ended">;
  readonly name: string;
  readonly atMs: number;
  /** The estimated start of a step's attempt. If the step followed no other result, this is absent until `withJobStart` sets it. */
  readonly fromMs?: number | undefined;
  /** How long a sleep, a wait or the backoff after a `retry` could last at most. */
  readonly ms?: number;
  /** These two are as in the step's record: a wait for a message, and the reference of the job that a signal has taken. */
  readonly forNext?: true;
  readonly took?: string;
  /** When a sleep, a wait or a call ended. */
  readonly endedAtMs?: number | undefined;
  /** Only a call has these four. It lacks the last if the ends of its children are not known. */
  readonly queue?: string;
  readonly count?: number;
  readonly refs?: readonly string[];
  readonly children?: ChildCounts | undefined;
}

/** These are members of a finished job's record. */
export interface WorkflowSummary {
  readonly steps?: readonly SummaryEntry[];
  readonly stepsOmitted?: true;
}

/** The summary of a job whose steps exist, but cannot be listed. */
export const OMITTED_SUMMARY: WorkflowSummary = { stepsOmitted: true };

/** An entry of the summary, with what `finish` needs to work out its start or its end. */
interface Listed {
  entry: SummaryEntry;
  call?: CallProgress;
  /** The number of records that the handler had seen when it began the step. It is absent if unknown, or impossible at this offset. */
  readonly seen?: number | undefined;
  readonly offset?: number;
}

export class WorkflowSummaryBuilder {
  readonly #listed: Listed[] = [];
  readonly #calls = new CallTable();
  /** When each call got its latest end of a child. */
  readonly #childEndsMs = new Map<CallProgress, number>();
  /** By name, the time of the first `signal` or `elapsed`. */
  readonly #waitEndsMs = new Map<string, number>();
  /** By offset, the time of each record. */
  readonly #timesMs = new Map<number, number>();
  /** Whether some entries were left out because of `ENTRIES_MAX`. */
  #hasUnlisted = false;

  /** Call it with each record in order, even if the list is full. A later record may end a wait or a call that is listed. */
  add(step: StoredStep, offset: number): void {
    const { type, name, ms, forNext, took, atMs } = step;
    const optional = { ...(ms !== null && { ms }), ...(forNext && { forNext }), ...(took !== undefined && { took }) };
    const seen = step.seen !== undefined && step.seen <= offset ? step.seen : undefined;
    this.#timesMs.set(offset, atMs);
    if (step.replaces !== undefined) this.#noteReplaced(name, step.replaces);
    if (type === "ended") this.#addEndOfChild(step, offset);
    else if (type === "call") this.#addCall(step, offset);
    // Half of a surrogate pair would make the whole record unreadable for other programs.
    else this.#list({ entry: { type, name: name.toWellFormed(), atMs, ...optional }, seen, offset });
    const endsWait = type === "signal" || type === "elapsed";
    if (endsWait && !this.#waitEndsMs.has(name.toWellFormed())) this.#waitEndsMs.set(name.toWellFormed(), atMs);
  }

  /** `hasAllRecords` is false if the caller has stopped early. */
  finish({ hasAllRecords }: { readonly hasAllRecords: boolean }): WorkflowSummary {
    const steps: SummaryEntry[] = [];
    let sizeBytes = "[]".length;
    for (const listed of this.#listed) {
      const isStep = isAttempt(listed.entry);
      const entry = isStep ? this.#withStart(listed, steps) : this.#withEnd(listed, hasAllRecords);
      // Leave room for the time that `withJobStart` adds.
      sizeBytes += Buffer.byteLength(JSON.stringify(isStep ? { ...entry, fromMs: entry.atMs } : entry)) + ",".length;
      if (sizeBytes > SUMMARY_BYTES_MAX) break;
      steps.push(entry);
    }
    const isWhole = hasAllRecords && !this.#hasUnlisted && steps.length === this.#listed.length;
    return { ...(steps.length > 0 && { steps }), ...(!isWhole && OMITTED_SUMMARY) };
  }

  /**
   * Handles a signal that replaces an invalid one at `offset`. The invalid signal gets the name that it has in a list of the job's steps,
   * and no longer ends its wait.
   */
  #noteReplaced(name: string, offset: number): void {
    this.#waitEndsMs.delete(name.toWellFormed());
    const listed = this.#listed.find((each) => each.offset === offset);
    if (listed !== undefined) listed.entry = { ...listed.entry, name: nameOfInvalidSignal(name, offset) };
  }

  #list(listed: Listed): void {
    if (this.#listed.length < ENTRIES_MAX) this.#listed.push(listed);
    else this.#hasUnlisted = true;
  }

  /**
   * Lists a call. If a partial call with only some of the children was stored earlier, this one takes that call's place and time, because
   * the sends began then.
   */
  #addCall(step: StoredStep, offset: number): void {
    // Look the call up before and after adding the record. If it is the same one, the table has ignored the record.
    const replaced = this.#calls.currentVersionOf(step.name);
    this.#calls.add(step, offset);
    const call = this.#calls.currentVersionOf(step.name);
    if (call === undefined || call === replaced) return;
    const { queue, refs } = parseCall(step);
    const earlier = replaced === undefined ? undefined : this.#listed.find((listed) => listed.call === replaced);
    const entry: SummaryEntry = {
      type: "call",
      name: step.name.toWellFormed(),
      atMs: earlier?.entry.atMs ?? step.atMs,
      queue,
      count: refs.length,
      refs: refs.slice(0, LISTED_CHILDREN_MAX),
    };
    if (earlier === undefined) this.#list({ entry, call });
    else Object.assign(earlier, { entry, call });
  }

  #addEndOfChild(step: StoredStep, offset: number): void {
    const call = this.#calls.find(step.name);
    if (call === undefined || call.openCount === 0) return;
    this.#calls.add(step, offset);
    this.#childEndsMs.set(call, step.atMs);
  }

  /**
   * Estimates a step's start, which is not stored, as the time of the last result that its handler had. The dashboard uses the same
   * rule.
   */
  #withStart({ entry, seen }: Listed, earlier: readonly SummaryEntry[]): SummaryEntry {
    // `seen - 1` is the offset of the last record that the handler had. Without `seen`, use the latest end before this step's.
    const lastResultAtMs = seen === undefined ? lastEndUntil(earlier, entry.atMs) : this.#timesMs.get(seen - 1);
    const boundsMs = [lastResultAtMs, this.#endOfBackoff(entry, earlier)].filter((boundMs) => boundMs !== undefined);
    return boundsMs.length === 0 ? entry : { ...entry, fromMs: Math.min(Math.max(...boundsMs), entry.atMs) };
  }

  /** Returns when the step's previous attempt let it run again, or undefined for its first attempt. */
  #endOfBackoff({ name }: SummaryEntry, earlier: readonly SummaryEntry[]): number | undefined {
    const previous = earlier.findLast((each) => each.name === name && BEFORE_ATTEMPT_TYPES.includes(each.type));
    return previous === undefined ? undefined : previous.atMs + (previous.ms ?? 0);
  }

  /** Adds the time at which a sleep, a wait or a call ended, and the counts of a call's children. */
  #withEnd({ entry, call }: Listed, hasAllRecords: boolean): SummaryEntry {
    if (call !== undefined) {
      const { result: succeeded, dead, removed } = call.counts;
      const children = { succeeded, dead, removed, open: call.openCount };
      if (children.open === 0) return { ...entry, children, endedAtMs: this.#childEndsMs.get(call) };
      // Some children seem open, but their ends may be among the unread records. The counts are then left out.
      return hasAllRecords ? { ...entry, children } : entry;
    }
    const endedAtMs = entry.type === "wait" || entry.type === "sleep" ? this.#waitEndsMs.get(entry.name) : undefined;
    // A signal may come before its wait.
    return endedAtMs === undefined ? entry : { ...entry, endedAtMs: Math.max(entry.atMs, endedAtMs) };
  }
}

/** Whether the entry is one run of a step's function. */
function isAttempt({ type }: SummaryEntry): boolean {
  return type === "step" || type === "retry" || type === "failed";
}

/** Returns the latest time, up to `untilMs`, at which any of the entries ended. */
function lastEndUntil(entries: readonly SummaryEntry[], untilMs: number): number | undefined {
  const endsMs = entries.flatMap(({ type, atMs, endedAtMs }) => (type === "step" || type === "failed" ? atMs : (endedAtMs ?? [])));
  const earlierMs = endsMs.filter((endMs) => endMs <= untilMs);
  return earlierMs.length === 0 ? undefined : Math.max(...earlierMs);
}

/**
 * Moves the estimated start of each step to no earlier than the job's first delivery. `startedAtMs` is 0 if there was none. A redrive
 * resets that time, so a step from before the redrive is only known to have followed the first send.
 */
export function withJobStart(summary: WorkflowSummary, job: { readonly sentAtMs: number; readonly startedAtMs: number }): WorkflowSummary {
  const steps = summary.steps?.map((entry) => {
    if (!isAttempt(entry)) return entry;
    // The step began after both of these times. One that is later than the step's own record is ignored.
    const boundsMs = [entry.fromMs ?? Math.min(job.sentAtMs, entry.atMs), job.startedAtMs];
    return { ...entry, fromMs: Math.max(...boundsMs.filter((boundMs) => boundMs <= entry.atMs)) };
  });
  return steps === undefined ? summary : { ...summary, steps };
}

/** Leaves out what has happened after this time. The counts of a call that was still open then are not known. */
export function summaryUntil({ steps = [], ...others }: WorkflowSummary, untilMs: number): WorkflowSummary {
  const hadEnded = ({ endedAtMs }: SummaryEntry): boolean => endedAtMs !== undefined && endedAtMs <= untilMs;
  const earlier = steps
    .filter(({ atMs }) => atMs <= untilMs)
    .map((entry) => (hadEnded(entry) ? entry : { ...entry, endedAtMs: undefined, children: undefined }));
  return { ...(earlier.length > 0 && { steps: earlier }), ...others };
}
