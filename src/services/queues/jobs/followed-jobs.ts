/**
 * Finds the jobs that someone may be following. The queue knows nothing about a job of its backlog, but such a job has an output stream
 * only if a reader has asked for it. So the search begins with the streams.
 */
import type { JobOrigin } from "../../../wire/jobs.ts";
import { originOfEntry } from "../endings/ending-job.ts";
import type { QueueState } from "../state/state.ts";

/** Returns the unsettled jobs that have an output stream, and the redriven ones that may have one. */
export function unsettledFollowedJobs(state: QueueState): JobOrigin[] {
  const redriven: JobOrigin[] = [];
  for (const [streamId, { kind }] of state.cursors) {
    if (kind === "source") continue;
    for (const entry of state.entries.of(streamId)) {
      const origin = entry.traits?.hasOutput === true && entry.state !== "dead" ? originOfEntry(state, entry) : null;
      if (origin !== null) redriven.push(origin);
    }
  }
  const isSettled = settledInSource(state);
  return redriven.concat(state.lookups.followedJobs().filter((origin) => isSettled(origin) !== true));
}

/** Returns the jobs with an output stream that have left the source, latest first. They may be dead letters or redriven. */
export function settledFollowedJobs(state: QueueState): JobOrigin[] {
  const isSettled = settledInSource(state);
  const settled = state.lookups.followedJobs().filter((origin) => isSettled(origin) !== false);
  return settled.sort((left, right) => right.timestampMs - left.timestampMs);
}

/** The returned function gives null for a job whose segment is gone. */
function settledInSource(state: QueueState): (origin: JobOrigin) => boolean | null {
  const streamIds = new Map<number | null, number>();
  for (const [streamId, { kind }] of state.cursors) if (kind === "source") streamIds.set(state.segmentIdOf(streamId), streamId);
  return ({ segmentId, offset }) => {
    const streamId = streamIds.get(segmentId);
    return streamId === undefined ? null : state.statusOf(streamId, offset) === "settled";
  };
}
