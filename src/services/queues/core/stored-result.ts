/**
 * Finds out whether a job has stored its result, which a worker reports as the last event of the job's output stream. Such a job has
 * succeeded, even if its worker dies before the acknowledgement. The coordinator that stored the result knows of it from `Entry.result`.
 * After a failover, the new coordinator does not, so it must read the job's output stream before it ends the job in another way.
 *
 * So `Entry.result` is `stored`, `none`, or `unknown` if only a read of the output can tell.
 *
 * A worker's report of a result may also race with another ending, such as a cancel. Each output stream has a lock (`outputLocks`), and
 * three rules give the job exactly one ending:
 * - A report appends while it holds the lock, and only if the job had not ended when it got the lock. From then on, the entry's result is
 *   `unknown` until the append has succeeded.
 * - `learnResults` takes the lock too, so its read comes after any append in flight.
 * - An ending such as a cancel must not be applied to a job that has stored a result. So while the entry's result is `unknown`, the
 *   caller first calls `learnResults`.
 *
 * A report prepares its append before it takes the lock. That may need the database, and an ending must not wait for that.
 *
 * A job that is being taken as a message is in the same position: its end may be stored already, in the steps of its taker. So it counts as
 * a job with an unknown result, and `learnResults` has the take decided. The job may have ended by the time that returns.
 */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type ErrorCode, isPicoError, type PicoError, unavailable } from "../../../lib/errors.ts";
import { type EventText, fromEventRecord, outputName } from "../definitions/output-streams.ts";
import type { Entry } from "../state/entries/entry.ts";
import type { QueueContext } from "./context.ts";
import { originOfEntry } from "./endings/ending-job.ts";
import type { OpenedJobStream } from "./job-stream-types.ts";

const CONCURRENT_READS_MAX = 100;
/** These errors say nothing about the stream's contents, so a later read may still find a result. */
const TRANSIENT_CODES: readonly ErrorCode[] = ["storage_failed", "database_failed", "durability", "unknown_outcome", "fenced_node"];

/** Whether a read of a job's output or steps that has failed in this way may succeed later. */
export function isTransientFailure({ code }: PicoError): boolean {
  return code === "unavailable" || TRANSIENT_CODES.includes(code);
}

/**
 * Reads the output of each entry whose `result` is `unknown`, and changes that to `stored` or `none`. Throws `unavailable` if a stream
 * cannot be read now.
 *
 * A worker may begin a report before this returns, which makes the result `unknown` again, so the caller must check again. That cannot
 * happen to an entry in the state `dead`, whose job has failed permanently.
 */
export async function learnResults(context: QueueContext, entries: Iterable<Entry>): Promise<void> {
  const { state, queueId, outputLocks } = context;
  const unknown = Array.from(entries).filter(isUndecided);
  await mapConcurrently(unknown, CONCURRENT_READS_MAX, async (entry) => {
    if (entry.traits?.take !== undefined) await context.decideTake(entry);
    const origin = originOfEntry(state, entry);
    if (origin === null) return;
    const name = outputName(state.config.settings.source, queueId, origin);
    await outputLocks.run(name, async () => {
      if (entry.result === "unknown") entry.noteResult((await endsWithResult(context, name)) ? "stored" : "none");
    });
  });
}

/**
 * Whether the job may have a result that `learnResults` can find. That needs the job's origin, which is part of the name of
 * its output stream.
 */
export function hasUnknownResult({ state }: QueueContext, entry: Entry | null | undefined): entry is Entry & { result: "unknown" } {
  return entry !== null && entry !== undefined && isUndecided(entry) && originOfEntry(state, entry) !== null;
}

function isUndecided({ result, traits, state }: Entry): boolean {
  return result === "unknown" || (traits?.take !== undefined && state !== "settled");
}

async function endsWithResult({ jobStreams }: QueueContext, name: string): Promise<boolean> {
  try {
    return (await readLastEvent(jobStreams.open(name)))?.type === "result";
  } catch (error) {
    // `readLastEvent` turns every transient failure into `unavailable`. Any other is permanent, such as an expired or corrupt stream. It
    // counts as no result, or the job could never end, and would hold up the queue's dead letters.
    if (isPicoError(error) && error.code !== "unavailable") return false;
    throw error;
  }
}

/** Returns null if the output stream is empty or does not exist. Throws `unavailable` if it cannot be read now. */
export async function readLastEvent(opening: Promise<OpenedJobStream | null>): Promise<EventText | null> {
  try {
    const output = await opening;
    const [last] = output === null || output.tail === 0 ? [] : (await output.read(output.tail - 1, output.tail)).records;
    return last === undefined ? null : fromEventRecord(last);
  } catch (error) {
    if (!isPicoError(error) || !TRANSIENT_CODES.includes(error.code)) throw error;
    throw unavailable("the output of a job cannot be read now", { cause: error });
  }
}
