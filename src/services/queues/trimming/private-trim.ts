/** Trims a queue's stream of private jobs. Nothing else reads that stream, so this waits for no reader, and needs no `trim` setting. */
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Needs, QueueContext } from "../core/context.ts";
import { privateStreamName } from "../definitions/private-jobs.ts";

/** Returns the stream if it still has records below the queue's cursor. */
export function findUntrimmedPrivateStream({ state, view, queueId }: QueueContext): StreamEntry | null {
  const stream = view.streamByName(privateStreamName(queueId));
  return stream !== null && (state.cursors.get(stream.streamId)?.position ?? 0) > stream.startOffset ? stream : null;
}

/** `needs` must be durable. */
export async function trimPrivateJobs(context: QueueContext, needs: Needs): Promise<void> {
  const stream = findUntrimmedPrivateStream(context);
  if (stream === null) return;
  const [, firstNeeded = 0] = needs.find(([streamId]) => streamId === stream.streamId) ?? [];
  if (firstNeeded > stream.startOffset) await context.cluster.trim(stream.streamId, firstNeeded);
}
