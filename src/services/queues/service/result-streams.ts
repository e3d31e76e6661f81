/** Tells an operator which queue can free a stream that holds results. */
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import { queueOfStream, queueStreamName } from "../queue-service.ts";
import { PACK_STREAM_PREFIX } from "../storage/pack-format.ts";
import { findOutputOfQueue } from "./output-expiry.ts";

/** Returns the queue's name, or null unless the stream has the packs of an existing queue, or the output of one of its jobs. */
export function queueOfResults(view: View, name: string): string | null {
  const isPacks = name.startsWith(PACK_STREAM_PREFIX);
  const queueId = isPacks ? Number.parseInt(name.slice(PACK_STREAM_PREFIX.length), 36) : findOutputOfQueue(view, name)?.queueId;
  const queue = queueId === undefined ? null : liveEntry(view, queueId);
  return queue?.name.startsWith(queueStreamName("")) === true ? queueOfStream(queue.name) : null;
}
