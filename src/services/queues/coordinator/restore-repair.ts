/**
 * Makes a queue agree with its streams after a restore that has kept a later state of the queue than of its source or its dead letters.
 *
 * Trims are in the metadata, which is the oldest part of a backup. So the queue's stream still has every change that was made during the
 * backup, and the source still has the messages that those changes settled.
 */
import { isPicoError } from "../../../lib/errors.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import { countCrashed, findRewinds, type RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { StateLog, type StateLogDeps } from "../../coordination/state-log.ts";
import { originOfEntry, takenJobs } from "../endings/ending-job.ts";
import { endJobs, endUnread, freeIds } from "../endings/endings.ts";
import { deadLetterProducerId } from "../letters/appender.ts";
import { messageIdOf } from "../message-format.ts";
import type { Entry } from "../state/entries.ts";
import { fromEntryRow } from "../state/entry-rows.ts";
import type { LetterLedger } from "../state/letter-ledger.ts";
import { digestOf } from "../state/message-ids.ts";
import { QUEUE_RECORD_VERSION, type QueueRecord } from "../state/record-format.ts";
import type { QueueState } from "../state/state.ts";

export type RestoreRepairDeps = RestoreCheckDeps & StateLogDeps;

/** The first lost offset, by stream id. */
type Rewinds = ReadonlyMap<number, number>;

/** Changes only the state in memory. The caller must store it before anything else. */
export async function repairAfterRestore(
  deps: RestoreRepairDeps,
  log: StateLog<QueueRecord>,
  state: QueueState,
  ledger: LetterLedger,
  nowMs: number,
): Promise<void> {
  const positions = new Map(
    Array.from(state.cursors, ([streamId, cursor]) => [streamId, cursor.kind === "letters" ? cursor.end : cursor.position]),
  );
  for (const [streamId, offset] of state.marks.all()) positions.set(streamId, Math.max(positions.get(streamId) ?? 0, offset + 1));
  const rewinds: Rewinds = new Map(await findRewinds(deps, log, [...positions]));
  const storedBatch = await findStoredBatch(deps, log, state);
  if (rewinds.size === 0 && storedBatch >= state.totals.lastBatch) return;
  const records: QueueRecord[] = [];
  await StateLog.open<QueueRecord>(deps, log.name, QUEUE_RECORD_VERSION, (record) => records.push(record));
  const { lost } = state.totals;
  // A message that is trimmed died before any backup of this metadata, so its dead letter was deleted rather than lost.
  const isMissing = ({ streamId, offset }: Entry) =>
    state.entries.find(streamId, offset) === undefined && offset >= (deps.metadata.view.streamById(streamId)?.startOffset ?? 0);
  const missing = deathsAfter(records, storedBatch).filter(isMissing);
  if (rewinds.size === 0 && missing.length === 0) return;
  // They are appended again, unless the source has lost them too.
  for (const entry of missing) {
    state.entries.add(entry, "dead", 0);
    const origin = originOfEntry(state, entry);
    if (origin !== null) state.history.forget({ ...origin, count: 1 });
  }
  ledger.noteUnappended(missing.length);
  const lostIds = await findLostIds(deps.cluster, records, rewinds);
  freeIds(state, (digest) => lostIds.has(digest));
  for (const [streamId, to] of rewinds) rewind(state, ledger, streamId, to, nowMs);
  const counts = { lost: state.totals.lost - lost, missingDeadLetters: missing.length, forgottenIds: lostIds.size };
  deps.log.warn("repaired a queue that was ahead of its streams", { reader: log.name, ...counts });
}

/** Ends the jobs from the offset `to` on, and forgets all about them, because new messages get their offsets. */
function rewind(state: QueueState, ledger: LetterLedger, streamId: number, to: number, nowMs: number): void {
  const cursor = state.cursors.get(streamId);
  const jobs = takenJobs(state, streamId, (offset) => offset >= to);
  endJobs(state, jobs, "lost", nowMs);
  if (cursor?.kind === "letters") endUnread(state, { streamId, from: Math.max(cursor.position, to), to: cursor.end }, "lost", nowMs);
  state.marks.clear(streamId, to, Number.POSITIVE_INFINITY);
  state.uniques.forget((holder) => holder.streamId === streamId && holder.offset >= to);
  if (cursor?.kind !== "source") {
    ledger.rewind(streamId, to);
    return;
  }
  state.moveCursor(streamId, Math.min(cursor.position, to));
  const segmentId = state.segmentIdOf(streamId);
  if (segmentId !== null) state.history.forget({ segmentId, offset: to, count: Number.POSITIVE_INFINITY });
}

/** Returns the number of the last batch that the stream of dead letters has, or infinity if there is no reason or no way to check. */
async function findStoredBatch(deps: RestoreRepairDeps, log: StateLog<QueueRecord>, { totals, config }: QueueState): Promise<number> {
  const { view } = deps.metadata;
  if (totals.dead === 0 || countCrashed(deps, log.lastWrittenAtMs) === 0) return Number.POSITIVE_INFINITY;
  let stored = 0;
  for (const entry of streamsOf(view, config.settings.deadLetters)) {
    const owner = view.ownerOf(entry)?.owner;
    try {
      const epoch = await deps.cluster.epochOf(entry, deadLetterProducerId(log.streamId));
      stored = Math.max(stored, epoch ?? Number.POSITIVE_INFINITY);
    } catch (error) {
      // Waiting would not help with these, and would stop the queue.
      if (isPicoError(error, "corrupt") || (isPicoError(error) && owner?.wal.kind === "local")) return Number.POSITIVE_INFINITY;
      throw error;
    }
  }
  return stored;
}

/** Returns the messages of the later batches, in order. Leaves out those that were redriven, purged, repaired or left in another stream. */
function deathsAfter(records: readonly QueueRecord[], storedBatch: number): Entry[] {
  const deaths = new Map<string, Entry>();
  let deadCount = 0;
  let stream: string | null = null;
  for (const { config, totals, entries = [], marks = [] } of records) {
    if (config !== undefined && config.settings.deadLetters !== stream) deaths.clear();
    stream = config?.settings.deadLetters ?? stream;
    // A new mark means that only one letter was taken.
    if (totals !== undefined && totals.dead < deadCount && marks.every(([, , mark]) => mark === null)) deaths.clear();
    deadCount = totals?.dead ?? deadCount;
    for (const row of entries) {
      const [streamId, first, count] = row;
      for (let offset = first; offset < first + count; offset++) {
        const { entry, kind } = fromEntryRow(row, offset);
        if (kind !== "dead" || entry.batchNumber <= storedBatch) break;
        entry.batchNumber = 0;
        deaths.set(`${streamId}-${offset}`, entry);
      }
    }
  }
  return [...deaths.values()];
}

/** An id is stored with the move of the cursor that took its message. The surviving records of such a move show which ids are not lost. */
async function findLostIds(cluster: ClusterStreams, records: readonly QueueRecord[], rewinds: Rewinds): Promise<Set<string>> {
  const lostIds = new Set<string>();
  const positions = new Map<number, number>();
  const surviving = new Map<number, { readonly from: number; readonly to: number }>();
  for (const { cursors = [], ids = [] } of records) {
    if (ids.length > 0 && cursors.some(([streamId, position]) => position > (rewinds.get(streamId) ?? position))) {
      for (const [digest] of ids) lostIds.add(digest);
      for (const [streamId, position] of cursors) {
        const from = surviving.get(streamId)?.from ?? positions.get(streamId) ?? 0;
        surviving.set(streamId, { from, to: Math.min(position, rewinds.get(streamId) ?? position) });
      }
    }
    for (const [streamId, position] of cursors) positions.set(streamId, position);
  }
  for (const [streamId, { from, to }] of surviving) {
    // An earlier restore may have moved the cursor back since.
    const end = Math.min(to, positions.get(streamId) ?? to);
    for (let next = from; next < end; ) {
      const page = await cluster.readRange(streamId, next, end);
      for (const record of page.records) {
        const id = record.offset < end ? messageIdOf(record) : null;
        if (id !== null) lostIds.delete(digestOf(id));
      }
      next = page.next;
    }
  }
  return lostIds;
}
