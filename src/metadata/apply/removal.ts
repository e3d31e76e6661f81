/**
 * Removes the streams and topic segments that are deleted or have expired, or retains them while forks or an export need their records.
 *
 * Invariants:
 * - A deleted stream has an entry only while it has forks or a final export (`state/final-export.ts`).
 * - Its name stays taken only while it has a fork that users can still read, directly or through deleted forks.
 * - A topic's name stays taken only while it has a segment that is not deleted.
 *
 * Known limit: removing the last fork in a chain of 100,000 deleted forks removes all of them in one event loop turn of about 2 s.
 */
import { assert } from "../../lib/assert.ts";
import { supports } from "../commands/features.ts";
import type { StreamEntry } from "../state/entries.ts";
import { scopeIdOf } from "../state/file-export.ts";
import { type EndCause, isRetiredName, retiredName } from "../state/final-export.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";

/** Ends a stream or a segment for its users. */
export function dropStream(state: MetadataState, entry: StreamEntry, cause: EndCause): void {
  const deleted = { ...entry, isDeleted: true, transfer: null };
  if (entry.files === undefined || !supports(state, "finalExport") || !mayHaveUnexportedRecords(state, entry)) {
    removeUnlessNeeded(state, deleted);
    return;
  }
  // The final export is a flush, so the entry shows when it is complete.
  const files = { ...entry.files, flushIndex: state.appliedIndex };
  removeUnlessNeeded(state, { ...deleted, files, finalExport: { cause, startedAtMs: state.appliedAtMs } });
}

/**
 * Removes a deleted stream, or stores it if it is still needed. It then does the same for each deleted ancestor that this affects, so the
 * cost is proportional to the length of that chain.
 */
export function removeUnlessNeeded(state: MetadataState, entry: StreamEntry): void {
  for (let current = entry; ; ) {
    if (hasNamedFork(state, current)) {
      state.putStream(current);
      return;
    }
    const isNeeded = current.forkCount > 0 || current.finalExport !== undefined;
    if (isNeeded) state.putStream({ ...current, name: retiredName("stream", current.streamId, current.name) });
    else state.removeStream(current);
    if (current.fork === null) return;
    const source = state.streamById(current.fork.sourceId);
    assert(source !== null, "the source of a fork outlives the fork");
    current = isNeeded ? source : { ...source, forkCount: source.forkCount - 1 };
    state.putStream(current);
    if (!current.isDeleted) return;
  }
}

/** Frees the name of a topic once all its segments are deleted, and removes it once they are all removed. */
export function releaseTopic(state: MetadataState, topicId: number): void {
  const topic = state.topics.byId(topicId);
  assert(topic !== null, "a topic outlives its segments");
  if (!state.topics.hasSegments(topicId)) state.removeTopic(topic);
  else if (topic.active.length === 0 && Iterator.from(state.topics.segmentsOf(topicId)).every(({ isDeleted }) => isDeleted)) {
    state.putTopic({ ...topic, name: retiredName("topic", topicId, topic.name) });
  }
}

/** Only the owner knows the tail. A table that was just turned off may still have files that wait for a commit. */
function mayHaveUnexportedRecords(view: View, entry: StreamEntry): boolean {
  if (entry.files === undefined) return false;
  const { table } = view.topics.byId(scopeIdOf(entry)) ?? entry;
  return entry.files.format !== null || (table !== undefined && table.waiting.length > 0);
}

/** A fork has its own name for as long as users can read it, or any of its descendants. */
function hasNamedFork(view: View, { streamId, forkCount }: StreamEntry): boolean {
  return forkCount > 0 && Iterator.from(view.forksOf(streamId)).some(({ name }) => !isRetiredName(name));
}
