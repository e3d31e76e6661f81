/**
 * A deleted queue cannot be asked where it has copied its jobs. So the delete of a queue leaves options on a source that outlasts it:
 * `copiesIn:{scope id}` for each stream of dead letters or finished jobs that stays, and `hasDeletedQueue`, because the bytes of the queue's
 * own streams stay in the store for a while.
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

interface DeleteDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
}

/** `copyStreams` are the names of the streams and topics with the queue's copies that are not deleted with it. */
export async function noteDeletedQueue({ clock, metadata }: DeleteDeps, source: string, copyStreams: readonly string[]): Promise<void> {
  const { view } = metadata;
  const [first] = streamsOf(view, source);
  if (first === undefined) return;
  // Null removes an option.
  const options: Record<string, true | null> = { hasDeletedQueue: true };
  for (const scopeId of scopeIdsWithCopies(first))
    if (streamsOfScope(view, scopeId).length === 0) options[COPIES_OPTION_PREFIX + scopeId] = null;
  for (const entry of copyStreams.flatMap((name) => streamsOf(view, name))) {
    if (!isHiddenStream(entry)) options[COPIES_OPTION_PREFIX + scopeIdOf(entry)] = true;
  }
  if (Object.entries(options).every(([name, value]) => first.settings.options?.[name] === value)) return;
  const outcome = await awaitOutcome(
    clock,
    metadata.propose({ type: "set_options", scopeId: scopeIdOf(first), options, retention: {} }),
    source,
  );
  if (!outcome.applied) throw unavailable(`${source} cannot be changed now (${outcome.code})`);
}

export function hasDeletedQueue(view: View, source: string): boolean {
  return streamsOf(view, source)[0]?.settings.options?.hasDeletedQueue === true;
}

/** Returns the names of the streams and topics in which the source's deleted queues have left copies. */
export function streamsOfDeletedQueues(view: View, source: string): string[] {
  const [first] = streamsOf(view, source);
  const scopeIds = first === undefined ? [] : scopeIdsWithCopies(first);
  return scopeIds.flatMap((scopeId) => streamsOfScope(view, scopeId).slice(0, 1)).map((entry) => scopeNameOf(view, entry));
}

/** Counts the outputs that the source's deleted queues have left as real streams. Nothing knows their jobs' keys. */
export function countOutputsOfDeletedQueues(view: View, source: string): number {
  return listOutputs(view, source, null).filter(({ name }) => liveEntry(view, parseOutputName(name)?.queueId ?? 0) === null).length;
}

function scopeIdsWithCopies({ settings }: StreamEntry): number[] {
  const names = Object.keys(settings.options ?? {}).filter((name) => name.startsWith(COPIES_OPTION_PREFIX));
  return names.map((name) => Number(name.slice(COPIES_OPTION_PREFIX.length)));
}

function scopeIdOf({ streamId, segment }: StreamEntry): number {
  return segment?.topicId ?? streamId;
}
