/**
 * Finds the outputs in the queue's state that are ready to be packed, which means moved to a hidden stream where they expire after their
 * TTL (`../moves/packer.ts`). An output is ready if it is closed, its job has no entry, and no parent job needs it for longer.
 */
import { parseOutputName } from "../../../../../domain/job-output-name.ts";
import type { JobOrigin } from "../../../../../wire/jobs.ts";
import type { Entry } from "../../../state/entries/entry.ts";
import { isMarker } from "../../../state/job-streams/inline-streams.ts";
import type { QueueState } from "../../../state/state.ts";
import type { EndedOutput } from "./pack-planner.ts";

/**
 * Yields the outputs that are ready, oldest first. That includes markers, which are closed outputs without events that hide an older packed
 * copy. The caller must not await anything while it iterates, because the state could change.
 */
export function* endedOutputsOf(state: QueueState): Generator<EndedOutput> {
  const hasEntry = entryFinderOf(state);
  for (const inline of state.inlineStreams.all()) {
    const { name, texts, timesMs, ttlSeconds, isClosed, jobKey } = inline;
    const origin = isClosed ? parseOutputName(name)?.origin : undefined;
    if (origin === undefined || ttlSeconds === null) continue;
    // The output of a redriven child is kept because its parent knows only that the child died, and may ask for its result much later.
    const isNeeded = !isMarker(inline) && (hasEntry(origin) || state.redrivenChildren.parentOf(origin) !== undefined);
    if (!isNeeded) yield { origin, texts, timesMs, jobKey, inline, ttlSeconds };
  }
}

/**
 * Returns a function that tells whether a job with a closed output still has an entry: in the source, or at its dead letter after a
 * redrive.
 */
function entryFinderOf(state: QueueState): (origin: JobOrigin) => boolean {
  const sourceIds = new Map<number, number | undefined>();
  let redrivenByOffset: Map<number | undefined, Entry[]> | null = null;
  return ({ segmentId, offset, timestampMs }) => {
    if (!sourceIds.has(segmentId)) sourceIds.set(segmentId, state.sourceIdOf(segmentId));
    if (state.entries.find(sourceIds.get(segmentId) ?? -1, offset)?.sentAtMs === timestampMs) return true;
    // A redriven job's entry is at its dead letter, and `sentTo` has the job's original position in the source.
    redrivenByOffset ??= Map.groupBy(redrivenWithResults(state), ({ traits }) => traits?.sentTo?.offset);
    const candidates = redrivenByOffset.get(offset) ?? [];
    return candidates.some(({ sentAtMs, traits }) => sentAtMs === timestampMs && traits?.sentTo?.segmentId === segmentId);
  };
}

/**
 * Yields the entries of redriven jobs that may have stored a result. It also yields all dead entries that may have one, because the first
 * loop misses a redriven one whose stream of dead letters has been deleted.
 */
function* redrivenWithResults({ cursors, entries }: QueueState): Generator<Entry> {
  for (const [streamId, { kind }] of cursors) {
    if (kind === "source") continue;
    for (const entry of entries.of(streamId)) if (entry.result !== "none") yield entry;
  }
  for (const entry of entries.dead) if (entry.result !== "none") yield entry;
}
