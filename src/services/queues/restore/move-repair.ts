/**
 * Repairs redrives that have moved jobs (`dead-letters/mover.ts`) after a restore. A move appends copies of dead letters to the
 * source, and the backup may have older versions of both streams than of the queue's state.
 *
 * The copies are appended in batches. Each batch has a rising producer epoch, which is also its time, and a stream remembers the last
 * epoch that it has stored.
 *
 * - If a stream of the source knows a lower epoch than that of an appended batch, it has lost its part of that batch. The dead letters
 *   are still there, because a backup copies trims first, so their copies are appended again.
 * - If the stream of dead letters has lost its end, the last batch must forget those offsets, because new dead letters get them.
 */
import { PRODUCER_IDLE_MS } from "../../../domain/limits.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { toRejection } from "../../../wire/error-table.ts";
import type { Producer } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { breakSince, CLOCK_MARGIN_MS, mayHaveLostRecords } from "../../coordination/history-break.ts";
import { findRewinds, mayNeverRecover, type RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { activeStreamsOf, findEpochs } from "../core/batch-streams.ts";
import type { EndingJob } from "../core/endings/ending-job.ts";
import { endEntry, endJobs } from "../core/endings/endings.ts";
import { appendCopiesOf, groupByTarget, isOutcomeUnknown, moveProducerId } from "../dead-letters/move-copies.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { firstOriginOf, toRedriven } from "../definitions/record-headers.ts";
import { Entry } from "../state/entries/entry.ts";
import type { MoveBatch, QueueRecord } from "../state/format/record.ts";
import { UNKNOWN_SEND_TIME } from "../state/format/record.ts";
import type { QueueState } from "../state/state.ts";
import { type LoadedState, RECENT_MS } from "./lost-dead-letters.ts";

/** A job of which neither the dead letter nor the copy is left. */
const UNKNOWN_JOB: EndingJob = { position: null, origin: null, attempts: 0, hasOutput: false, ids: null };

/** The first lost offset, by stream id. */
export type Rewinds = ReadonlyMap<number, number>;

/**
 * Appends the lost copies again, and counts the jobs that cannot be recovered. `rewinds` says where the queue's streams now end. Call it
 * before `restore-repair.ts` ends the jobs at the lost offsets as lost. The caller must store the change. Until then, a repeat is harmless.
 */
export async function repairMoves(deps: RestoreCheckDeps, loaded: LoadedState, rewinds: Rewinds, nowMs: number): Promise<void> {
  const { log, state, readRecords } = loaded;
  const { view, registration } = deps.metadata;
  const lastBatch = state.moveBatch;
  if (lastBatch === null || !mayHaveLostRecords(breakSince(view, registration, log.lastWrittenAtMs))) return;
  const { source } = state.config.settings;
  // Step 1: find the batches that the source may have lost. Those up to `checkedEpoch` are in every stream, or were repaired earlier.
  const epochs = await findEpochs(deps, source, moveProducerId(loaded.log.streamId));
  const checkedEpoch = Math.max(lastBatch.repairedEpoch, Math.min(...epochs.values()));
  // An epoch is a time. A batch from before the source's creation went to an earlier source of the same name, and must not come back.
  const createdAtMs = Math.min(...streamsOf(view, source).map((stream) => stream.createdAtMs));
  const mayBeLost = ({ epoch }: MoveBatch): boolean => epoch > checkedEpoch && epoch >= createdAtMs - CLOCK_MARGIN_MS;
  const doubtfulBatches = mayBeLost(lastBatch) ? appendedBatchesIn(await readRecords()).filter(mayBeLost) : [];
  // Step 2: find out which of their dead letters are lost too. Each pair is a stream, and the offset that it must reach to have the batch.
  const letterEnds = [...doubtfulBatches, lastBatch].map(({ streamId, offsets }) => [streamId, Math.max(-1, ...offsets) + 1] as const);
  const letterRewinds: Rewinds = new Map(await findRewinds(deps, log, letterEnds));
  const survivingOffsets = ({ streamId, offsets }: MoveBatch): number[] =>
    offsets.filter((offset) => offset < (letterRewinds.get(streamId) ?? Number.POSITIVE_INFINITY));
  if (doubtfulBatches.length === 0 && letterRewinds.size === 0) return;

  // Step 3: append each copy again if its stream lacks the batch, and its dead letter has survived.
  const lostCopies = lostCopiesIn(state, rewinds);
  const counts = { appended: 0, lost: 0 };
  for (const batch of doubtfulBatches) {
    const isBehind = (streamId: number): boolean => lacksBatch(deps, epochs.get(streamId), batch);
    const letters = await readSurvivingRecords(deps, batch.streamId, survivingOffsets(batch));
    // Count the jobs whose dead letters are gone. Without a dead letter, its key is unknown, and so is the stream that got its copy. So the
    // copy is certainly lost only if every stream lacks the batch.
    if (activeStreamsOf(view, source).every(({ streamId }) => isBehind(streamId))) counts.lost += batch.offsets.length - letters.length;
    const groups = groupByTarget(view, source, letters, producerOf(loaded, batch));
    const missing = [...groups].flatMap(([streamId, group]) => (isBehind(streamId) ? group : []));
    if (missing.length === 0) continue;
    if (await appendAgain(deps, loaded, batch, missing)) {
      counts.appended += missing.length;
      // `delete` returns whether the entry was in the set. So this picks the lost copies that were just replaced, and leaves the others in
      // the set.
      const replaced = findCopies(loaded, batch.streamId, missing).filter((entry) => lostCopies.delete(entry));
      // The entries of the lost copies end as moved rather than lost, because their jobs go on in the new copies, and keep their steps.
      for (const entry of replaced) endEntry(state, entry, "moved", nowMs);
    } else counts.lost += missing.length;
  }
  // Step 4: count the jobs that are permanently lost. The caller counts the lost copies that have entries, so only the rest are added here.
  const uncounted = Array.from({ length: Math.max(0, counts.lost - lostCopies.size) }, () => UNKNOWN_JOB);
  endJobs(state, uncounted, "lost", nowMs);
  state.setMoveBatch({
    ...lastBatch,
    offsets: survivingOffsets(lastBatch),
    repairedEpoch: doubtfulBatches.at(-1)?.epoch ?? lastBatch.repairedEpoch,
  });
  if (counts.appended + counts.lost > 0) deps.log.warn("a queue's source has lost copies of moved jobs", { reader: log.name, ...counts });
}

/** Returns the batches of moves that these records show as appended, oldest first. */
function appendedBatchesIn(records: readonly QueueRecord[]): MoveBatch[] {
  const batches = new Map<number, MoveBatch>();
  for (const { moveBatch } of records) {
    if (moveBatch?.isAppended === true && moveBatch.offsets.length > 0) batches.set(moveBatch.epoch, moveBatch);
  }
  return [...batches.values()];
}

/** Returns the entries of the copies that the queue had read, and that the source has lost. */
function lostCopiesIn(state: QueueState, rewinds: Rewinds): Set<Entry> {
  // A deferred copy first gets an entry. Its record is gone, but the entry is only needed to end it.
  for (const { streamId, offset, firstOrigin } of [...state.deferred.copies()]) {
    if (offset < (rewinds.get(streamId) ?? Number.POSITIVE_INFINITY) || !state.isSource(streamId)) continue;
    const entry = new Entry(streamId, offset, 0, 0);
    entry.noteSend(UNKNOWN_SEND_TIME, { firstOrigin });
    state.entries.add(entry, "waiting", 0);
  }
  const copies = new Set<Entry>();
  for (const [streamId, to] of rewinds) {
    for (const entry of state.entries.of(streamId)) {
      if (entry.offset >= to && entry.traits?.firstOrigin !== undefined && state.isSource(streamId)) copies.add(entry);
    }
  }
  return copies;
}

/** Leaves out the records that have been trimmed, or whose stream cannot be read and may never recover. */
export async function readSurvivingRecords(
  { metadata, cluster }: RestoreCheckDeps,
  streamId: number,
  offsets: readonly number[],
): Promise<StoredRecord[]> {
  const end = Math.max(...offsets) + 1;
  const read = new Map<number, StoredRecord>();
  const wanted = new Set(offsets);
  let next = 0;
  for (const offset of offsets.toSorted((left, right) => left - right)) {
    if (offset < next) continue;
    try {
      const page = await cluster.readRange(streamId, offset, end);
      for (const record of page.records) if (wanted.has(record.offset)) read.set(record.offset, record);
      next = page.next;
    } catch (error) {
      const entry = metadata.view.streamById(streamId);
      if (!isPicoError(error) || entry === null || !mayNeverRecover(metadata.view, entry, error)) throw error;
      break;
    }
  }
  return offsets.flatMap((offset) => read.get(offset) ?? []);
}

/**
 * Whether a stream that reports `epoch` has certainly not got the batch. Undefined means that the stream could not be asked. The epoch 0
 * proves nothing for an old batch, because a stream forgets a producer after `PRODUCER_IDLE_MS`. The batch's epoch is its time.
 */
function lacksBatch({ metadata }: RestoreCheckDeps, epoch: number | undefined, batch: MoveBatch): boolean {
  const mayBeForgotten = epoch === 0 && metadata.databaseNowMs() - batch.epoch > PRODUCER_IDLE_MS - RECENT_MS;
  return epoch !== undefined && epoch < batch.epoch && !mayBeForgotten;
}

function producerOf({ log }: LoadedState, { epoch, partitionCount }: MoveBatch): Producer {
  return { id: moveProducerId(log.streamId), epoch, partitionCount };
}

/**
 * Returns whether the copies were appended. A lasting rejection returns false, because waiting for the source would keep the queue from
 * loading. A temporary failure (429, 503) or an unknown outcome throws, so that the load is tried again.
 */
async function appendAgain(
  deps: RestoreCheckDeps,
  loaded: LoadedState,
  batch: MoveBatch,
  letters: readonly StoredRecord[],
): Promise<boolean> {
  try {
    await appendCopiesOf(deps.cluster, loaded.state, batch.streamId, letters, producerOf(loaded, batch));
    return true;
  } catch (error) {
    if (!isPicoError(error) || isOutcomeUnknown(error) || [429, 503].includes(toRejection(error).status)) throw error;
    return false;
  }
}

/** Returns the entries that the queue has for the copies of these dead letters. */
function findCopies({ log, state }: LoadedState, streamId: number, letters: readonly StoredRecord[]): Entry[] {
  return letters.flatMap((letter) => {
    const first = firstOriginOf(queueOfStream(log.name), toRedriven(streamId, letter));
    return first === null ? [] : (state.entries.findCopy(first) ?? []);
  });
}
