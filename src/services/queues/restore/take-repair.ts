/**
 * Finds the messages that have ended as taken, but whose signals a restore may have lost. A taker's steps can have a stream on another
 * node, which a backup may have copied before the queue's state.
 *
 * Such a take was pending in a record of its own (`workflows/messages/takes.ts`), and neither that record nor the message has been trimmed
 * if the take came after the start of the backup. So this lists the takes in the queue's records, and the coordinator then stores each
 * signal that is missing. As after a rerun, a signal may precede its wait. The taker finds it when it gets there again.
 */
import { breakSince, mayHaveLostRecords } from "../../coordination/history-break.ts";
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import type { LostTake } from "../state/format/record.ts";
import type { LoadedState } from "./lost-dead-letters.ts";

/** Changes only the state in memory. The caller must store it before anything else. */
export async function repairTakes(deps: RestoreCheckDeps, { log, state, readRecords }: LoadedState): Promise<void> {
  const { view, registration } = deps.metadata;
  if (state.totals.taken === undefined || !mayHaveLostRecords(breakSince(view, registration, log.lastWrittenAtMs))) return;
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
