/**
 * A job whose result is stored has succeeded, even if its worker dies before the acknowledgement. The coordinator that stored the result
 * knows that from `Entry.result`. Any other must look at the job's stream before it lets the job end in another way.
 *
 * A result and another end may also race on one coordinator. Three rules give such a job one end:
 * - A report appends in a turn of the job's output, and only if the job has not ended when that turn begins. From then on, the entry's
 *   result is `unknown` until the append has succeeded.
 * - The look for a result takes a turn too, so it comes after any append in flight.
 * - An end that a result would prevent applies only while the entry's result is known.
 *
 * The stream is created before the report's turn, so an end never waits for the database to do that.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { originOfEntry } from "../endings/ending-job.ts";
import { fromEventRecord, outputName } from "../output-streams.ts";
import type { Entry } from "../state/entry.ts";
import type { QueueContext } from "./context.ts";

const CONCURRENT_READS_MAX = 100;

/**
 * Looks for the results that the entries may have. Throws `unavailable` if a stream cannot be read now. Unless an entry is dead, a new
 * report may have made its result unknown again by the time that this returns.
 */
export async function learnResults(context: QueueContext, entries: Iterable<Entry>): Promise<void> {
  const { state, cluster, queueId, outputTurns } = context;
  const unknown = Array.from(entries).filter(({ result }) => result === "unknown");
  await mapConcurrently(unknown, CONCURRENT_READS_MAX, async (entry) => {
    const origin = originOfEntry(state, entry);
    if (origin === null) return;
    const name = outputName(state.config.settings.source, queueId, origin);
    await outputTurns.run(name, async () => {
      if (entry.result === "unknown") entry.result = cluster.exists(name) && (await endsWithResult(context, name)) ? "stored" : "none";
    });
  });
}

/** Whether the job may have a result that `learnResults` can find. An entry that an older release has stored may not name its output. */
export function hasUnknownResult({ state }: QueueContext, entry: Entry | null | undefined): entry is Entry & { result: "unknown" } {
  return entry?.result === "unknown" && originOfEntry(state, entry) !== null;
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
