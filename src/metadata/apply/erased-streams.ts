/** Finds the streams that an erasure affects, and updates their marks when it has rewritten their records. */
import { STREAM_IDS_PER_RESERVATION } from "../../domain/limits.ts";
import type { Outcome } from "../commands/command.ts";
import type { ErasureEnd } from "../commands/erasure-commands.ts";
import { rejected } from "../commands/outcome.ts";
import { isProtected } from "../commands/stream-options.ts";
import type { StreamEntry } from "../state/entries.ts";
import type { Erasure } from "../state/erasure.ts";
import { runningTargetsOf } from "../state/erasure-requests.ts";
import type { View } from "../state/view.ts";
import type { MetadataState } from "../tables/state.ts";
import { streamsOfScope, tableExportOf } from "./table-scope.ts";

/** The streams that can lose records. A fork reads its source's data objects, so it loses the source's records too. */
export function streamsAffectedBy(view: View, scopeId: number, { sources }: Pick<Erasure, "sources">): StreamEntry[] {
  const oldestSource = view.streamById(sources.at(-1)?.streamId ?? -1);
  return (oldestSource === null ? streamsOfScope(view, scopeId) : [oldestSource]).flatMap((entry) => withForks(view, entry));
}

/** Returns the stream with its direct and indirect forks. */
export function withForks(view: View, entry: StreamEntry): StreamEntry[] {
  const found = [entry];
  for (const { streamId } of found) for (const fork of view.forksOf(streamId)) found.push(fork);
  return found;
}

/** Follows the chain of sources, nearest first, and leaves out those that can be erased by their own names. */
export function deletedSourcesOf(view: View, entry: StreamEntry): ErasureEnd[] {
  const sources: ErasureEnd[] = [];
  let endOffset = Number.POSITIVE_INFINITY;
  for (let { fork } = entry; fork !== null; ) {
    const source = view.streamById(fork.sourceId);
    if (source === null || !source.isDeleted) break;
    endOffset = Math.min(endOffset, fork.offset);
    sources.push({ streamId: source.streamId, endOffset });
    fork = source.fork;
  }
  return sources;
}

/** Returns a function for the offset below which an affected stream can get gaps from the scope's latest erasure. */
export function endsOf(view: View, scopeId: number, { sources }: Pick<Erasure, "sources">): (entry: StreamEntry) => number {
  const ends = new Map<number, number>();
  const raise = (streamId: number, endOffset: number): void => {
    ends.set(streamId, Math.max(ends.get(streamId) ?? 0, endOffset));
  };
  for (const target of runningTargetsOf(tableExportOf(view, scopeId))) {
    for (const { streamId, endOffset } of target.ends) raise(streamId, endOffset);
    for (const { streamId, to } of target.ranges) raise(streamId, to);
  }
  for (const { streamId, endOffset } of sources) raise(streamId, endOffset);
  return ({ streamId, fork }) => Math.max(ends.get(streamId) ?? 0, fork?.offset ?? 0);
}

export function renewGenerations(state: MetadataState, scopeId: number, erasure: Erasure): void {
  const endOf = endsOf(state, scopeId, erasure);
  // The view's own order depends on whether it was loaded from a snapshot, and every node must assign the same ids.
  const entries = streamsAffectedBy(state, scopeId, erasure).sort((left, right) => left.streamId - right.streamId);
  const firstId = state.counters.nextStreamId;
  state.putCounters({ nextStreamId: firstId + Math.ceil(entries.length / STREAM_IDS_PER_RESERVATION) * STREAM_IDS_PER_RESERVATION });
  for (const [at, entry] of entries.entries()) {
    // A segment that was added after the request has no mark.
    if (entry.erased === undefined) continue;
    const endOffset = Math.max(entry.erased.endOffset, endOf(entry));
    state.putStream({ ...entry, erased: { isRunning: false, endOffset, generation: firstId + at } });
  }
}

/** Returns null if records may be erased from the scope. */
export function refuseErasure(view: View, scopeId: number): Outcome | null {
  const entries = streamsToRewrite(view, scopeId);
  if (entries.length === 0) return rejected("unknown_stream");
  return entries.some(({ settings }) => isProtected(settings)) ? rejected("protected") : null;
}

/** False while the erasure of a fork or a source is rewriting records that the scope shares. */
export function canRewrite(view: View, scopeId: number): boolean {
  return !streamsToRewrite(view, scopeId).some(({ erased }) => erased?.isRunning);
}

/** Returns the deleted streams that an erasure of the scope would cover if it started now. */
export function sourcesOf(view: View, scopeId: number): ErasureEnd[] {
  const [first] = streamsOfScope(view, scopeId);
  return first === undefined ? [] : deletedSourcesOf(view, first);
}

function streamsToRewrite(view: View, scopeId: number): StreamEntry[] {
  return streamsAffectedBy(view, scopeId, { sources: sourcesOf(view, scopeId) });
}
