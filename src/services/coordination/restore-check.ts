/**
 * Finds the stored positions of a group or a subscription that a restore has left beyond the records that survived it.
 *
 * A backup copies each node's WAL at a different moment. It can therefore hold a commit of position 537, but only 462 records of that
 * stream. New records then get the offsets from 462 on, and the reader would skip 75 of them.
 *
 * The check runs after every break in which that may have happened (`history-break.ts`). New records may arrive long before the reader is
 * next loaded. It therefore compares times instead of tails: a reader cannot have read a record that was appended after its position was
 * stored.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import { breakSince, CLOCK_MARGIN_MS, mayHaveLostRecords } from "./history-break.ts";

/** The streams that are looked at before the check asks whether it can end early. */
const PEEK_BATCH_SIZE = 256;

export type Position = readonly [streamId: number, position: number];

export interface RestoreCheckDeps {
  readonly log: Pick<Logger, "warn">;
  readonly metadata: Pick<Metadata, "view" | "registration" | "databaseNowMs">;
  readonly cluster: ClusterStreams;
}

/**
 * Returns the positions that must move back, each to the first record that the reader cannot have read. The caller must store them
 * before it writes anything else. Rejects with `unavailable` while the owner of a stream is being recovered.
 */
export async function findRewinds(
  deps: RestoreCheckDeps,
  reader: { readonly name: string; readonly lastWrittenAtMs: number },
  positions: Iterable<Position>,
): Promise<Position[]> {
  const { view, registration } = deps.metadata;
  const isNeeded = (respondedIds?: Iterable<number>): boolean =>
    mayHaveLostRecords(breakSince(view, registration, reader.lastWrittenAtMs, respondedIds));
  if (!isNeeded()) return [];
  // Sorted, so that the highest of a stream's positions is checked.
  const sorted = [...positions].sort(([, left], [, right]) => left - right);
  const suspects = new Map(sorted.filter(([streamId, position]) => mayHaveLost(liveEntry(view, streamId), position)));
  const changed = await findChanged(deps, suspects, reader.lastWrittenAtMs, isNeeded);
  const firstUnread = await locate(deps, reader.name, changed, reader.lastWrittenAtMs + CLOCK_MARGIN_MS);
  if (!isNeeded(firstUnread.keys())) return [];
  const ahead = [...firstUnread].filter(([streamId, offset]) => offset < (suspects.get(streamId) ?? 0));
  if (ahead.length === 0) return [];
  // After the clock was set back, a stream's timestamps stay in the future, and do not show when its records were appended. Only its tail
  // then limits the position. The tails are found first, so that a record that arrives meanwhile shows that the timestamps are sound.
  const streamIds = ahead.map(([streamId]) => streamId);
  const tails = await locate(deps, reader.name, streamIds, null);
  const firstInFuture = await locate(deps, reader.name, streamIds, deps.metadata.databaseNowMs() + CLOCK_MARGIN_MS);
  return ahead.flatMap(([streamId, offset]): Position[] => {
    const from = suspects.get(streamId) ?? 0;
    const to = firstInFuture.get(streamId) === offset ? (tails.get(streamId) ?? offset) : offset;
    if (to >= from) return [];
    const fields = { reader: reader.name, stream: view.streamById(streamId)?.name, from, to };
    deps.log.warn("moving a reader back, because its position is beyond the records that it can have read", fields);
    return [[streamId, to]];
  });
}

/**
 * Returns the streams that must be opened and searched. A subscription may have a position in very many quiet streams, and a stream that
 * reaches the position and has had no append since cannot have lost it.
 */
async function findChanged(
  deps: RestoreCheckDeps,
  positions: ReadonlyMap<number, number>,
  writtenAtMs: number,
  isNeeded: (respondedIds: Iterable<number>) => boolean,
): Promise<number[]> {
  const streamIds = [...positions.keys()].sort((left, right) => left - right);
  const changed: number[] = [];
  for (let from = 0; from < streamIds.length; from += PEEK_BATCH_SIZE) {
    const batch = streamIds.slice(from, from + PEEK_BATCH_SIZE);
    const tails = await deps.cluster.peek(batch);
    if (!isNeeded(tails.keys())) return [];
    for (const streamId of batch) {
      const { nextOffset = 0, lastTimestampMs = null } = tails.get(streamId) ?? {};
      const isQuiet = lastTimestampMs !== null && lastTimestampMs < writtenAtMs + CLOCK_MARGIN_MS;
      if (!isQuiet || nextOffset < (positions.get(streamId) ?? 0)) changed.push(streamId);
    }
  }
  return changed;
}

/** Returns the offsets that these streams have got from this time on. It opens only the streams that may have any. */
export async function findAppendedSince(
  deps: RestoreCheckDeps,
  readerName: string,
  streamIds: readonly number[],
  sinceMs: number,
): Promise<{ readonly streamId: number; readonly from: number; readonly to: number }[]> {
  const peeked = await deps.cluster.peek(streamIds.toSorted((left, right) => left - right));
  const changed = streamIds.filter((streamId) => (peeked.get(streamId)?.lastTimestampMs ?? sinceMs) >= sinceMs);
  const starts = await locate(deps, readerName, changed, sinceMs);
  const tails = await locate(deps, readerName, changed, null);
  return Array.from(starts, ([streamId, from]) => ({ streamId, from, to: tails.get(streamId) ?? from }));
}

/** The trim point and a seal are in the metadata, so the records before them were acknowledged before the backup began. */
function mayHaveLost(entry: StreamEntry | null, position: number): boolean {
  return entry !== null && position > entry.startOffset && !entry.segment?.seal;
}

/**
 * Whether waiting for a stream that has failed could block the reader indefinitely. That holds for a corrupt one, and for one of a node with
 * a WAL on its own disk, which no other node recovers, unless that node is starting again.
 */
export function mayNeverRecover(view: View, entry: StreamEntry, error: PicoError): boolean {
  const owner = view.ownerOf(entry)?.owner;
  const isRestarting = owner?.state === "fenced" && view.currentRegistration(owner.name.nodeId)?.state === "live";
  return error.code === "corrupt" || (owner?.wal.kind === "local" && !isRestarting);
}

/** Leaves out the streams that may never recover. */
async function locate(
  { metadata: { view }, cluster }: RestoreCheckDeps,
  readerName: string,
  streamIds: readonly number[],
  sinceMs: number | null,
): Promise<Map<number, number>> {
  const offsets = new Map<number, number>();
  // Open transactions count, because a Kafka consumer may have read them.
  for (const [streamId, result] of await cluster.tails(streamIds, { sinceMs, isUncommitted: true })) {
    const entry = liveEntry(view, streamId);
    if (!(result instanceof PicoError)) offsets.set(streamId, result);
    else if (entry !== null && !mayNeverRecover(view, entry, result)) {
      throw unavailable(`cannot check the position of ${readerName} in ${entry.name} yet: ${result.message}`, { cause: result });
    }
  }
  return offsets;
}
