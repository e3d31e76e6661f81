/** Tells whether anything besides a queue itself reads one of its streams. The server knows nothing of plain reads. */
import { streamsOf } from "../../cluster/units.ts";
import type { ClusterReaders } from "../../readers/cluster-readers.ts";
import { queuesOf } from "../definitions/directory.ts";
import type { QueueContext } from "./context.ts";
import { trimsSource } from "./trim-rule.ts";

export type Readers = Pick<ClusterReaders, "progressIn">;

/**
 * Whether the stream or topic is read by another queue, an export, a group or a subscription. The result is `unknown` if none of the
 * first two does, and only some of the cluster's groups and subscriptions could be asked.
 */
export async function isReadByOthers({ view, queueId }: QueueContext, readers: Readers, name: string): Promise<boolean | "unknown"> {
  if (queuesOf(view, name).some(({ streamId }) => streamId !== queueId)) return true;
  if (streamsOf(view, name).some(({ files }) => (files?.format ?? null) !== null)) return true;
  const found = (await readers.progressIn(name)).readers;
  if (found.some(({ isUnreachable }) => !isUnreachable)) return true;
  return found.length > 0 ? "unknown" : false;
}

/**
 * Whether anything might count a second copy of a job in the source. A source that the queue does not trim keeps its records for readers
 * that the server may not know.
 */
export async function isSourceShared(context: QueueContext, readers: Readers): Promise<boolean> {
  return !trimsSource(context) || (await isReadByOthers(context, readers, context.state.config.settings.source)) !== false;
}
