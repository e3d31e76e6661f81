/**
 * What happens when a job ends: the history, the totals, its schedule's last run, and the news for the readers of its output. Pure.
 *
 * All but that news go into the record that settles the job, so a crash cannot separate an end from its outcome.
 */
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { LastRun } from "../queue-service.ts";
import type { Entry } from "./entries.ts";
import type { End } from "./history.ts";
import type { QueueState } from "./state.ts";

/** Returns where the entry's job was sent, or null if an older release has stored the entry. */
export function originOfEntry(state: QueueState, { streamId, offset, sentAtMs, traits }: Entry): JobOrigin | null {
  if (sentAtMs === 0) return null;
  if (traits?.sentTo !== undefined) {
    const [segmentId, sentOffset] = traits.sentTo;
    return { segmentId, offset: sentOffset, timestampMs: sentAtMs };
  }
  const segmentId = state.segmentIdOf(streamId);
  return segmentId === null ? null : { segmentId, offset, timestampMs: sentAtMs };
}

export function succeed(state: QueueState, entry: Entry, nowMs: number): void {
  state.entries.remove(entry);
  state.countAttempt("succeeded");
  const origin = originOfEntry(state, entry);
  if (origin === null) return;
  const owesEvent = entry.traits?.hasOutput === true && !entry.hasResult;
  noteEnd(state, { origin, outcome: "succeeded", endedAtMs: nowMs, attempts: entry.attempts, duplicateOf: null, owesEvent });
  noteRun(state, entry, "succeeded", nowMs);
}

/** A job whose result is stored succeeds instead. Otherwise its output gets an event once the dead letter is stored. */
export function kill(state: QueueState, entry: Entry, error: string, nowMs: number): void {
  if (entry.hasResult) {
    succeed(state, entry, nowMs);
    return;
  }
  state.entries.kill(entry, error);
  noteRun(state, entry, "dead", nowMs);
}

/** Call it for a job that has just been taken out of the queue. */
export function noteEnd(state: QueueState, end: End): void {
  if (state.canStoreVersion3) state.history.add(end);
  if (end.owesEvent) state.notices.push({ origin: end.origin, cause: end.outcome });
}

function noteRun(state: QueueState, entry: Entry, outcome: LastRun["outcome"], endedAtMs: number): void {
  const name = entry.traits?.schedule;
  if (name === undefined || !state.canStoreVersion3 || !state.schedules.byName.has(name)) return;
  const origin = originOfEntry(state, entry);
  if (origin !== null) state.schedules.change({ ran: { name, run: { origin, outcome, endedAtMs } } });
}
