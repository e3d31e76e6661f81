/** Tells an operator which queue can free a stream that holds results. */

import { liveEntry } from "../../../../metadata/live-entry.ts";
import { findOutputOfQueue, namesJobOutput } from "../../../../metadata/state/job-outputs.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { queueOfStream, queueStreamName } from "../../definitions/queue-service.ts";
import { PACK_STREAM_PREFIX } from "../../results/storage/packs/pack-format.ts";
import { PARKED_STREAM_PREFIX } from "../../results/storage/packs/parked-format.ts";

/**
 * Returns the name of the queue whose results the stream holds, or null if there is none. The stream is either the output of one job, or a
 * hidden stream in which the queue packs the outputs of many.
 */
export function queueOfResults(view: View, name: string): string | null {
  const prefix = [PACK_STREAM_PREFIX, PARKED_STREAM_PREFIX].find((each) => name.startsWith(each));
  if (prefix === undefined && !namesJobOutput(view, name)) return null;
  const queueId = prefix === undefined ? findOutputOfQueue(view, name)?.queueId : Number.parseInt(name.slice(prefix.length), 36);
  const queue = queueId === undefined ? null : liveEntry(view, queueId);
  return queue?.name.startsWith(queueStreamName("")) === true ? queueOfStream(queue.name) : null;
}
