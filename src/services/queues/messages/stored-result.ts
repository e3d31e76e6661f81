/**
 * A job whose result is stored has succeeded, even if its worker dies before the acknowledgement. The coordinator that stored the result
 * knows that from `Entry.result`. Any other must look at the job's stream before it lets the job end in another way.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { originOfEntry } from "../endings/ending-job.ts";
import { fromEventRecord, outputName } from "../output-streams.ts";
import type { Entry } from "../state/entries.ts";
import type { QueueContext } from "./context.ts";

const CONCURRENT_READS_MAX = 100;

/** Looks for the results that the entries may have. Throws `unavailable` if a stream cannot be read now. */
export async function learnResults(context: QueueContext, entries: Iterable<Entry>): Promise<void> {
  const { state, cluster, queueId } = context;
  const unknown = Array.from(entries).filter(({ result }) => result === "unknown");
  await mapConcurrently(unknown, CONCURRENT_READS_MAX, async (entry) => {
    const origin = originOfEntry(state, entry);
    const name = origin === null ? null : outputName(state.config.settings.source, queueId, origin);
    if (name !== null && cluster.exists(name) && (await endsWithResult(context, name))) entry.result = "stored";
  });
}

async function endsWithResult({ cluster }: QueueContext, name: string): Promise<boolean> {
  try {
    const [only] = await cluster.requireTails(name);
    const [streamId, tail] = only ?? [0, 0];
    const [last] = tail === 0 ? [] : (await cluster.readRange(streamId, tail - 1, tail)).records;
    return last !== undefined && fromEventRecord(last).type === "result";
  } catch (error) {
    // A stream that has expired or is corrupt must not hold up the queue's dead letters.
    if (isPicoError(error) && error.code !== "unavailable") return false;
    throw error;
  }
}
