/** The JSON that tells a client where the segments of a topic have stored its records. */
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { StoredPart } from "../../../services/topics/topic-service.ts";

/** `JSON.stringify` omits the undefined range of a partition, and the indexes if the request has not asked for them. */
export function describeParts(parts: readonly StoredPart[], { scaling }: TopicEntry): object[] {
  return parts.map(({ segmentId, lo, hi, result, indexes }) => ({
    segment: segmentId,
    start_seq: result.startOffset,
    next_seq: result.nextOffset,
    timestamp: result.timestampMs,
    lo: scaling === null ? undefined : lo,
    hi: scaling === null ? undefined : hi,
    indexes,
  }));
}

/** The same with an array for each field. Clients read only 64 KiB of an error, which an object for each partition would exceed. */
export function describePartsByField(parts: readonly StoredPart[], { scaling }: TopicEntry): object {
  return {
    segment: parts.map(({ segmentId }) => segmentId),
    start_seq: parts.map(({ result }) => result.startOffset),
    next_seq: parts.map(({ result }) => result.nextOffset),
    timestamp: parts.map(({ result }) => result.timestampMs),
    lo: scaling === null ? undefined : parts.map(({ lo }) => lo),
    hi: scaling === null ? undefined : parts.map(({ hi }) => hi),
    indexes: parts[0]?.indexes && parts.map(({ indexes }) => indexes),
  };
}
