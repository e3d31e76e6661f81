/**
 * A worker's copy of the records that the server stores for the steps of one job. It does no I/O. Start here to read the code of steps.
 *
 * An operation is one use of `step`, `sleep`, `waitFor`, `call` or `callEach` by the handler. Each stores records under its name:
 * - A step has a record for each failed attempt, and one for its outcome: its value, or its final failure.
 * - A `sleep` or `waitFor` has a start record and an end record. The end is a signal, or `elapsed` if the time has run out. A signal can be
 *   stored before its wait has started.
 * - A `call` or `callEach` has the records that `../../children/call-names.ts` lists.
 *
 * Every later delivery of the job is a replay: the handler starts from the top, and each operation returns its stored result. The results
 * must come in the same order as before, so each has a `resultIndex`, which is the index of the record that completed it. For example:
 *
 * ```
 * index  record
 * 0      start of the wait A
 * 1      value of the step B    B has the resultIndex 1
 * 2      signal for A           A has the resultIndex 2
 * ```
 *
 * Two fields of a record tell a replay when to expect its operation. Records that a worker or node of 0.6.0 has written lack both.
 * - `seen` is one more than the highest `resultIndex` that the handler had received when it started the operation. Above, an operation that
 *   the handler starts right after B has returned gets 2. Only a step's first `retry` record needs that, so its later ones have
 *   `Operation.neededAt` there instead.
 * - `outer` is the name of the step inside whose function the operation was started, if any.
 */
import { CallDependents, type Use } from "../../../../wire/call-dependents.ts";
import type { FailedAttempt, JobStep, StepMarks } from "../../../../wire/jobs.ts";
import { StepFailures } from "../../../../wire/step-failures.ts";
import { parseSuffix } from "../../children/call-names.ts";
import { CallRecords } from "../../children/call-records.ts";
import type { JobCallStep } from "../../core/child-jobs.ts";

/** What a record is: a step's value, a wait's start or end, or a list of children. For each name, one record of each kind counts. */
export type StepKind = "value" | "start" | "end" | "call";

export const KINDS: Readonly<Partial<Record<KnownStep["type"], StepKind>>> = {
  step: "value",
  wait: "start",
  sleep: "start",
  signal: "end",
  elapsed: "end",
  call: "call",
};

/** `index` is the record's position in the job's records. */
export interface KnownStep extends Omit<JobStep, "type">, StepMarks {
  readonly type: JobStep["type"] | "call";
  readonly index: number;
  /** A `retry` or `failed` record is kept with the type `step`, and has its value here. */
  readonly failure?: FailedAttempt;
}

/** The result of an operation. */
export interface StepResult {
  readonly value: unknown;
  /** The index of the record that has completed it: a step's value, or the later of a wait's start and end. */
  readonly resultIndex: number;
  /** The record that shows that the handler had started the operation: a step's value, a wait's start, or a call's list of children. */
  readonly start: KnownStep;
}

export class StepRecords {
  /** By the references of taken jobs, oldest first, the signals with their bodies. `UnreadMessages` deletes those that have been read. */
  readonly pendingMessages = new Map<string, KnownStep>();
  readonly children = new CallRecords();
  readonly failures = new StepFailures();
  readonly #callDependents = new CallDependents();
  /** The `failed` records, by their indexes. */
  readonly #finalFailures = new Map<number | null, KnownStep>();
  /** The first record of each kind and name, which is the one that counts. */
  readonly #first: Record<StepKind, Map<string, KnownStep>> = { value: new Map(), start: new Map(), end: new Map(), call: new Map() };
  readonly #operations: KnownStep[] = [];
  readonly #seenMarks = new Set<number | undefined>();
  /** By the reference of each taken job, the name of the `next` that has it. */
  readonly #nextNamesByRef = new Map<string, string>();
  readonly #neededAtByName = new Map<string, number>();
  #count = 0;
  #childEndCount = 0;
  #earlySignalCount = 0;
  #lastResultIndex = -1;
  /** The index of the last record of an operation that has no `seen`. */
  #lastIndexWithoutSeen = -1;

  /** One record for each operation that any delivery has started: a step's value, a wait's start, or a call's list of children. */
  get operations(): readonly KnownStep[] {
    return this.#operations;
  }

  /** The number of records that count against `STEP_RECORDS_MAX`. The records for retries and the ends of children do not count. */
  get limitedCount(): number {
    return this.#count - this.#childEndCount - this.failures.retryCount;
  }

  /** The number of signals that came before their waits. */
  get earlySignalCount(): number {
    return this.#earlySignalCount;
  }

  /** The highest `resultIndex` so far, or -1 if no operation has a result. */
  get lastResultIndex(): number {
    return this.#lastResultIndex;
  }

  find(kind: StepKind, name: string): KnownStep | undefined {
    return this.#first[kind].get(name);
  }

  /** Returns a step's final failure, or else its value. A worker that has lost its lease may store a value after the failure. */
  outcomeOf(name: string): KnownStep | undefined {
    return this.#finalFailures.get(this.failures.failureIndexOf(name)) ?? this.find("value", name);
  }

  /** Whether any delivery has started an operation right after getting the result with this index. */
  hasOperationAfter(resultIndex: number): boolean {
    return this.#seenMarks.has(resultIndex + 1);
  }

  /**
   * Returns the indexes of the results that have led to a step's value or a call, directly or through waits and failed steps. A record's
   * position does not tell that, because a delivery that has skipped a result stores its steps behind it too.
   */
  findResultsActedOn(): Set<number> {
    const indexes = new Set<number>();
    for (const operation of this.#operations.toReversed()) {
      const { type, name, seen, failure } = operation;
      const isWait = KINDS[type] === "start";
      const end = isWait ? this.find("end", name) : operation;
      const hasEffect = !isWait && failure === undefined;
      const leadsToEffect = end !== undefined && indexes.has(resultOf(operation, end).resultIndex);
      if (seen !== undefined && (hasEffect || leadsToEffect)) indexes.add(seen - 1);
    }
    return indexes;
  }

  /** The signals with the bodies of all jobs that this one has taken. */
  get messages(): KnownStep[] {
    return [...this.#nextNamesByRef.values()].flatMap((name) => this.find("end", name) ?? []);
  }

  /** Returns the `Operation.neededAt` that the step's latest retry has stored, or 0. */
  neededAtOf(name: string): number {
    return this.#neededAtByName.get(name) ?? 0;
  }

  /** Adds the job's next record. It only uses up an index if its type is from a later release, or if its kind and name exist already. */
  add(record: (JobStep | JobCallStep) & StepMarks): void {
    const index = this.#count++;
    const isBackoffEnd = record.type === "elapsed" && this.failures.retryAtMsOf(record.name) !== null;
    this.failures.add(record, index);
    this.#callDependents.add(record, index);
    if (isBackoffEnd) return;
    if (record.type === "retry" || record.type === "failed") this.#addFailedAttempt(record, index);
    if (record.type === "call" || record.type === "ended") this.children.add(record, index);
    if (record.type === "ended") {
      this.#childEndCount += 1;
      if (this.children.resultIndexOf(record.name) === index) this.#lastResultIndex = index;
      return;
    }
    const kind = KINDS[record.type];
    const known = { ...record, index };
    if (kind === undefined || this.find(kind, record.name) !== undefined) return;
    this.#first[kind].set(record.name, known);
    if (known.type === "signal" && known.took !== undefined) this.#addMessage(known.took, known);
    const suffix = kind === "call" ? parseSuffix(record.name)?.suffix : undefined;
    // A name such as "resize (partial 3)" is not that of an operation, so a replay must not expect the handler to use it.
    if (suffix !== undefined) return;
    if (kind !== "end") this.#addOperation(known);
    if (kind !== "end" && known.seen === undefined) this.#lastIndexWithoutSeen = known.index;
    const isWaitOver = this.find("start", record.name) !== undefined && this.find("end", record.name) !== undefined;
    if (kind === "value" || isWaitOver) this.#lastResultIndex = known.index;
    else if (kind === "end") this.#earlySignalCount += 1;
  }

  #addOperation(operation: KnownStep): void {
    this.#operations.push(operation);
    this.#seenMarks.add(operation.seen);
  }

  /** A second signal with the same message moves it. The `next` that had it is then as if it had never ended. */
  #addMessage(ref: string, signal: KnownStep): void {
    const formerName = this.#nextNamesByRef.get(ref);
    if (formerName !== undefined) this.#first.end.delete(formerName);
    this.#nextNamesByRef.set(ref, signal.name);
    this.pendingMessages.set(ref, signal);
  }

  #addFailedAttempt({ value, ...record }: JobStep & StepMarks, index: number): void {
    const known = { ...record, type: "step", index, failure: value as FailedAttempt } as const;
    if (record.type === "failed" || known.failure.attempt === 1) this.#addOperation(known);
    const isLaterRetry = record.type === "retry" && known.failure.attempt > 1;
    this.#neededAtByName.set(record.name, isLaterRetry ? (record.seen ?? 0) : 0);
    if (record.type !== "failed") return;
    this.#finalFailures.set(index, known);
    this.#lastResultIndex = index;
  }

  /** Whether something stored may depend on the result of this `call` or `callEach`. A redrive of a dead child is then ignored. */
  mayDependOn({ name }: { readonly name: string }, isIgnored?: (use: Use) => boolean): boolean {
    const resultIndex = this.children.resultIndexOf(name);
    return resultIndex !== null && this.#callDependents.hasAny(name, resultIndex, isIgnored);
  }

  /** Returns the records that may depend on it. */
  dependentsOf({ name }: { readonly name: string }): Use[] {
    const resultIndex = this.children.resultIndexOf(name);
    return resultIndex === null ? [] : this.#callDependents.of(name, resultIndex);
  }

  /** Returns the name of a `sleep` or `waitFor` whose end record comes after this index, if there is one. */
  waitEndedAfter(resultIndex: number): string | undefined {
    return this.#operations.find(({ type, name }) => KINDS[type] === "start" && (this.find("end", name)?.index ?? -1) > resultIndex)?.name;
  }

  /** Whether a worker that does not store `seen`, such as one of 0.6.0, may have run the job after the record at this index. */
  hasRecordWithoutSeenAfter(index: number): boolean {
    return this.#lastIndexWithoutSeen > index;
  }
}

/**
 * Returns the record's `seen`. If it has none, this assumes the latest possible time: the operation was started before any result that
 * follows its record.
 */
export function seenBy({ seen, index }: KnownStep): number {
  return seen ?? index + 1;
}

/** Returns an operation's result from its records. A step has only one record, which is both its start and its end. */
export function resultOf(start: KnownStep, end: KnownStep = start): StepResult {
  return { value: end.value, resultIndex: Math.max(start.index, end.index), start };
}
