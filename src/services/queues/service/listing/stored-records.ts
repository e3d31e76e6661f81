/**
 * Bounds the jobs of queues without loading any. Every unfinished or dead job is a record of the queue's source, of its private jobs or of
 * its dead letters, and the owners of those streams know their tails. A caller can then ask only the queues that may have what it looks for.
 */
import { type Clock, settlesWithin } from "../../../../lib/clock.ts";
import { liveEntry } from "../../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { recordsMaxBelow } from "../../../../metadata/state/thinned-base.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { defaultDeadLetters } from "../../../../wire/queue-settings.ts";
import type { ClusterStreams } from "../../../cluster/cluster-streams.ts";
import { streamsOf } from "../../../cluster/units.ts";
import type { TailSummary } from "../../../streams/service/peek.ts";
import { recordedDeadLettersOf, sourceOfQueue } from "../../definitions/directory.ts";
import { privateStreamName } from "../../definitions/private-jobs.ts";
import type { QueueAccess } from "../../definitions/queue-access.ts";
import { queueStreamName, type StoredRecords, type StoredScope } from "../../definitions/queue-service.ts";

/** After this time, the queues whose streams' owners have not responded count as unknown. */
const TAILS_WAIT_MS = 3000;

export interface StoredRecordsDeps {
  readonly clock: Clock;
  readonly metadata: { readonly view: View };
  readonly cluster: Pick<ClusterStreams, "byOwner" | "peek">;
}

/** Has null for each queue whose records are unknown. */
export async function countStoredRecords(
  deps: StoredRecordsDeps,
  access: QueueAccess,
  queues: readonly string[],
  scope: StoredScope,
): Promise<(StoredRecords | null)[]> {
  const { view } = deps.metadata;
  const streamsByQueue = queues.map((queue) => {
    const hidden = view.streamByName(queueStreamName(queue));
    return hidden === null ? null : streamsWithJobs(view, access, hidden, scope);
  });
  const streamIds = new Set(streamsByQueue.flatMap((streams) => streams ?? []).map(({ streamId }) => streamId));
  const tails = await peekInTime(deps, [...streamIds]);
  return streamsByQueue.map((streams) => (streams === null ? null : sumRecords(view, streams, tails)));
}

/** Returns null if the dead letters are in a stream that the token does not cover, which other tenants may share. */
export function streamsWithJobs(view: View, access: QueueAccess, hidden: StreamEntry, scope: StoredScope): StreamEntry[] | null {
  const source = sourceOfQueue(hidden);
  // The first dead letters are stored before their stream is recorded, so the default one always counts.
  const names = new Set([defaultDeadLetters(source)]);
  const recorded = recordedDeadLettersOf(view, hidden);
  if (recorded !== null && !names.has(recorded)) {
    if (!access.coversStream(recorded)) return null;
    names.add(recorded);
  }
  if (scope === "all") names.add(source).add(privateStreamName(hidden.streamId));
  return [...names].flatMap((name) => streamsOf(view, name));
}

export async function peekInTime({ clock, cluster }: StoredRecordsDeps, streamIds: readonly number[]): Promise<Map<number, TailSummary>> {
  const tails = new Map<number, TailSummary>();
  const peekAtOwner = async (parts: readonly { readonly streamId: number }[]): Promise<void> => {
    for (const [streamId, tail] of await cluster.peek(parts.map((part) => part.streamId))) tails.set(streamId, tail);
  };
  const peeking = Promise.all(cluster.byOwner(streamIds.map((streamId) => ({ streamId }))).map(peekAtOwner));
  if (await settlesWithin(clock, peeking, TAILS_WAIT_MS)) await peeking;
  return tails;
}

function sumRecords(view: View, streams: readonly StreamEntry[], tails: ReadonlyMap<number, TailSummary>): StoredRecords | null {
  let records = 0;
  let lastWriteAtMs: number | null = null;
  for (const { streamId } of streams) {
    const tail = tails.get(streamId);
    const entry = liveEntry(view, streamId);
    if (tail === undefined || entry === null) return null;
    records += recordsMaxBelow(entry, tail.nextOffset);
    if (tail.lastTimestampMs !== null) lastWriteAtMs = Math.max(lastWriteAtMs ?? 0, tail.lastTimestampMs);
  }
  return { records, lastWriteAtMs };
}
