/**
 * A deleted queue cannot be asked where it has copied its jobs. So the delete of a queue leaves options on a source that outlasts it:
 * - `copiesIn:{scope id}` for each stream of dead letters or finished jobs that stays.
 * - `deletedQueue:{queue id}`, because the queue's own streams are deleted only after it, and their bytes stay in the store for a while.
 */
import { parseOutputName } from "../../../domain/job-output-name.ts";
import type { Clock } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import { streamsOfScope } from "../../../metadata/apply/table-scope.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { isHiddenStream, type StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { streamsOf } from "../../cluster/units.ts";
import { scopeNameOf } from "../definitions/directory.ts";
import { listOutputs } from "../definitions/output-streams.ts";

const COPIES_OPTION_PREFIX = "copiesIn:";
const QUEUE_OPTION_PREFIX = "deletedQueue:";
/** An erasure waits for the streams of only this many of the latest queues to be deleted. One is enough to remove the bytes of all. */
const DELETED_QUEUES_MAX = 16;

interface DeleteDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
}

interface DeletedQueue {
  readonly queueId: number;
  readonly source: string;
  /** The names of the streams and topics with its copies that are not deleted with it. */
  readonly copyStreams: readonly string[];
}

export async function noteDeletedQueue({ clock, metadata }: DeleteDeps, { queueId, source, copyStreams }: DeletedQueue): Promise<void> {
  const { view } = metadata;
  const [first] = streamsOf(view, source);
  if (first === undefined) return;
  // Null removes an option.
  const options: Record<string, true | null> = {};
  for (const earlierId of idsInOptions(first, QUEUE_OPTION_PREFIX).slice(0, 1 - DELETED_QUEUES_MAX))
    options[QUEUE_OPTION_PREFIX + earlierId] = null;
  options[QUEUE_OPTION_PREFIX + queueId] = true;
  for (const scopeId of idsInOptions(first, COPIES_OPTION_PREFIX))
    if (streamsOfScope(view, scopeId).length === 0) options[COPIES_OPTION_PREFIX + scopeId] = null;
  for (const entry of copyStreams.flatMap((name) => streamsOf(view, name))) {
    if (!isHiddenStream(entry)) options[COPIES_OPTION_PREFIX + scopeIdOf(entry)] = true;
  }
  const outcome = await awaitOutcome(
    clock,
    metadata.propose({ type: "set_options", scopeId: scopeIdOf(first), options, retention: {} }),
    source,
  );
  if (!outcome.applied) throw unavailable(`${source} cannot be changed now (${outcome.code})`);
}

/** The option is set before the delete, which may then fail. */
export function deletedQueueIdsOf(view: View, source: string): number[] {
  return idsInOptions(streamsOf(view, source)[0], QUEUE_OPTION_PREFIX).filter((queueId) => liveEntry(view, queueId) === null);
}

/** Returns the names of the streams and topics in which the source's deleted queues have left copies. */
export function streamsOfDeletedQueues(view: View, source: string): string[] {
  const scopeIds = idsInOptions(streamsOf(view, source)[0], COPIES_OPTION_PREFIX);
  return scopeIds.flatMap((scopeId) => streamsOfScope(view, scopeId).slice(0, 1)).map((entry) => scopeNameOf(view, entry));
}

/** Counts the outputs that the source's deleted queues have left as real streams. Nothing knows their jobs' keys. */
export function countOutputsOfDeletedQueues(view: View, source: string): number {
  return listOutputs(view, source, null).filter(({ name }) => liveEntry(view, parseOutputName(name)?.queueId ?? 0) === null).length;
}

function idsInOptions(entry: StreamEntry | undefined, prefix: string): number[] {
  const names = Object.keys(entry?.settings.options ?? {}).filter((name) => name.startsWith(prefix));
  return names.map((name) => Number(name.slice(prefix.length))).sort((left, right) => left - right);
}

function scopeIdOf({ streamId, segment }: StreamEntry): number {
  return segment?.topicId ?? streamId;
}
