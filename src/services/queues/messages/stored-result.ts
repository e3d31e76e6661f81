/**
 * A job whose result is stored has succeeded, even if its worker dies before the acknowledgement. The coordinator that stored the result
 * knows that from `Entry.hasResult`. Any other must look at the job's stream before it lets the job end in another way.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { originOf, wantsOutput } from "../message-format.ts";
import { fromEventRecord, outputName } from "../output-streams.ts";
import type { SentMessage } from "../queue-service.ts";
import { succeed } from "../state/endings.ts";
import type { Entry } from "../state/entries.ts";
import { noteOrigin, type QueueContext } from "./context.ts";

/** Returns false without a read if the job has no output stream. */
export function mayHaveResult({ state, cluster, queueId }: QueueContext, job: SentMessage): boolean {
  return wantsOutput(job.record) && cluster.exists(outputName(state.config.settings.source, queueId, originOf(job)));
}

/** Throws `unavailable` if the stream cannot be read now. */
export async function hasStoredResult({ state, cluster, queueId }: QueueContext, job: SentMessage): Promise<boolean> {
  try {
    const [only] = await cluster.requireTails(outputName(state.config.settings.source, queueId, originOf(job)));
    const [streamId, tail] = only ?? [0, 0];
    const [last] = tail === 0 ? [] : (await cluster.readRange(streamId, tail - 1, tail)).records;
    return last !== undefined && fromEventRecord(last).type === "result";
  } catch (error) {
    // A stream that has expired or is corrupt must not hold up the queue's dead letters.
    if (isPicoError(error) && error.code !== "unavailable") return false;
    throw error;
  }
}

/** Call it for an entry that the queue holds, once its result is known to be stored. `stored` is the entry's record. */
export function succeedWithResult(context: QueueContext, entry: Entry, stored: StoredRecord): void {
  noteOrigin(context, entry, stored);
  entry.hasResult = true;
  succeed(context.state, entry, context.nowMs());
}
