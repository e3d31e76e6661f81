/**
 * Keeps a queue and a stream of events from sharing a name by accident. A queue that names no source uses the stream of its own name, and
 * runs each of its records as a job. So whichever of the two is created second is refused.
 *
 * A stream that is created first and is still empty can become the source, because that is how a source gets settings such as partitions.
 * The queue does not trim such a source, and creating it again at each start keeps working.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { StreamOptions } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS, defaultSource } from "../../../wire/queue-settings.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { queuesOf } from "../definitions/directory.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { headerText } from "../definitions/record-headers.ts";

/** A queue that names no source creates its stream with these options. No client can see or change them, and they outlast the queue. */
export const DEFAULT_SOURCE_OPTIONS: StreamOptions = { isDefaultSource: true };

function isDefaultSource({ settings }: StreamEntry): boolean {
  return settings.options?.isDefaultSource === true;
}

/** Whether the stream or topic has records that are not known to be jobs, as those of a deleted queue and dead letters are. */
export async function hasEvents(view: View, cluster: Pick<ClusterStreams, "requireTails" | "readRange">, name: string): Promise<boolean> {
  const streams = streamsOf(view, name);
  if (streams.length === 0 || streams.some(isDefaultSource)) return false;
  const tails = await cluster.requireTails(name);
  const used = streams.find(({ streamId, startOffset }) => (tails.get(streamId) ?? 0) > startOffset);
  if (used === undefined) return false;
  const [first] = (await cluster.readRange(used.streamId, used.startOffset, used.startOffset + 1)).records;
  return first === undefined || headerText(first, DEAD_LETTER_HEADERS.queue) === null;
}

export function sourceHasEvents(queue: string, source: string): PicoError {
  const problem = `queue ${JSON.stringify(queue)} would run the records of the existing stream ${source} as jobs`;
  const remedy = `choose another name for the queue; or, if they are its jobs, set its source to ${source} (--source)`;
  return new PicoError("conflict", `${problem}; ${remedy}`, { what: "source" });
}

/** Throws `conflict` if a queue that named no source has created this stream, and still exists. */
export function checkNotDefaultSource(view: View, name: string): void {
  const stream = view.streamByName(name);
  if (stream === null || !isDefaultSource(stream)) return;
  const queue = queuesOf(view, name)
    .map((entry) => queueOfStream(entry.name))
    .find((each) => defaultSource(each) === name);
  if (queue === undefined) return;
  const problem = `${name} holds the jobs of queue ${JSON.stringify(queue)}, which would run each of its records`;
  const remedy = "choose another name for the stream. To add jobs or to change its settings, you need not create it";
  throw new PicoError("conflict", `${problem}; ${remedy}`, { what: "path" });
}
