/** The summary of a job's run, which is its steps without their values. `docs/reference/job-endings.md` describes it. Pure. */
import { KIB } from "../../../lib/units.ts";
import type { ChildCounts } from "../queue-service.ts";
import { parseCall } from "../steps/call-format.ts";
import { type CallProgress, CallTable } from "../steps/call-table.ts";
import type { StoredStep } from "../steps/step-format.ts";

const ENTRIES_MAX = 100;
const SUMMARY_BYTES_MAX = 16 * KIB;
const LISTED_CHILDREN_MAX = 10;

export interface SummaryEntry {
  readonly type: Exclude<StoredStep["type"], "ended">;
  readonly name: string;
  readonly atMs: number;
  readonly ms?: number;
  /** When a sleep, a wait or a call ended. */
  readonly endedAtMs?: number | undefined;
  /** Only a call has these four. It lacks the last if the ends of its children are not known. */
  readonly queue?: string;
  readonly count?: number;
  readonly refs?: readonly string[];
  readonly children?: ChildCounts | undefined;
}

/** These are members of a finished job's record. */
export interface RunSummary {
  readonly steps?: readonly SummaryEntry[];
  readonly stepsOmitted?: true;
}

export const OMITTED_SUMMARY: RunSummary = { stepsOmitted: true };

interface Listed {
  entry: SummaryEntry;
  call?: CallProgress;
}

export class RunSummaryBuilder {
  readonly #listed: Listed[] = [];
  readonly #calls = new CallTable();
  /** When each call got its latest end of a child. */
  readonly #childEndsMs = new Map<CallProgress, number>();
  /** By name, the time of the first `signal` or `elapsed`. */
  readonly #waitEndsMs = new Map<string, number>();
  #hasUnlisted = false;

  /** Call it with each record in order, even if the list is full. A later record may end a wait or a call that is listed. */
  add(step: StoredStep, offset: number): void {
    const { type, name, ms, atMs } = step;
    if (type === "ended") this.#addEndOfChild(step, offset);
    else if (type === "call") this.#addCall(step, offset);
    // Half of a surrogate pair would make the whole record unreadable for other programs.
    else this.#list({ entry: { type, name: name.toWellFormed(), atMs, ...(ms !== null && { ms }) } });
    const endsWait = type === "signal" || type === "elapsed";
    if (endsWait && !this.#waitEndsMs.has(name.toWellFormed())) this.#waitEndsMs.set(name.toWellFormed(), atMs);
  }

  /** `hasAllRecords` is false if the caller has stopped early. */
  finish({ hasAllRecords }: { readonly hasAllRecords: boolean }): RunSummary {
    const steps: SummaryEntry[] = [];
    let sizeBytes = "[]".length;
    for (const listed of this.#listed) {
      const entry = this.#withEnd(listed, hasAllRecords);
      sizeBytes += Buffer.byteLength(JSON.stringify(entry)) + ",".length;
      if (sizeBytes > SUMMARY_BYTES_MAX) break;
      steps.push(entry);
    }
    const isWhole = hasAllRecords && !this.#hasUnlisted && steps.length === this.#listed.length;
    return { ...(steps.length > 0 && { steps }), ...(!isWhole && OMITTED_SUMMARY) };
  }

  #list(listed: Listed): void {
    if (this.#listed.length < ENTRIES_MAX) this.#listed.push(listed);
    else this.#hasUnlisted = true;
  }

  /** A call takes the place and the time of the partial call that it replaces, because its sends began then. */
  #addCall(step: StoredStep, offset: number): void {
    const replaced = this.#calls.latestOf(step.name);
    this.#calls.add(step, offset);
    const call = this.#calls.latestOf(step.name);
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

  #withEnd({ entry, call }: Listed, hasAllRecords: boolean): SummaryEntry {
    if (call !== undefined) {
      const { result: succeeded, dead, removed } = call.counts;
      const children = { succeeded, dead, removed, open: call.openCount };
      if (children.open === 0) return { ...entry, children, endedAtMs: this.#childEndsMs.get(call) };
      return hasAllRecords ? { ...entry, children } : entry;
    }
    const endedAtMs = entry.type === "wait" || entry.type === "sleep" ? this.#waitEndsMs.get(entry.name) : undefined;
    // A signal may come before its wait.
    return endedAtMs === undefined ? entry : { ...entry, endedAtMs: Math.max(entry.atMs, endedAtMs) };
  }
}

/** Leaves out what has happened after this time. The counts of a call that was still open then are not known. */
export function summaryUntil({ steps = [], ...others }: RunSummary, untilMs: number): RunSummary {
  const hadEnded = ({ endedAtMs }: SummaryEntry): boolean => endedAtMs !== undefined && endedAtMs <= untilMs;
  const earlier = steps
    .filter(({ atMs }) => atMs <= untilMs)
    .map((entry) => (hadEnded(entry) ? entry : { ...entry, endedAtMs: undefined, children: undefined }));
  return { ...(earlier.length > 0 && { steps: earlier }), ...others };
}
