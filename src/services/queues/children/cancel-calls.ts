/** Asks the children's queues to cancel what a parent leaves behind. Only its steps name the children, so this precedes their delete. */
import { isPicoError, type PicoError } from "../../../lib/errors.ts";
import { callOfPartial, callOfRound, parseCall, type StoredCall } from "../steps/call-format.ts";
import type { CallProgress } from "../steps/call-table.ts";
import type { StepReader } from "../steps/step-reader.ts";
import { askCalledQueue, MESSAGE_CHILDREN_MAX, type MessageDeps } from "./messages.ts";

/** Here and below, `parentQueueId` is null if that queue has been deleted. */
export async function cancelCall({ metadata, childMessages }: MessageDeps, parentQueueId: number | null, call: StoredCall): Promise<void> {
  for (let at = 0; at < call.refs.length; at += MESSAGE_CHILDREN_MAX) {
    const refs = call.refs.slice(at, at + MESSAGE_CHILDREN_MAX);
    await askCalledQueue(metadata, call, childMessages.cancelChildren, [parentQueueId, call.parent, refs]);
  }
}

/** Cancels each child in a stream of steps that has no result. That includes those that have died, since they may have been redriven. */
export async function cancelStoredCalls(deps: MessageDeps, parentQueueId: number | null, reader: StepReader, name: string): Promise<void> {
  const summary = await unlessCorrupt(reader.summaryOf(name));
  const calls = summary?.calls.all ?? [];
  let failure: PicoError | null = null;
  for (const related of Map.groupBy(calls, (call) => callOfPartial(call.name) ?? callOfRound(call.name) ?? call.name).values()) {
    if (related.every(({ counts, childCount }) => counts.result === childCount)) continue;
    try {
      await cancelRelatedCalls(deps, parentQueueId, reader, name, related);
    } catch (error) {
      // The children of the other calls may be in a queue that is available.
      if (!isPicoError(error)) throw error;
      failure ??= error;
    }
  }
  if (failure !== null) throw failure;
  // A dead job keeps its steps, and its dead children may be redriven before the next cancel.
  for (const progress of calls) progress.nextToCancel = 0;
}

/** A call, its partial calls and its rounds list the same children. The newest that lists a child tells whether it has a result. */
async function cancelRelatedCalls(
  deps: MessageDeps,
  parentQueueId: number | null,
  reader: StepReader,
  name: string,
  related: readonly CallProgress[],
): Promise<void> {
  const listedLater = new Set<string>();
  for (const progress of related.toReversed()) {
    const step = await unlessCorrupt(reader.readOne(name, progress.offset));
    if (step === undefined) continue;
    const call = parseCall(step);
    for (let from = progress.nextToCancel; from < call.refs.length; from += MESSAGE_CHILDREN_MAX) {
      const part = call.refs.slice(from, from + MESSAGE_CHILDREN_MAX);
      const refs = part.filter((ref, at) => !progress.hasResult(from + at) && !listedLater.has(ref));
      await cancelCall(deps, parentQueueId, { ...call, refs });
      progress.nextToCancel = from + part.length;
    }
    for (const ref of call.refs) listedLater.add(ref);
  }
}

/** Damaged steps must still be deleted. */
async function unlessCorrupt<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (!isPicoError(error, "corrupt")) throw error;
    return undefined;
  }
}
