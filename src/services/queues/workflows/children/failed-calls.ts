/**
 * Finds, in a job's steps, the children that have given it no result, and decides whether the job can still take one. Pure.
 *
 * A parent can no longer take the results of a call's children in these cases:
 * - Their deaths are final, because something that the parent has stored may depend on the call's failure. A worker then ignores a redrive
 *   of those children. `wire/call-dependents.ts` has that rule.
 * - The call may have lost a race, and a payment that has lost one must not be made later. Either a sleep or a wait has ended before the
 *   call did, or the parent has begun something after any result that came beside the call, such as a refund after another call's failure.
 *
 * The records cannot tell a race from branches that all matter. But a parent that has died of a child's death was still waiting for it.
 */
import { CallDependents, callOfRound } from "../../../../wire/call-dependents.ts";
import { CALL_CHILDREN_MAX } from "../../../../wire/jobs.ts";
import type { Job } from "../../definitions/queue-service.ts";
import { callOfPartial, parseCall, parseEndedStep } from "../steps/call-format.ts";
import type { StoredStep } from "../steps/step-format.ts";

export interface FailedChild {
  readonly queue: string;
  readonly ref: string;
  /** The name of its call. */
  readonly call: string;
  /** Orders the children of all calls. It stays the same when the job stores further records. See `positionOf`. */
  readonly position: number;
}

/** Returns the position of a child that is first listed at this index of the record at this offset. */
export function positionOf(offset: number, index: number): number {
  return offset * CALL_CHILDREN_MAX + index;
}

/** The reverse of `positionOf`. */
export function listingOf(position: number): { readonly offset: number; readonly index: number } {
  return { offset: Math.floor(position / CALL_CHILDREN_MAX), index: position % CALL_CHILDREN_MAX };
}

export interface FailedCall {
  readonly name: string;
  /** The children's queue. */
  readonly queue: string;
  /** The children whose latest end is a death, and those that have no end yet, which may have died too. */
  readonly children: readonly FailedChild[];
  /** How many of them the steps show as dead. */
  readonly deadCount: number;
  /** Whether each child has had its end, so that the handler gets the call's outcome. */
  readonly hasEnded: boolean;
  readonly hasParentGoneOn: boolean;
}

/** One operation of the handler, which may have several records (`call-table.ts`). */
interface Call {
  readonly queue: string;
  /** The children that may yet have a result. */
  readonly children: Map<string, { readonly position: number; isDead: boolean }>;
  /** The mark `seen` of its latest record: the results from this offset on have come beside the call. */
  seen: number;
  /** The offset of the record that gave the last child its first end, after which the handler got the call's outcome. */
  outcomeOffset: number | null;
}

/** One record of the type `call`. */
interface ChildList {
  readonly call: Call;
  readonly refs: readonly string[];
  readonly endedIndexes: Set<number>;
}

export class FailedCalls {
  readonly #calls = new Map<string, Call>();
  readonly #listsByRecordName = new Map<string, ChildList>();
  readonly #startedWaits = new Set<string>();
  readonly #endedWaits = new Set<string>();
  readonly #dependents = new CallDependents();
  #nextOffset = 0;
  /** The offsets at which sleeps and waits have ended. */
  readonly #wakeOffsets: number[] = [];
  /** The highest `seen` of any operation. */
  #seenMax = 0;

  /** Call this once with each of the job's records, in order. It keeps no values. */
  add(step: StoredStep): void {
    const offset = this.#nextOffset++;
    this.#dependents.add(step, offset);
    if (step.type === "ended") this.#addEnd(step, offset);
    else if (step.type === "signal" || step.type === "elapsed") this.#addToWait(this.#endedWaits, step.name, offset);
    else if (step.type !== "reopened") this.#addOperation(step, offset);
  }

  /** Without `parent`, this assumes that it has not died of a child. */
  list(parent?: Job): FailedCall[] {
    return Array.from(this.#calls, ([name, { queue, children, seen, outcomeOffset }]) => {
      const isFinal = outcomeOffset !== null && this.#dependents.hasAny(name, outcomeOffset);
      const deadCount = children.values().reduce((count, { isDead }) => count + Number(isDead), 0);
      const listed = Array.from(children, ([ref, { position }]) => ({ queue, ref, call: name, position }));
      const hasTimedOut = this.#wakeOffsets.some((offset) => offset >= seen && offset < (outcomeOffset ?? this.#nextOffset));
      const mayHaveLostRace = hasTimedOut || this.#seenMax > seen;
      const hasParentGoneOn = isFinal || (mayHaveLostRace && !hasDiedOf(parent, name, listed));
      return { name, queue, children: listed, deadCount, hasEnded: outcomeOffset !== null && deadCount === children.size, hasParentGoneOn };
    }).filter(({ children }) => children.length > 0);
  }

  #addOperation(step: StoredStep, offset: number): void {
    // The workers of 0.6.0 stored no marks.
    const seen = step.seen ?? (this.#wakeOffsets.at(-1) ?? -1) + 1;
    if (step.type === "call") this.#addList(step, offset, seen);
    // A round only continues an earlier call.
    if (step.type === "call" && callOfRound(step.name) !== null) return;
    this.#seenMax = Math.max(this.#seenMax, seen);
    if (step.type === "wait" || step.type === "sleep") this.#addToWait(this.#startedWaits, step.name, offset);
  }

  /** A wait ends with the later of its two records, because a signal may come before its wait. */
  #addToWait(names: Set<string>, name: string, offset: number): void {
    if (names.has(name)) return;
    names.add(name);
    if (this.#startedWaits.has(name) && this.#endedWaits.has(name)) this.#wakeOffsets.push(offset);
  }

  #addList(step: StoredStep, offset: number, seen: number): void {
    if (this.#listsByRecordName.has(step.name)) return;
    const { queue, refs } = parseCall(step);
    const name = callOfPartial(step.name) ?? callOfRound(step.name) ?? step.name;
    const call = this.#calls.get(name) ?? { queue, children: new Map(), seen, outcomeOffset: null };
    this.#calls.set(name, call);
    this.#listsByRecordName.set(step.name, { call, refs, endedIndexes: new Set() });
    if (name === step.name || step.seen !== undefined) call.seen = seen;
    // The whole list replaces the partial ones.
    if (name === step.name) call.children.clear();
    for (const [index, ref] of refs.entries()) {
      call.children.set(ref, { position: call.children.get(ref)?.position ?? positionOf(offset, index), isDead: false });
    }
  }

  #addEnd(step: StoredStep, offset: number): void {
    const { index, type } = parseEndedStep(step);
    const list = this.#listsByRecordName.get(step.name);
    const ref = list?.refs[index];
    if (list === undefined || ref === undefined || list.endedIndexes.has(index)) return;
    list.endedIndexes.add(index);
    const child = list.call.children.get(ref);
    if (type !== "dead") list.call.children.delete(ref);
    else if (child !== undefined) child.isDead = true;
    if (this.#calls.has(step.name) && list.endedIndexes.size === list.refs.length) list.call.outcomeOffset = offset;
  }
}

/**
 * The failed step alone is no proof, because a mistake in a call that has lost its race also fails the job, even if a child of it has died.
 * A worker reports nothing else but the error, which names the child. If it does not, the child is skipped, which is the safe side.
 */
function hasDiedOf(parent: Job | undefined, call: string, children: readonly FailedChild[]): boolean {
  return parent?.state === "dead" && parent.failedStep === call && children.some(({ ref }) => parent.error?.includes(`child ${ref} `));
}
