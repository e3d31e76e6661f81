/**
 * Finds the jobs whose dead letters the queue has appended, but that the stream of dead letters no longer has after a crash, a
 * restore or an accepted loss of data (`coordination/history-break.ts`). The queue's hidden stream still records that these jobs died.
 *
 * The queue appends dead letters in numbered batches. A batch's number is the time in ms at which it was begun, so it can be compared with
 * timestamps. It is also the batch's producer epoch. A loss shows in one of two ways:
 *
 * - If the stream has lost its end, the last epoch that it knows is lower than the number of the queue's last batch.
 * - If it has lost a part in the middle, because of a hole in a WAL, its offsets have a gap.
 */

import { isPicoError } from "../../../lib/errors.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { intactFromOf } from "../../../metadata/state/thinned-base.ts";
import type { TailOptions } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { breakSince, CLOCK_MARGIN_MS, isRestoreOrAcceptedLoss } from "../../coordination/history-break.ts";
import { mayNeverRecover, type RestoreCheckDeps } from "../../coordination/restore-check.ts";
import type { StateLog } from "../../coordination/state-log.ts";
import { mayHaveErased } from "../core/context.ts";
import { originOfEntry } from "../core/endings/ending-job.ts";
import { deadLetterProducerId } from "../dead-letters/appender.ts";
import { isRecordedDeadLetterStream } from "../definitions/directory.ts";
import { fromDeadLetter, isDeadLetterOf, originOf } from "../definitions/record-headers.ts";
import type { DeadLetterLedger } from "../state/dead-letter-ledger.ts";
import type { Entry } from "../state/entries/entry.ts";
import { fromEntryRow } from "../state/entries/entry-rows.ts";
import type { QueueRecord } from "../state/format/record.ts";
import type { QueueState } from "../state/state.ts";

/**
 * How far back lost dead letters are looked for, by their batch's number, which is its time. A lost WAL holds no records that are this
 * old, and a stream remembers a producer's epoch for much longer.
 */
export const RECENT_MS = 3_600_000;

export interface LoadedState {
  readonly log: StateLog<QueueRecord>;
  readonly state: QueueState;
  readonly ledger: DeadLetterLedger;
  /** Reads the queue's records again. */
  readonly readRecords: () => Promise<readonly QueueRecord[]>;
}

/** What a stream of dead letters has of the recent past. */
interface RecentLetters {
  /** The origins of the queue's dead letters. */
  readonly origins: Set<string>;
  /** The times of the records on both sides of each gap. */
  readonly gaps: (readonly [afterMs: number, beforeMs: number])[];
}

/**
 * Returns the entries of the jobs whose dead letters are lost. They are not in the state yet, and each has the number of its lost
 * batch.
 */
export async function findLostDeadLetters(deps: RestoreCheckDeps, { log, state, ledger, readRecords }: LoadedState): Promise<Entry[]> {
  const { view, registration } = deps.metadata;
  const historyBreak = breakSince(view, registration, log.lastWrittenAtMs);
  if (state.totals.dead === 0 || historyBreak === "none") return [];
  // If the view shows that the stream of dead letters was deleted on purpose, nothing must come back.
  const lastStreamId = state.totals.appended?.streamId ?? 0;
  const isDeleted = isRecordedDeadLetterStream(view, log.streamId, lastStreamId) && liveEntry(view, lastStreamId) === null;
  if (isDeleted) return [];
  // Find out what the stream still has: the number of its last batch, and the gaps among its recent records.
  const streams = streamsOf(view, state.config.settings.deadLetters);
  const recentFromMs = log.lastWrittenAtMs - RECENT_MS;
  const recent: RecentLetters = { origins: new Set(), gaps: [] };
  let lastStoredBatch = 0;
  for (const entry of streams) {
    try {
      // The epoch is null if the stream has been deleted since the view listed it. A delete is not a loss, so infinity makes every batch
      // count as stored.
      lastStoredBatch = Math.max(
        lastStoredBatch,
        (await deps.cluster.epochOf(entry, deadLetterProducerId(log.streamId))) ?? Number.POSITIVE_INFINITY,
      );
      // Gaps are looked for only after a restore or an accepted loss, and not after a crash.
      if (isRestoreOrAcceptedLoss(historyBreak)) await readRecentLetters(deps, log.streamId, entry, recentFromMs, recent);
    } catch (error) {
      // Waiting for this stream could keep the queue from ever loading, so assume that it has lost nothing.
      if (isPicoError(error) && mayNeverRecover(view, entry, error)) return [];
      throw error;
    }
  }
  if (lastStoredBatch >= state.totals.lastBatch && recent.gaps.length === 0) return [];

  // False if the stream of dead letters is missing, or is a new one with the name of the stream that the queue last appended to.
  const isStreamLastAppendedTo = ledger.appendedTo(streams[0]?.streamId ?? 0) > 0;
  const isLost = async (entry: Entry): Promise<boolean> => {
    const { streamId, offset, batchNumber } = entry;
    // The job has an entry, so the queue is still taking care of it.
    if (state.entries.find(streamId, offset) !== undefined) return false;
    // The stream has had this batch or a later one, so only a gap can have taken the dead letter.
    if (batchNumber <= lastStoredBatch) return isInGap(state, entry, recent);
    // The stream lacks the batch. Either the batch is lost, or the user has deleted the stream, and its dead letters must not come back:
    // - The stream is the one that got the batch, and the batch is recent. Nobody has deleted it, so the batch was in a lost part of a WAL.
    // - Otherwise, if the source still has the job's record, the dead letter counts as lost, and can be made again from that record.
    // - Otherwise it counts as deleted. A job's record is trimmed only after its dead letter is stored, and a backup copies trims first, so
    //   a restore cannot have kept the trim and lost the dead letter.
    return (isStreamLastAppendedTo && batchNumber > recentFromMs) || !(await isRemoved(deps, entry));
  };
  const lost: Entry[] = [];
  for (const entry of deathsIn(await readRecords())) if (await isLost(entry)) lost.push(entry);
  return lost;
}

/** Copies the name of the step in which each of these jobs failed from the queue's records, because the new dead letter must name it. */
export function restoreFailedSteps(state: QueueState, records: readonly QueueRecord[], lost: ReadonlySet<Entry>): void {
  for (const { entries, failedStep } of records.flatMap(({ details = [] }) => details)) {
    for (const { streamId, offset } of entries) {
      const entry = state.entries.find(streamId, offset);
      if (entry !== undefined && lost.has(entry)) state.details.noteDeath(entry, failedStep);
    }
  }
}

/**
 * Whether a trim or thinning has removed the job's record. A long-waiting job that died after the last thinning still has its record
 * in the thinned part.
 */
async function isRemoved({ metadata, cluster }: RestoreCheckDeps, { streamId, offset }: Entry): Promise<boolean> {
  const source = metadata.view.streamById(streamId);
  // `intactFromOf` is the offset from which neither a trim nor thinning has removed anything.
  if (source === null || offset >= intactFromOf(source)) return false;
  if (offset < source.startOffset) return true;
  try {
    const { records } = await cluster.readRange(streamId, offset, offset + 1);
    return records[0]?.offset !== offset;
  } catch (error) {
    if (isPicoError(error) && mayNeverRecover(metadata.view, source, error)) return false;
    throw error;
  }
}

/** Reads one stream of dead letters from the time `sinceMs` on, and adds what it finds to `origins` and `gaps`. */
async function readRecentLetters(
  { cluster }: RestoreCheckDeps,
  queueId: number,
  stream: StreamEntry,
  sinceMs: number,
  { origins, gaps }: RecentLetters,
): Promise<void> {
  const { streamId, startOffset } = stream;
  const locate = async (options: TailOptions): Promise<number> => {
    const offset = (await cluster.tails([streamId], options)).get(streamId) ?? 0;
    if (typeof offset !== "number") throw offset;
    return offset;
  };
  const tail = await locate({});
  // The record before the first recent one shows whether there is a gap between them.
  let next = Math.max(startOffset, (await locate({ sinceMs })) - 1);
  let expectedOffset = next;
  // The time of the previous record. It is null at the start of a trimmed stream, where no gap is counted: there, a lost dead letter cannot
  // be told from one that a dead-letter queue has finished and trimmed.
  let previousMs = startOffset === 0 ? sinceMs : null;
  while (next < tail) {
    const page = await cluster.readRange(streamId, next, tail);
    for (const record of page.records) {
      // An erased dead letter must not come back.
      const followsLoss = record.offset > expectedOffset && !mayHaveErased(stream, record.offset - 1);
      if (followsLoss && previousMs !== null) gaps.push([previousMs, record.timestampMs]);
      if (isDeadLetterOf(queueId, record)) origins.add(JSON.stringify(originOf(fromDeadLetter(record))));
      expectedOffset = record.offset + 1;
      previousMs = record.timestampMs;
    }
    next = page.next;
  }
}

/** Whether the job's dead letter is missing, and its batch was appended around the time of a gap. A batch's number is its time. */
function isInGap(state: QueueState, entry: Entry, { origins, gaps }: RecentLetters): boolean {
  const origin = originOfEntry(state, entry);
  if (origin === null) return false;
  const { segmentId, offset, timestampMs } = origin;
  const isNear = ([afterMs, beforeMs]: RecentLetters["gaps"][number]): boolean =>
    entry.batchNumber >= afterMs - CLOCK_MARGIN_MS && entry.batchNumber <= beforeMs + CLOCK_MARGIN_MS;
  return gaps.some(isNear) && !origins.has(JSON.stringify({ segmentId, offset, timestampMs }));
}

/**
 * Returns the dead jobs that were put into a batch of dead letters, in order. Leaves out those from before the last redrive or purge
 * of all dead letters, and from before the last change of the setting `deadLetters`.
 */
function deathsIn(records: readonly QueueRecord[]): Entry[] {
  const deaths = new Map<string, Entry>();
  let deadCount = 0;
  let stream: string | null = null;
  for (const { config, totals, entries = [], marks: overrides = [], erasedMarks = [] } of records) {
    if (config !== undefined && config.settings.deadLetters !== stream) deaths.clear();
    stream = config?.settings.deadLetters ?? stream;
    // A lower count of dead letters means that all were redriven or purged. The exception is a retry or cancel of a single one, which can
    // be recognized because its record also adds an override (a note to skip that offset).
    const hasErased = erasedMarks.some(({ masks }) => masks.some((mask) => mask !== 0));
    const isSingle = hasErased || overrides.some(({ override }) => override !== null);
    if (totals !== undefined && totals.dead < deadCount && !isSingle) deaths.clear();
    deadCount = totals?.dead ?? deadCount;
    for (const row of entries) {
      if (row.kind !== "dead" || row.batchNumber === 0) continue;
      for (let offset = row.offset; offset < row.offset + row.count; offset++) {
        deaths.set(`${row.streamId}-${offset}`, fromEntryRow(row, offset).entry);
      }
    }
  }
  return [...deaths.values()];
}
