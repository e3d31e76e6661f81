/**
 * Makes a queue agree with the steps of its jobs on which messages have been taken (`workflows/messages/takes.ts`). A taker's steps can have
 * a stream on another node, which a backup copies at another moment than the queue's state. So either may be the older one:
 *
 * - If the steps are older, a message has ended, but its signal is lost. Such a take was pending in a record of its own, and neither that
 *   record nor the message has been trimmed, because the take came after the start of the backup. So this lists the takes in the queue's
 *   records, and the coordinator then stores each signal that is missing. As after a rerun, a signal may precede its wait.
 * - If the state is older, the steps have a message that has not ended. A pending take is durable before its signal, so any signal of which
 *   the state knows nothing is later than the state's last record. This reads the steps from that time on, and ends their messages.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { type JobOrigin, parseRef } from "../../../wire/jobs.ts";
import { breakSince, CLOCK_MARGIN_MS, mayHaveLostRecords } from "../../coordination/history-break.ts";
import { findAppendedSince, type RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { jobOfRecord, originOfEntry } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { wantsOutput } from "../definitions/record-headers.ts";
import { parseStepStreamName, stepStreamPrefix } from "../definitions/step-stream-names.ts";
import type { LostTake } from "../state/format/record.ts";
import { fromStepRecord } from "../workflows/steps/step-format.ts";
import type { LoadedState } from "./lost-dead-letters.ts";

const PAGE_STREAMS = 256;
const CONCURRENT_READS_MAX = 8;

/** Call it after the cursors have been moved back. Changes only the state in memory. The caller must store it before anything else. */
export async function repairTakes(deps: RestoreCheckDeps, loaded: LoadedState, nowMs: number): Promise<void> {
  const { view, registration } = deps.metadata;
  const { log, state } = loaded;
  if (!state.config.settings.ordered || !mayHaveLostRecords(breakSince(view, registration, log.lastWrittenAtMs))) return;
  if (state.totals.taken !== undefined) await listLostTakes(loaded);

  const prefix = stepStreamPrefix(log.streamId);
  for (let after: string | null = null; ; ) {
    const streams = view.listStreams(prefix, after, PAGE_STREAMS);
    after = streams.at(-1)?.name ?? null;
    if (after === null) return;
    const streamIds = streams.map(({ streamId }) => streamId);
    const ranges = await findAppendedSince(deps, log.name, streamIds, log.lastWrittenAtMs - CLOCK_MARGIN_MS);
    await mapConcurrently(ranges, CONCURRENT_READS_MAX, async ({ streamId, from, to }) => {
      const takerFirst = parseStepStreamName(view.streamById(streamId)?.name ?? "")?.first;
      if (takerFirst === undefined) return;
      for (const message of await readTaken(deps, streamId, from, to)) await endMessage(deps, loaded, { message, takerFirst }, nowMs);
    });
  }
}

async function listLostTakes({ state, readRecords }: LoadedState): Promise<void> {
  // A take that was given up may have been begun again, so the last one of a message counts.
  const takes = new Map<string, LostTake>();
  const add = (take: LostTake): void => void takes.set(`${take.position.streamId} ${take.position.offset}`, take);
  for (const take of state.config.lostTakes ?? []) add(take);
  for (const { streamId, offset, sentAtMs, traits } of (await readRecords()).flatMap(({ entries = [] }) => entries)) {
    const segmentId = state.segmentIdOf(streamId);
    if (traits?.take === undefined || segmentId === null) continue;
    add({ ...traits.take, position: { streamId, offset }, origin: { segmentId, offset, timestampMs: sentAtMs } });
  }
  const lostTakes = [...takes.values()].filter(({ origin, taker }) => state.takerOf(origin) !== null && state.history.find(taker) === null);
  if (lostTakes.length > 0) state.configure({ ...state.config, lostTakes });
}

/** Returns the messages that these records of a job's steps have taken. */
async function readTaken({ cluster }: RestoreCheckDeps, streamId: number, from: number, to: number): Promise<JobOrigin[]> {
  const messages: JobOrigin[] = [];
  for (let next = from; next < to; ) {
    const page = await cluster.readRange(streamId, next, to);
    for (const { body, timestampMs } of page.records) {
      const ref = parseRef(fromStepRecord({ text: utf8Decoder.decode(body ?? undefined), timestampMs }).took ?? "");
      if (ref !== null) messages.push({ segmentId: ref.segmentId, offset: ref.offset, timestampMs: ref.timestampMs });
    }
    next = page.next;
  }
  return messages;
}

/** Ends the message as taken, unless it has ended, its take is pending, or the restore has lost its record. */
async function endMessage(
  deps: RestoreCheckDeps,
  { log, state }: LoadedState,
  { message, takerFirst }: { readonly message: JobOrigin; readonly takerFirst: JobOrigin },
  nowMs: number,
): Promise<void> {
  const position = state.firstPositionOf(message);
  if (position === null || state.hasLeftSource(message)) return;
  if (state.entries.find(position.streamId, position.offset)?.traits?.take !== undefined) return;
  const record = await readSent(deps, position.streamId, message);
  // The steps of a rerun have the same messages as those that they were copied from, and may be read at the same time.
  if (record === null || state.hasLeftSource(message)) return;

  const sentAt = state.firstPositionOf(takerFirst);
  const takerEntry =
    state.entries.findCopy(takerFirst) ?? (sentAt === null ? undefined : state.entries.find(sentAt.streamId, sentAt.offset));
  const taker = (takerEntry === undefined ? null : originOfEntry(state, takerEntry)) ?? takerFirst;
  if (wantsOutput(record) && takerEntry?.traits?.hasOutput === true) state.originals.share(message, taker, { isTaken: true });
  if (!state.hasJobAt(position)) state.overrides.put({ ...position, override: "skip" });
  const job = jobOfRecord(queueOfStream(log.name), { record, segmentId: message.segmentId }, position, 0);
  endJobs(state, [{ ...job, duplicateOf: taker }], "taken", nowMs);
}

/** Returns null if the stream no longer reaches the job's offset, or has another job there. */
async function readSent({ cluster }: RestoreCheckDeps, streamId: number, { offset, timestampMs }: JobOrigin): Promise<StoredRecord | null> {
  const tail = (await cluster.tails([streamId])).get(streamId) ?? 0;
  if (typeof tail !== "number") throw tail;
  const [record] = offset < tail ? (await cluster.readRange(streamId, offset, offset + 1)).records : [];
  return record?.offset === offset && record.timestampMs === timestampMs ? record : null;
}
