/** Builds the copy of a stream's entry that stays in memory. */
import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { StreamSettings } from "../commands/command.ts";
import type { StreamEntry } from "../state/entries.ts";
import type { SegmentDetails } from "../state/topic-entries.ts";

const NO_PARENTS: readonly number[] = [];

/**
 * The runtime sizes an object by the fields that its literal names. It keeps those of a spread in a second allocation, which grows by
 * doubling. So this names the fields that every segment has. Segments without parents also share one empty list.
 */
export function compactEntry(entry: StreamEntry, settings: StreamSettings, owner: RegistrationName | null): StreamEntry {
  const { segment } = entry;
  if (segment === undefined) return { ...entry, settings, owner };
  const sized: StreamEntry = {
    streamId: entry.streamId,
    name: entry.name,
    settings,
    createdAtMs: entry.createdAtMs,
    streamEpoch: entry.streamEpoch,
    owner,
    deadlineMs: entry.deadlineMs,
    startOffset: entry.startOffset,
    isClosed: entry.isClosed,
    fork: entry.fork,
    forkCount: entry.forkCount,
    isDeleted: entry.isDeleted,
    transfer: entry.transfer,
    segment,
  };
  const hasOwnEmptyList = segment.parents.length === 0 && segment.parents !== NO_PARENTS;
  return Object.assign(sized, entry, { settings, owner, segment: hasOwnEmptyList ? withoutParents(segment) : segment });
}

function withoutParents({ topicId, segmentId, lo, hi, addedIndex, reason, seal, request, skippedAtMs }: SegmentDetails): SegmentDetails {
  return { topicId, segmentId, lo, hi, parents: NO_PARENTS, addedIndex, reason, seal, request, skippedAtMs };
}
