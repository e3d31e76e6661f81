/**
 * Finds the jobs that someone may be following, when they leave the queue without being read. The queue knows nothing about a job of its
 * backlog, but such a job has an output stream only if a reader has asked for it. So the search begins with the streams.
 */
import type { JobOrigin } from "../../../wire/jobs.ts";
import { listOutputs } from "../output-streams.ts";
import { originOfEntry } from "../state/endings.ts";
import type { QueueContext } from "./context.ts";

export interface FollowedJob {
  readonly origin: JobOrigin;
  /** Where the queue holds the job. Null if its stream is gone. */
  readonly position: { readonly streamId: number; readonly offset: number } | null;
}

/** Runs `remove`, and then gives notice of the followed jobs that it has removed. */
export function removeUnread(context: QueueContext, cause: "purged" | "lost", remove: () => void): void {
  const { state } = context;
  const followed = followedJobs(context);
  remove();
  for (const { origin, position } of followed) {
    const isRemoved =
      position === null
        ? cause === "lost"
        : !state.cursors.has(position.streamId) || state.statusOf(position.streamId, position.offset) === "settled";
    if (isRemoved) state.notices.push({ origin, cause });
  }
  state.hasRemovedUnread = true;
}

/** Returns the unsettled jobs that have an output stream, and the redriven ones that may have one. */
export function followedJobs({ state, view, queueId }: QueueContext): FollowedJob[] {
  const followed: FollowedJob[] = [];
  const sourceIds = new Map<number | null, number>();
  for (const [streamId, { end }] of state.cursors) {
    if (end === null) {
      sourceIds.set(state.segmentIdOf(streamId), streamId);
      continue;
    }
    for (const entry of state.entries.of(streamId)) {
      const origin = entry.traits?.hasOutput === true && entry.state !== "dead" ? originOfEntry(state, entry) : null;
      if (origin !== null) followed.push({ origin, position: entry });
    }
  }
  for (const { origin } of listOutputs(view, state.config.settings.source, queueId)) {
    const streamId = sourceIds.get(origin.segmentId);
    if (streamId === undefined) followed.push({ origin, position: null });
    else if (state.statusOf(streamId, origin.offset) !== "settled")
      followed.push({ origin, position: { streamId, offset: origin.offset } });
  }
  return followed;
}
