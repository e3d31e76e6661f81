/** For a `QueueState` without a node: every stream exists, is one segment, and is not trimmed. No job has an output stream. */
import type { StreamLookups } from "../../../src/services/queues/state/state.ts";

export function lookupsOfSegment(segmentId = 0): StreamLookups {
  return {
    segmentIdOf: () => segmentId,
    startOffsetOf: () => 0,
    thinnedCountIn: () => 0,
    retentionMsOf: () => null,
    createdAtMsOf: () => 0,
    jobsWithOutput: () => [],
    idsHeldSinceMs: () => 0,
    deathFreesIdsSinceMs: () => 0,
    hasOutput: () => false,
    hasSteps: () => false,
  };
}
