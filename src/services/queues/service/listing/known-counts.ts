/**
 * Remembers the counts of the queues that a sort has checked, so that the next one need not load them again. They decide only the order
 * of a list, and are never shown.
 *
 * A queue's counts change only through a record in one of its streams, through a trim, or when a delay or a lease ends. So they hold while
 * the fingerprint of those streams stays the same, until the time that the queue has named. Any node can check both without the queue.
 */
import { LruMap } from "../../../../lib/collections/lru-map.ts";
import { liveEntry } from "../../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { TailSummary } from "../../../streams/service/peek.ts";
import { queuesOf } from "../../definitions/directory.ts";
import { QueueAccess } from "../../definitions/queue-access.ts";
import { type CountEstimate, type QueueDescription, queueStreamName, type SortedCount } from "../../definitions/queue-service.ts";
import { countStoredRecords, peekInTime, type StoredRecordsDeps, streamsWithJobs } from "./stored-records.ts";

const KNOWN_QUEUES_MAX = 50_000;

interface Known extends Readonly<Record<SortedCount, number>> {
  readonly fingerprint: string;
  /** Both are monotonic. */
  readonly countedAtMs: number;
  readonly expiresAtMs: number;
}

export class KnownCounts {
  readonly #byQueueId = new LruMap<number, Known>(KNOWN_QUEUES_MAX);

  constructor(private readonly deps: StoredRecordsDeps) {}

  /** Loads no queue. */
  async estimate(access: QueueAccess, queues: readonly string[], count: SortedCount): Promise<CountEstimate[]> {
    const { clock, metadata } = this.deps;
    const stored = await countStoredRecords(this.deps, access, queues, count === "dead" ? "dead" : "all");
    const candidates = queues.map((queue, at) => {
      const queueId = stored[at]?.records === 0 ? undefined : metadata.view.streamByName(queueStreamName(queue))?.streamId;
      const known = queueId === undefined ? undefined : this.#byQueueId.get(queueId);
      return queueId === undefined || known === undefined ? null : { queueId, known };
    });
    const fingerprints = await this.#readFingerprints(candidates.flatMap((candidate) => candidate?.queueId ?? []));
    const nowMs = clock.monotonicMs();
    return candidates.map((candidate, at) => {
      if (
        candidate !== null &&
        nowMs < candidate.known.expiresAtMs &&
        fingerprints.get(candidate.queueId) === candidate.known.fingerprint
      ) {
        return { value: countAt(candidate.known, count, nowMs) };
      }
      const records = stored[at]?.records ?? Number.POSITIVE_INFINITY;
      return { atMost: count === "oldestAgeMs" && records > 0 ? Number.POSITIVE_INFINITY : records };
    });
  }

  /** Returns what `describe` returns, and remembers its counts. */
  async check(queueId: number, describe: () => Promise<QueueDescription>): Promise<QueueDescription> {
    const { clock, metadata } = this.deps;
    const readFingerprint = async () => (await this.#readFingerprints([queueId])).get(queueId);
    // A fingerprint must be older than its counts, so that it misses no change after them. But a queue that has new jobs stores what it
    // learns about them while it counts. Only a second description then leaves the fingerprint as it is.
    const before = await readFingerprint();
    let description = await describe();
    const fingerprint = await readFingerprint();
    if (fingerprint !== before) description = await describe();

    const { ready, leased, delayed, dead, oldestAgeMs, steadyMs, hasUnknownTail, settings } = description;
    // The workers of a dead-letter queue finish dead letters without a record in any of this queue's streams.
    const mayLoseLetters = dead > 0 && queuesOf(metadata.view, settings.deadLetters).length > 0;
    if (fingerprint === undefined || steadyMs === undefined || hasUnknownTail === true || mayLoseLetters) return description;
    const countedAtMs = clock.monotonicMs();
    this.#byQueueId.set(queueId, {
      ready,
      leased,
      delayed,
      dead,
      oldestAgeMs,
      fingerprint,
      countedAtMs,
      expiresAtMs: countedAtMs + steadyMs,
    });
    return description;
  }

  /** Leaves out the queues of which a tail is unknown. */
  async #readFingerprints(queueIds: readonly number[]): Promise<Map<number, string>> {
    const { view } = this.deps.metadata;
    const streamsByQueue = queueIds.map((queueId) => [queueId, allStreamsOf(view, queueId)] as const);
    const streamIds = new Set(streamsByQueue.flatMap(([, streams]) => streams.map(({ streamId }) => streamId)));
    const tails = await peekInTime(this.deps, [...streamIds]);
    const fingerprints = new Map<number, string>();
    for (const [queueId, streams] of streamsByQueue) {
      const parts = streams.map((stream) => fingerprintOf(stream, tails.get(stream.streamId)));
      if (!parts.includes(null)) fingerprints.set(queueId, parts.join());
    }
    return fingerprints;
  }
}

function allStreamsOf(view: View, queueId: number): StreamEntry[] {
  const hidden = liveEntry(view, queueId);
  return hidden === null ? [] : [hidden, ...(streamsWithJobs(view, new QueueAccess(null), hidden, "all") ?? [])];
}

/** After a loss of data, other records may take the same offsets, so the time of the last one counts too. */
function fingerprintOf({ streamId, startOffset }: StreamEntry, tail: TailSummary | undefined): string | null {
  return tail === undefined ? null : `${streamId}:${startOffset}:${tail.nextOffset}:${tail.lastTimestampMs}`;
}

function countAt(known: Known, count: SortedCount, nowMs: number): number {
  const isAging = count === "oldestAgeMs" && known.oldestAgeMs + known.ready + known.leased > 0;
  return known[count] + (isAging ? nowMs - known.countedAtMs : 0);
}
