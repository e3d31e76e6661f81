/** Decides what a client is told if its receive was interrupted, and that has cut off the call to the queue's node. */
import { isPicoError } from "../../../lib/errors.ts";
import type { QueueService, Received, ReceiveRequest } from "../../../services/queues/definitions/queue-service.ts";

/**
 * `signal` aborts if the client leaves, its token ends or the node stops. In the first two cases, the receive ends without jobs, and this
 * node gives back any that the call has leased (`services/queues/service/receiving/abandoned-calls.ts`). A stopping node may not last long
 * enough for that. So its receive fails, as after a crash, and the worker then reports the request as lost.
 */
export async function receiveUntilInterrupted(
  { queues, stopping }: { readonly queues: QueueService; readonly stopping: AbortSignal },
  queue: string,
  request: ReceiveRequest,
  signal: AbortSignal,
): Promise<Received> {
  try {
    return await queues.receive(queue, request, signal);
  } catch (error) {
    const isCutOff = signal.aborted && isPicoError(error, "unknown_outcome");
    if (isCutOff && request.settle === undefined && !stopping.aborted) return { messages: [], stale: [] };
    throw error;
  }
}
