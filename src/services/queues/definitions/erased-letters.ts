/**
 * Recognizes the dead letters that a running erasure affects: those of the jobs that it removes from their source, and those that it removes
 * from their own stream. A copy that was appended to the source again would lie beyond the erasure's reach.
 */
import { keyMatcher } from "../../../domain/erased-keys.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { withForks } from "../../../metadata/apply/erased-streams.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { ErasureTarget } from "../../../metadata/commands/erasure-commands.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { deadLetterSenders, sourceOfQueue } from "./directory.ts";
import { PRIVATE_SEGMENT_ID } from "./private-jobs.ts";
import { fromDeadLetter, headerText, originOf } from "./record-headers.ts";

/** A target may have 10,000 digests, so its matcher is built only once. */
const MATCHERS = new WeakMap<ErasureTarget, (key: Uint8Array) => boolean>();

/** Whether the record is the dead letter of a job that a running erasure removes. Only a running erasure knows its keys. */
export function isErasedLetter(view: View, letter: StoredRecord): boolean {
  const source = headerText(letter, DEAD_LETTER_HEADERS.source) ?? "";
  if (headerText(letter, DEAD_LETTER_HEADERS.segment) === String(PRIVATE_SEGMENT_ID)) return isErasedPrivateJob(view, source, letter);
  if (isErasedFromSource(view, source, letter)) return true;
  const stream = view.streamByName(source);
  return stream !== null && stream.fork !== null && isErasedRecord(view, stream.streamId, fromDeadLetter(letter).record);
}

/**
 * Whether a running erasure removes this record of the stream. A fork shares its first records with the stream that it was forked from,
 * and loses them if that stream does.
 */
export function isErasedRecord(view: View, streamId: number, record: StoredRecord): boolean {
  for (const stream of withAncestors(view, streamId, record.offset)) {
    for (const { target, sources } of erasuresReaching(view, stream)) {
      const endOffset = [...(target?.ends ?? []), ...sources].find((end) => end.streamId === stream.streamId)?.endOffset ?? 0;
      if (target !== null && record.offset < endOffset && hasErasedKey(target, record)) return true;
    }
  }
  return false;
}

/** Whether the stream or topic may have dead letters of erased jobs, through any number of queues, which have yet to be searched for. */
export function awaitsErasure(view: View, name: string): boolean {
  const isSearchPending = ({ stage }: Erasure): boolean => stage === "records" || stage === "readers";
  const names = new Set([name]);
  for (const each of names) {
    for (const senderId of new Set(streamsOf(view, each).flatMap(deadLetterSenders))) {
      const sender = liveEntry(view, senderId);
      if (sender === null) continue;
      const source = sourceOfQueue(sender);
      const streams = streamsOf(view, source).flatMap(({ streamId }) => [...withAncestors(view, streamId, 0)]);
      if (streams.some((stream) => erasuresReaching(view, stream).some(isSearchPending))) return true;
      names.add(source);
    }
  }
  return false;
}

/** A private job has no offset in the source, so it is erased if it was made by the time of the request. */
function isErasedPrivateJob(view: View, source: string, letter: StoredRecord): boolean {
  const { timestampMs } = originOf(fromDeadLetter(letter));
  const streams = streamsOf(view, source).flatMap(({ streamId }) => [...withAncestors(view, streamId, 0)]);
  const erasures = streams.flatMap((stream) => erasuresReaching(view, stream));
  return erasures.some(({ target, startedAtMs }) => target !== null && timestampMs <= startedAtMs && hasErasedKey(target, letter));
}

function isErasedFromSource(view: View, source: string, letter: StoredRecord): boolean {
  const erasure = (view.topics.byName(source) ?? view.streamByName(source))?.erasure;
  if (erasure === undefined || erasure.target === null || !hasErasedKey(erasure.target, letter)) return false;

  const { segmentId, offset, timestampMs } = originOf(fromDeadLetter(letter));
  const end = erasure.target.ends.find((each) => each.segmentId === segmentId);
  if (end !== undefined && offset < end.endOffset) return true;
  // A dead letter may outlast the stream to which its job was sent: a segment that has been removed, or an earlier source of this name.
  const stream = end === undefined ? null : view.streamById(end.streamId);
  return timestampMs < (stream?.createdAtMs ?? erasure.startedAtMs);
}

/** Yields the stream, and those from which it has inherited the record at this offset. */
function* withAncestors(view: View, streamId: number, offset: number): Generator<StreamEntry> {
  let stream = view.streamById(streamId);
  while (stream !== null) {
    yield stream;
    stream = stream.fork !== null && offset < stream.fork.offset ? view.streamById(stream.fork.sourceId) : null;
  }
}

/** Returns the erasures that may remove records of the stream. A deleted stream is erased together with any of its forks. */
function erasuresReaching(view: View, stream: StreamEntry): Erasure[] {
  if (stream.erased === undefined) return [];
  const scopes = stream.isDeleted ? withForks(view, stream) : [tableExportOf(view, stream.segment?.topicId ?? stream.streamId)];
  return scopes.flatMap((scope) => scope?.erasure ?? []);
}

export function hasErasedKey(target: ErasureTarget, { key }: StoredRecord): boolean {
  const matches = MATCHERS.get(target) ?? keyMatcher(target);
  MATCHERS.set(target, matches);
  return key !== null && matches(key);
}
