/**
 * Cancels the children of a parent job that has ended, by sending their references to their queues (`child-canceller.ts` is the other
 * side). Only the parent's steps name the children, so this must run before those steps are deleted.
 *
 * A call is the record among those steps that lists the children. Several calls can list the same child (`../steps/call-format.ts`): a
 * partial call has the children that were sent before a send failed, and a round waits again for children that died and were redriven.
 *
 * Each cancel carries the time of the parent's end. After a crash, that time comes from the history. If the history lacks the parent, it
 * is the time at which the queue was loaded.
 */

import { isPicoError, type PicoError } from "../../../../lib/errors.ts";
import { parseCall, type StoredCall, wholeCallOf } from "../steps/call-format.ts";
import type { CallProgress } from "../steps/call-table.ts";
import type { StepReader } from "../steps/step-reader.ts";
import { askCalledQueue, REQUEST_CHILDREN_MAX, type RequestDeps } from "./requests.ts";

/** The steps of a parent. */
export interface ParentSteps {
  /** Null if the parent's queue has been deleted. */
  readonly queueId: number | null;
  readonly reader: StepReader;
  /** The name of the stream with the steps. */
  readonly name: string;
  /** If the parent has been rerun, the name of the stream with the steps of its latest replacement (`parent-steps.ts`). */
  readonly replacement?: string;
  /** The references of the jobs that the parent has replaced. The children of a kept call name one of these as their parent. */
  readonly predecessors?: readonly string[];
}

/** As many children of a call as fit into one request. */
interface CallPart {
  /** A copy of the call whose `refs` has only the children to cancel in this request. */
  readonly call: StoredCall;
  /** Which children of the whole call have ended, and how far the cancel has got. */
  readonly progress: CallProgress;
  /** The index in the whole call at which the next part begins. */
  readonly next: number;
}

/**
 * Cancels the children of a call that could not be stored, because its parent has ended or has reached a limit. `parentQueueId` is null if
 * that queue has been deleted.
 *
 * The children's queue spares a child that was redriven after its parent's end. This passes 0 as the time of that end, so every redriven
 * child is spared. Such a child is also listed in an earlier, stored call, and is left to `cancelStoredCalls`, which has the real time.
 */
export async function cancelUnstoredCall(deps: RequestDeps, parentQueueId: number | null, call: StoredCall): Promise<void> {
  // Cancel the last child first. If the parent is still alive, nothing keeps these children from starting, so cancelling a running child
  // would free a worker for a later one.
  const refs = call.refs.toReversed();
  for (let at = 0; at < refs.length; at += REQUEST_CHILDREN_MAX) {
    await requestCancel(deps, parentQueueId, { ...call, refs: refs.slice(at, at + REQUEST_CHILDREN_MAX) }, 0);
  }
}

/** Whether `cancelStoredCalls` would name any child. */
export async function hasChildrenToCancel(steps: ParentSteps): Promise<boolean> {
  return (await groupsToCancel(steps, await callsOf(steps))).length > 0;
}

/**
 * Cancels each child that has no result in the parent's steps. That includes those that have died, since they may have been redriven. If a
 * request fails, this throws, and the next attempt continues at each call's `nextToCancel`.
 */
export async function cancelStoredCalls(deps: RequestDeps, steps: ParentSteps, endedAtMs: number): Promise<void> {
  const calls = await callsOf(steps);
  let failure: PicoError | null = null;
  for (const related of await groupsToCancel(steps, calls)) {
    try {
      for await (const { call, progress, next } of partsOf(steps, related)) {
        for (const parent of [call.parent, ...(steps.predecessors ?? [])]) {
          await requestCancel(deps, steps.queueId, { ...call, parent }, endedAtMs);
        }
        progress.nextToCancel = next;
      }
    } catch (error) {
      // Go on with the other calls, whose children may be in a queue that is available, and throw afterwards.
      if (!isPicoError(error)) throw error;
      failure ??= error;
    }
  }
  if (failure !== null) throw failure;
  // All requests have succeeded, so reset the positions. These steps may be cancelled again: a dead parent keeps its steps, and its
  // children may be redriven before it is finally removed.
  for (const progress of calls) progress.nextToCancel = 0;
}

async function requestCancel(deps: RequestDeps, parentQueueId: number | null, call: StoredCall, endedAtMs: number): Promise<void> {
  if (call.refs.length === 0) return;
  await askCalledQueue(deps.metadata, call, deps.childRequests.cancelChildren, [parentQueueId, call.parent, call.refs, endedAtMs]);
}

async function callsOf({ reader, name }: ParentSteps): Promise<readonly CallProgress[]> {
  return (await unlessCorrupt(reader.summaryOf(name)))?.calls.all ?? [];
}

/** Returns the unfinished calls, except those that a rerun has kept. */
async function groupsToCancel(steps: ParentSteps, calls: readonly CallProgress[]): Promise<CallProgress[][]> {
  const { reader, replacement } = steps;
  const groups = unfinishedGroupsOf(calls);
  if (replacement === undefined || groups.length === 0) return groups;
  const replacementSteps = { ...steps, name: replacement };
  const replacementCalls = await callsOf(replacementSteps);
  const firstChildOf = async ({ name }: ParentSteps, call: CallProgress | undefined): Promise<string | undefined> => {
    const step = call === undefined ? undefined : await unlessCorrupt(reader.readOne(name, call.offset));
    return step === undefined ? undefined : parseCall(step).refs[0];
  };
  const notKept: CallProgress[][] = [];
  for (const related of groups) {
    // A call that runs again has the same name, but other children.
    const call = related.findLast(({ childCount }) => childCount > 0);
    const namesake = replacementCalls.find(({ name }) => name === call?.name);
    const child = await firstChildOf(replacementSteps, namesake);
    if (child === undefined || child !== (await firstChildOf(steps, call))) notKept.push(related);
  }
  return notKept;
}

/**
 * Groups each call with its partial calls and its rounds, which list the same children. Groups in which every child has a result are
 * left out.
 */
function unfinishedGroupsOf(calls: readonly CallProgress[]): CallProgress[][] {
  const groups = Map.groupBy(calls, (call) => wholeCallOf(call.name));
  return [...groups.values()].filter((related) => related.some(({ counts, childCount }) => counts.result < childCount));
}

/** Yields the children of a group that are still to be cancelled. The newest call that lists a child tells whether it has a result. */
async function* partsOf({ reader, name }: ParentSteps, related: readonly CallProgress[]): AsyncGenerator<CallPart> {
  const inNewerCalls = new Set<string>();
  for (const progress of related.toReversed()) {
    const step = await unlessCorrupt(reader.readOne(name, progress.offset));
    if (step === undefined) continue;
    const call = parseCall(step);
    for (let from = progress.nextToCancel; from < call.refs.length; from += REQUEST_CHILDREN_MAX) {
      const part = call.refs.slice(from, from + REQUEST_CHILDREN_MAX);
      const refs = part.filter((ref, at) => !progress.hasResult(from + at) && !inNewerCalls.has(ref));
      yield { call: { ...call, refs }, progress, next: from + part.length };
    }
    for (const ref of call.refs) inNewerCalls.add(ref);
  }
}

/** Treats damaged steps as missing, so that they do not fail the cancel forever, and can be deleted. */
async function unlessCorrupt<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (!isPicoError(error, "corrupt")) throw error;
    return undefined;
  }
}
