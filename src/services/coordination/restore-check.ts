/**
 * Finds the stored positions of a group or a subscription that a restore has left beyond the records that survived it.
 *
 * A backup copies each node's WAL at a different moment. It can therefore hold a commit of position 537, but only 462 records of that
 * stream. New records then get the offsets from 462 on, and the reader would skip 75 of them.
 *
 * To the nodes, a restore looks like a crash of all of them, so the check runs after every such crash. New records may arrive long before
 * the reader is next loaded. It therefore compares times instead of tails: a reader cannot have read a record that was appended after
 * its position was stored.
 *
 * The check also runs after a node has accepted the loss of a part of its WAL, even if all other nodes have kept running.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import { RESTORE_WAL } from "../../lib/identity/wal-identity.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry, StreamEntry } from "../../metadata/state/entries.ts";
import type { ClusterStreams } from "../cluster/cluster-streams.ts";
import { isLossAcceptedSince } from "./accepted-loss.ts";

/** Timestamps come from each node's estimate of the database's clock. The estimates differ by less than this, and a restore takes longer. */
const CLOCK_MARGIN_MS = 2000;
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
  const { view } = deps.metadata;
  // The copy of a single WAL is consistent.
  if (!isLossAcceptedSince(view, reader.lastWrittenAtMs) && countCrashed(deps, reader.lastWrittenAtMs) < 2) return [];
  // Sorted, so that the highest of a stream's positions is checked.
  const sorted = [...positions].sort(([, left], [, right]) => left - right);
  const suspects = new Map(sorted.filter(([streamId, position]) => mayHaveLost(liveEntry(view, streamId), position)));
  const changed = await findChanged(deps, suspects, reader.lastWrittenAtMs);
  const firstUnread = await locate(deps, reader.name, changed, reader.lastWrittenAtMs + CLOCK_MARGIN_MS);
  if (hasKeptRunning(deps, firstUnread.keys(), reader.lastWrittenAtMs)) return [];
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
async function findChanged(deps: RestoreCheckDeps, positions: ReadonlyMap<number, number>, writtenAtMs: number): Promise<number[]> {
  const streamIds = [...positions.keys()].sort((left, right) => left - right);
  const changed: number[] = [];
  for (let from = 0; from < streamIds.length; from += PEEK_BATCH_SIZE) {
    const batch = streamIds.slice(from, from + PEEK_BATCH_SIZE);
    const tails = await deps.cluster.peek(batch);
    if (hasKeptRunning(deps, tails.keys(), writtenAtMs)) return [];
    for (const streamId of batch) {
      const { nextOffset = 0, lastTimestampMs = null } = tails.get(streamId) ?? {};
      const isQuiet = lastTimestampMs !== null && lastTimestampMs < writtenAtMs + CLOCK_MARGIN_MS;
      if (!isQuiet || nextOffset < (positions.get(streamId) ?? 0)) changed.push(streamId);
    }
  }
  return changed;
}

/** The streams' owners have just responded. One that was already running at the given time shows that no restore came between. */
function hasKeptRunning({ metadata: { view } }: RestoreCheckDeps, streamIds: Iterable<number>, sinceMs: number): boolean {
  if (isLossAcceptedSince(view, sinceMs)) return false;
  for (const streamId of streamIds) {
    const entry = view.streamById(streamId);
    const owner = entry === null ? undefined : view.ownerOf(entry)?.owner;
    if (owner?.state === "live" && wasRunning(owner, sinceMs)) return true;
  }
  return false;
}

/** Returns the number of nodes that ran at the given time, if all of them may have crashed since, and otherwise 0. */
export function countCrashed({ metadata: { view, registration } }: RestoreCheckDeps, sinceMs: number): number {
  const self = registration === null ? null : view.registration(registration);
  if (self === null || self.registeredAtMs <= sinceMs) return 0;
  const earlier = [...view.registrations()].filter((each) => wasRunning(each, sinceMs));
  return earlier.some(({ state, fencedNumber }) => state === "ended" && fencedNumber === null) ? 0 : earlier.length;
}

/** Whether `pico restore --from` has run since then. Clients that outlived it may have read records that no longer exist. */
export function isRestoredSince({ metadata: { view } }: RestoreCheckDeps, sinceMs: number): boolean {
  for (const { wal, registeredAtMs } of view.registrations()) if (wal.description === RESTORE_WAL && registeredAtMs > sinceMs) return true;
  return false;
}

function wasRunning({ registeredAtMs, endedAtMs }: RegistrationEntry, atMs: number): boolean {
  return registeredAtMs <= atMs && (endedAtMs === null || endedAtMs > atMs);
}

/** The trim point and a seal are in the metadata, so the records before them were acknowledged before the backup began. */
function mayHaveLost(entry: StreamEntry | null, position: number): boolean {
  return entry !== null && position > entry.startOffset && !entry.segment?.seal;
}

/**
 * Leaves out the streams that could otherwise block the reader indefinitely: corrupt ones, and those of a stopped node with a WAL on its
 * own disk, which no other node recovers.
 */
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
    else if (entry !== null && result.code !== "corrupt" && view.ownerOf(entry)?.owner.wal.kind !== "local") {
      throw unavailable(`cannot check the position of ${readerName} in ${entry.name} yet: ${result.message}`, { cause: result });
    }
  }
  return offsets;
}
