/** Asks the children's queues to cancel what a parent leaves behind. Only its steps name the children, so this precedes their delete. */
import { isPicoError } from "../../../lib/errors.ts";
import { parseCall, type StoredCall } from "../steps/call-format.ts";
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
  const outline = await unlessCorrupt(reader.outlineOf(name));
  for (const progress of outline?.calls.all ?? []) {
    if (progress.counts.result === progress.childCount) continue;
    const step = await unlessCorrupt(reader.readOne(name, progress.offset));
    if (step === undefined) continue;
    const call = parseCall(step);
    await cancelCall(deps, parentQueueId, { ...call, refs: call.refs.filter((_, index) => !progress.hasResult(index)) });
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
