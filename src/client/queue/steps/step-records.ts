/**
 * A worker's copy of the records in one job's stream of steps. It does no I/O. The files in this folder share these terms:
 *
 * - A *call* is one use of `step`, `sleep`, `waitFor`, `call` or `callEach` by the handler. "Wait" covers all but the first.
 * - A step has one record, with its value. A wait has a *start* record and an *end* record, which is a signal or `elapsed`. An *early
 *   signal* is one that is stored before its wait has started. A wait for children has the records in `../children/call-names.ts`.
 * - A *result* is what a call returns. Its *place* is the index of the record that completed it. For example, after the records "start of
 *   A", "value of B" and "signal for A", B has place 1 and A has place 2.
 * - A *replay* is a later delivery, whose handler starts from the top and gets the stored results.
 * - The *marks* of a record are its fields `seen` and `outer` (see `StepMarks`). They tell a replay when to expect the call. Records that a
 *   worker or node of 0.6.0 has written are *unmarked*.
 */
import type { JobStep, StepMarks } from "../../../wire/jobs.ts";
import { parseSuffix } from "../children/call-names.ts";
import { CallRecords } from "../children/call-records.ts";
import type { JobCallStep } from "../core/child-jobs.ts";

/** What a record is: a step's value, a wait's start or end, or a list of children. For each name, one record of each kind counts. */
export type StepKind = "value" | "start" | "end" | "call";

export const KINDS: Readonly<Record<KnownStep["type"], StepKind>> = {
  step: "value",
  wait: "start",
  sleep: "start",
  signal: "end",
  elapsed: "end",
  call: "call",
};

/** `index` is the record's position in the job's records. */
export type KnownStep = Omit<JobStep, "type"> & StepMarks & { readonly type: JobStep["type"] | "call"; readonly index: number };

/** What a step or a wait returns to the handler. */
export interface StepResult {
  readonly value: unknown;
  /** The index of the record that has completed it: a step's value, or the later of a wait's start and end. */
  readonly place: number;
  /** The record that shows that the handler had made the call: a step's value, or a wait's start. */
  readonly start: KnownStep;
}

export class StepRecords {
  readonly children = new CallRecords();
  /** The first record of each kind and name, which is the one that counts. */
  readonly #first = new Map<string, KnownStep>();
  readonly #calls: KnownStep[] = [];
  #count = 0;
  #childEndCount = 0;
  #earlySignalCount = 0;
  #lastPlace = -1;
  #lastUsedPlace = -1;
  #lastUnmarkedIndex = -1;

  /** The record of each call that any delivery has made: a step's value, or a wait's start. */
  get calls(): readonly KnownStep[] {
    return this.#calls;
  }

  /** The number of records that count against `STEP_RECORDS_MAX`, which the ends of children do not. */
  get limitedCount(): number {
    return this.#count - this.#childEndCount;
  }

  /** The number of signals that came before their waits. */
  get earlySignalCount(): number {
    return this.#earlySignalCount;
  }

  /** The highest place of a result, or -1. */
  get lastPlace(): number {
    return this.#lastPlace;
  }

  find(kind: StepKind, name: string): KnownStep | undefined {
    return this.#first.get(`${kind} ${name}`);
  }

  /** Adds the job's next record. If its type is from a later release, or it repeats a kind and name, it only takes up an index. */
  add(record: (JobStep | JobCallStep) & StepMarks): void {
    const index = this.#count++;
    if (record.type === "call" || record.type === "ended") this.children.add(record, index);
    if (record.type === "ended") {
      this.#childEndCount += 1;
      if (this.children.placeOf(record.name) === index) this.#lastPlace = index;
      return;
    }
    const kind = KINDS[record.type];
    const known = { ...record, index };
    if (kind === undefined || this.find(kind, record.name) !== undefined) return;
    this.#first.set(`${kind} ${record.name}`, known);
    const suffix = kind === "call" ? parseSuffix(record.name)?.suffix : undefined;
    // A round only continues a call, whose own record says what it depends on.
    if (kind !== "end" && suffix !== "redriven") this.#lastUsedPlace = Math.max(this.#lastUsedPlace, seenBy(known) - 1);
    // The handler makes no call under such a name, so a replay must not expect one.
    if (suffix !== undefined) return;
    if (kind !== "end") this.#calls.push(known);
    if (kind !== "end" && known.seen === undefined) this.#lastUnmarkedIndex = known.index;
    const isWaitOver = this.find("start", record.name) !== undefined && this.find("end", record.name) !== undefined;
    if (kind === "value" || isWaitOver) this.#lastPlace = known.index;
    else if (kind === "end") this.#earlySignalCount += 1;
  }

  /**
   * Whether a record may depend on the result of this call of children. That is so for any call that was made after the handler got the
   * result, and for a later value of a step, whose function may have awaited it.
   *
   * The exception is the step at `precedingPlace`, whose value has led to this call, so a deployment has added it above. That does not
   * follow if the call was first made within a step.
   */
  mayDependOn({ name, precedingPlace }: { readonly name: string; readonly precedingPlace: number | null }): boolean {
    const place = this.children.placeOf(name);
    if (place === null) return false;
    if (this.#lastUsedPlace >= place) return true;
    const addedPlace = this.find("call", name)?.outer === undefined ? precedingPlace : null;
    return this.#calls.some(({ type, index }) => type === "step" && index > place && index !== addedPlace);
  }

  /** Returns the name of a sleep or a wait that has ended after this place. */
  waitEndedAfter(place: number): string | undefined {
    return this.#calls.find(({ type, name }) => KINDS[type] === "start" && (this.find("end", name)?.index ?? -1) > place)?.name;
  }

  /** Whether a worker that does not mark its records, such as one of 0.6.0, may have run the job after this record. */
  hasUnmarkedAfter(index: number): boolean {
    return this.#lastUnmarkedIndex > index;
  }
}

/**
 * Returns the first place that the handler had not been given when it made this call. For an unmarked record that is unknown, so this
 * assumes the latest possible time: the call was made before any result that follows its record.
 */
export function seenBy({ seen, index }: KnownStep): number {
  return seen ?? index + 1;
}

/** A step has only one record, which is both its start and its end. */
export function resultOf(start: KnownStep, end: KnownStep = start): StepResult {
  return { value: end.value, place: Math.max(start.index, end.index), start };
}
