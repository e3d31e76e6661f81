/** Ends the jobs whose records a trim or a delete has removed. Pure. */
import { endOf } from "../state/cursors.ts";
import type { QueueState } from "../state/state.ts";
import { takenJobs } from "./ending-job.ts";
import { endJobs, endUnread, endWithoutRecords } from "./endings.ts";

/** A worker that has a job can still settle it. The job is lost only if it comes back. */
export function followTrim(state: QueueState, streamId: number, startOffset: number, nowMs: number): void {
  const jobs = takenJobs(state, streamId, (offset, entry) => offset < startOffset && entry?.state !== "leased");
  endWithoutRecords(state, jobs, "lost", nowMs);
  const cursor = state.cursors.get(streamId);
  if (cursor === undefined || cursor.position >= startOffset) return;
  endUnread(state, { streamId, from: cursor.position, to: Math.min(startOffset, endOf(cursor)) }, "lost", nowMs);
  state.moveCursor(streamId, startOffset);
}

/** Only a redrive has an end, so the unread jobs of a source cannot be counted. */
export function followDelete(state: QueueState, streamId: number, nowMs: number): void {
  const cursor = state.cursors.get(streamId);
  const jobs = takenJobs(state, streamId, () => true);
  endJobs(state, jobs, "lost", nowMs);
  if (cursor !== undefined) endUnread(state, { streamId, from: cursor.position, to: endOf(cursor) }, "lost", nowMs);
  state.drop(streamId);
}
