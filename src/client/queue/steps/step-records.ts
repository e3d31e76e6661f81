/** A worker's copy of one job's records, and the results that they make up. Pure. */
import type { JobStep, StepMarks } from "../../../wire/jobs.ts";

/** Each name has one of each at most: a step's value, the start of a wait, and the end of that wait. */
export type StepKind = "value" | "start" | "end";

export const KINDS: Readonly<Record<JobStep["type"], StepKind>> = {
  step: "value",
  wait: "start",
  sleep: "start",
  signal: "end",
  elapsed: "end",
};

/** `index` is the record's position among those that count. */
export type KnownStep = JobStep & StepMarks & { readonly index: number };

/** What a step or a wait returns to the handler. */
export interface StepResult {
  readonly value: unknown;
  /** The index of the record that has completed it: a step's value, or the later of a wait's start and end. */
  readonly place: number;
  /** The record that shows that the handler had made the call: a step's value, or a wait's start. */
  readonly start: KnownStep;
}

export class StepRecords {
  /** The first record of each kind and name, which is the one that counts. */
  readonly #first = new Map<string, KnownStep>();
  /** In the order of their places. */
  readonly #results: StepResult[] = [];
  #lastUnmarkedIndex = -1;

  find(kind: StepKind, name: string): KnownStep | undefined {
    return this.#first.get(`${kind} ${name}`);
  }

  add(record: JobStep & StepMarks): void {
    const kind = KINDS[record.type];
    if (this.find(kind, record.name) !== undefined) return;
    const known = { ...record, index: this.#first.size };
    this.#first.set(`${kind} ${record.name}`, known);
    if (kind !== "end" && known.ordered !== true) this.#lastUnmarkedIndex = known.index;
    const start = kind === "end" ? this.find("start", record.name) : known;
    const end = kind === "start" ? this.find("end", record.name) : known;
    if (start !== undefined && end !== undefined) this.#results.push(resultOf(start, end));
  }

  /** Whether a worker that does not mark its records, such as one of 0.6.0, may have run the job after this record. */
  hasUnmarkedAfter({ index }: KnownStep): boolean {
    return this.#lastUnmarkedIndex > index;
  }

  /** Returns the last result before this place that the handler is expected to ask for. */
  resultBefore(place: number): StepResult | undefined {
    return this.#results.findLast((result) => result.place < place && this.#isExpected(result));
  }

  /** Returns the first result after this place that the handler is expected to ask for. */
  resultAfter(place: number): StepResult | undefined {
    return this.#results.find((result) => result.place > place && this.#isExpected(result));
  }

  /** The function of a stored step does not run again, so nothing asks for the results within it. */
  #isExpected({ start: { outer } }: StepResult): boolean {
    return outer === undefined || this.find("value", outer) === undefined;
  }
}

/** A step has only one record, which is both its start and its end. */
export function resultOf(start: KnownStep, end: KnownStep = start): StepResult {
  return { value: end.value, place: Math.max(start.index, end.index), start };
}
