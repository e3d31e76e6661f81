/**
 * Keeps a queue and a stream of events from sharing a name by accident. A queue that names no source uses the stream of its own name, and
 * runs each of its records as a job. So whichever of the two is created second is refused:
 *
 * - The queue, if the stream has records that were not jobs of an earlier queue of that name.
 * - The stream, for as long as the queue that has created it exists.
 *
 * A stream that is created first and is still empty can become the source, because that is how a source gets settings such as partitions.
 * The queue does not trim such a source, and creating it again at each start keeps working.
 *
 * Both rules rest on options of the stream, which no client can see or change.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { StreamOptions } from "../../../metadata/commands/stream-options.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { headerText } from "../definitions/record-headers.ts";
import type { ClusterQueuesDeps } from "./cluster-queues.ts";

type Deps = Pick<ClusterQueuesDeps, "metadata" | "cluster" | "topics">;

/** The id of the queue that has created the stream without naming it as its source. */
const CREATOR_OPTION = "defaultSourceOf";
/** How many records the stream had ever had when the queue of its name was deleted. Those were that queue's jobs. */
const JOB_COUNT_OPTION = "deletedQueueJobCount";

/** The options with which a queue that names no source creates its stream. */
export function defaultSourceOptions(queueId: number): StreamOptions {
  return { [CREATOR_OPTION]: queueId };
}

function numberOption(view: View, name: string, option: string): number | null {
  const value = streamsOf(view, name)[0]?.settings.options?.[option];
  return typeof value === "number" ? value : null;
}

/** Counts the records that the stream or topic has ever had, including the trimmed ones. */
function countAppended(view: View, name: string, tails: ReadonlyMap<number, number>): number {
  const inRemovedSegments = view.topics.byName(name)?.removedRecords ?? 0;
  return streamsOf(view, name).reduce((sum, { streamId }) => sum + (tails.get(streamId) ?? 0), inRemovedSegments);
}

/** Stores that all records of the source so far are jobs, so that the next queue of its name may run them. */
export async function markRecordsAsJobs({ metadata, cluster, topics }: Deps, source: string): Promise<void> {
  const tails = await cluster.requireTails(source, { isUncommitted: true });
  const count = countAppended(metadata.view, source, tails);
  if (count === (numberOption(metadata.view, source, JOB_COUNT_OPTION) ?? 0)) return;
  await topics.setOptions(source, { options: { [JOB_COUNT_OPTION]: count }, retention: {} });
}

/** Whether the stream or topic has records that are not known to be jobs, as those of a deleted queue and dead letters are. */
export async function hasEvents({ metadata, cluster }: Deps, name: string): Promise<boolean> {
  const tails = await cluster.requireTails(name);
  const { view } = metadata;
  if (countAppended(view, name, tails) <= (numberOption(view, name, JOB_COUNT_OPTION) ?? 0)) return false;
  const used = streamsOf(view, name).find(({ streamId, startOffset }) => (tails.get(streamId) ?? 0) > startOffset);
  if (used === undefined) return false;
  const [first] = (await cluster.readRange(used.streamId, used.startOffset, used.startOffset + 1)).records;
  return first === undefined || headerText(first, DEAD_LETTER_HEADERS.queue) === null;
}

export function sourceHasEvents(queue: string, source: string): PicoError {
  const problem = `queue ${JSON.stringify(queue)} would run the records of the existing stream ${source} as jobs`;
  const remedy = `choose another name for the queue; or, if they are its jobs, set its source to ${source} (--source)`;
  return new PicoError("conflict", `${problem}; ${remedy}`, { what: "source" });
}

/** Throws `conflict` if a queue that named no source has created this stream, which may since have become a topic, and still exists. */
export function checkNotDefaultSource(view: View, name: string): void {
  const queueId = numberOption(view, name, CREATOR_OPTION);
  const entry = queueId === null ? null : liveEntry(view, queueId);
  if (entry === null) return;
  const problem = `${name} holds the jobs of queue ${JSON.stringify(queueOfStream(entry.name))}, which would run each of its records`;
  const remedy = "choose another name for the stream. To add jobs or to change its settings, you need not create it";
  throw new PicoError("conflict", `${problem}; ${remedy}`, { what: "path" });
}
