/**
 * Summarizes the calls in one job's steps. A call is a record that lists the child jobs for which the job waits, and a child is open until
 * an `ended` record has its end. A child costs one byte here, because its reference stays in the call's record.
 *
 * One operation of a handler can store several calls, which are related by their names (`call-format.ts`). For example, a handler sends ten
 * children under the name "bill":
 *
 * 1. The seventh send fails. The worker stores the partial call "bill (partial 1)", with the six children that were sent.
 * 2. The next delivery sends the rest, and stores "bill" with all ten. That replaces the partial call. So "bill (partial 1)" and "bill" are
 *    versions of one call, and the job waits only for the current version.
 * 3. Two children die, and a user redrives them. The worker stores "bill (redriven 1)", which waits for those two again. This is called a
 *    round. It replaces nothing, and counts as a call of its own.
 *
 * A call that is stored a second time, or a partial call that comes after its whole call, is a repeat. Nothing waits for it.
 *
 * There are two lookups. After step 2, they return:
 *
 * | argument           | `currentVersionOf` | `find`    |
 * | ------------------ | ------------------ | --------- |
 * | "bill"             | "bill"             | "bill"    |
 * | "bill (partial 1)" | "bill"             | undefined |
 */

import { assert } from "../../../../lib/assert.ts";
import { callOfRound } from "../../../../wire/call-dependents.ts";
import { CALL_RESULTS_BYTES_MAX } from "../../../../wire/jobs.ts";
import type { ChildCounts, NewStep } from "../../definitions/queue-service.ts";
import { callOfPartial, parseCall, parseEndedStep } from "./call-format.ts";

const OPEN = 0;
const END_CODES = { result: 1, dead: 2, removed: 3 } as const;
/** The cache of summaries measures memory in units of weight (`step-summaries.ts`). This many children take about one unit. */
const CHILDREN_PER_WEIGHT = 100;
/**
 * A job has a limit for the total size of its children's results. Those of replaced calls are exempt from it, but only up to this size,
 * since each delivery still reads them.
 */
const REPLACED_BYTES_MAX = 2 * CALL_RESULTS_BYTES_MAX;

/** The state of one call's children. */
export class CallProgress {
  readonly counts = { result: 0, dead: 0, removed: 0 };
  resultBytes = 0;
  /** The index of the child at which a failed cancel continues. It is not stored, since starting again only takes longer. */
  nextToCancel = 0;
  /** For each child, `OPEN` or one of `END_CODES`. */
  readonly #codes: Uint8Array;

  constructor(
    readonly name: string,
    /** The offset of the call's record in the job's steps. */
    readonly offset: number,
    readonly childCount: number,
  ) {
    this.#codes = new Uint8Array(childCount);
  }

  get openCount(): number {
    return this.childCount - this.counts.result - this.counts.dead - this.counts.removed;
  }

  isOpen(index: number): boolean {
    return this.#codes[index] === OPEN;
  }

  hasResult(index: number): boolean {
    return this.#codes[index] === END_CODES.result;
  }

  noteEnd(index: number, type: keyof typeof END_CODES): void {
    assert(this.isOpen(index), "a child ends once");
    this.#codes[index] = END_CODES[type];
    this.counts[type] += 1;
  }
}

export class CallTable {
  /** Oldest first. It includes repeated and replaced calls, which nothing waits for, but whose children must be cancelled too. */
  readonly all: CallProgress[] = [];
  /** The number of `ended` records, which do not count towards a job's limit of records. */
  endCount = 0;
  /** The total size of the `ended` records that have a result, and the part of it that belongs to replaced partial calls. */
  #storedBytes = 0;
  #replacedBytes = 0;
  /** Whether the last child of some call has ended since a worker last stored a record. The job may then still need to be woken. */
  hasUnseenEnd = false;
  /** The weight of these calls in the cache of summaries. */
  weight = 0;
  /**
   * The current call of each name. A partial call is kept under the name of its whole call, until that or a later partial call
   * replaces it.
   */
  readonly #currentByName = new Map<string, CallProgress>();

  /** Call this once with each of the job's records, in order. */
  add(step: NewStep, offset: number): void {
    if (step.type === "ended") this.#addEnd(step);
    // A worker can store a record only if it has read all earlier ones, so its record proves that it has seen every end. Two types prove
    // nothing, as others write them too: `signal` comes from a sender, and `elapsed` may come from a user's retry of the job.
    else if (step.type !== "signal" && step.type !== "elapsed") this.hasUnseenEnd = false;
    if (step.type !== "call") return;
    const call = new CallProgress(step.name, offset, parseCall(step).refs.length);
    this.all.push(call);
    this.weight += Math.ceil(call.childCount / CHILDREN_PER_WEIGHT);
    if (this.#isRepeat(call.name)) return;
    this.#replacedBytes += this.currentVersionOf(call.name)?.resultBytes ?? 0;
    this.#currentByName.set(callOfPartial(call.name) ?? call.name, call);
  }

  /** Returns the current version of a call, given the name of any of its versions. */
  currentVersionOf(name: string): CallProgress | undefined {
    return this.#currentByName.get(callOfPartial(name) ?? name);
  }

  #isRepeat(name: string): boolean {
    const earlierName = this.currentVersionOf(name)?.name;
    // Either this very name is stored already, or `name` is that of a partial call whose whole call is stored.
    return earlierName === name || earlierName === callOfPartial(name);
  }

  /**
   * The size of results that counts towards the job's limit. Replaced calls are left out, because the new call gets the same results
   * again.
   */
  get resultBytes(): number {
    return this.#storedBytes - Math.min(this.#replacedBytes, REPLACED_BYTES_MAX);
  }

  /** Returns what `openCount` would be after one more call. A repeat adds nothing, and a new version takes the place of the current one. */
  openCountWith(name: string, childCount: number): number {
    return this.#isRepeat(name) ? this.openCount : this.openCount - (this.currentVersionOf(name)?.openCount ?? 0) + childCount;
  }

  #addEnd(step: NewStep): void {
    const { index, type } = parseEndedStep(step);
    const call = this.find(step.name);
    this.endCount += 1;
    const sizeBytes = type === "result" ? Buffer.byteLength(step.value ?? "") : 0;
    this.#storedBytes += sizeBytes;
    // The record changes nothing else if its call has been replaced, or if the child has an end already.
    if (call?.isOpen(index) !== true) return;
    call.resultBytes += sizeBytes;
    call.noteEnd(index, type);
    if (call.openCount === 0) this.hasUnseenEnd = true;
  }

  /** Returns the current call with exactly this name. A partial call that has been replaced is not found. */
  find(name: string): CallProgress | undefined {
    const call = this.currentVersionOf(name);
    return call?.name === name ? call : undefined;
  }

  /** The calls that have open children, oldest first. Only the ends of its children end a call. A signal or a retry does not. */
  get open(): CallProgress[] {
    return [...this.#currentByName.values()].filter(({ openCount }) => openCount > 0);
  }

  get openCount(): number {
    return this.#currentByName.values().reduce((sum, { openCount }) => sum + openCount, 0);
  }

  /**
   * The name to show for a waiting job: that of its newest open call, without "(partial N)" or "(redriven N)". An earlier open call may be
   * obsolete, because it has lost a `Promise.race`.
   */
  get shownName(): string | undefined {
    const name = this.open.at(-1)?.name;
    return name === undefined ? undefined : (this.#callBeforeRound(name)?.name ?? callOfPartial(name) ?? name);
  }

  get counts(): ChildCounts {
    const total = { succeeded: 0, dead: 0, removed: 0, open: 0 };
    for (const { name, childCount, counts, openCount } of this.#currentByName.values()) {
      // A round's children are counted as dead in an earlier call. Take that back, since the round counts them again.
      if (this.#callBeforeRound(name) !== undefined) total.dead = Math.max(0, total.dead - childCount);
      total.succeeded += counts.result;
      total.dead += counts.dead;
      total.removed += counts.removed;
      total.open += openCount;
    }
    return total;
  }

  /** Returns the call "bill" for the name "bill (redriven 1)", and undefined if the name is not that of a round. */
  #callBeforeRound(name: string): CallProgress | undefined {
    const callName = callOfRound(name);
    return callName === null ? undefined : this.#currentByName.get(callName);
  }
}
