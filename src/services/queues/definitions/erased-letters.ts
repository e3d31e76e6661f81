/**
 * Recognizes the dead letters of jobs that are being erased from their source. A dead letter is a copy in another stream, so the erasure
 * does not remove it, and a copy that was appended to the source again would lie beyond the erasure's reach.
 */
import { keyMatcher } from "../../../domain/erased-keys.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { withForks } from "../../../metadata/apply/erased-streams.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { ErasureTarget } from "../../../metadata/commands/erasure-commands.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Erasure } from "../../../metadata/state/erasure.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { fromDeadLetter, headerText, originOf } from "./record-headers.ts";

/** A target may have 10,000 digests, so its matcher is built only once. */
const MATCHERS = new WeakMap<ErasureTarget, (key: Uint8Array) => boolean>();

/** Whether the record is the dead letter of a job that a running erasure removes. Only a running erasure knows its keys. */
export function isErasedLetter(view: View, letter: StoredRecord): boolean {
  const source = headerText(letter, DEAD_LETTER_HEADERS.source) ?? "";
  return isErasedFromSource(view, source, letter) || isErasedFromAncestor(view, source, letter);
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

/** A fork shares its first records with the stream that it was forked from, and loses them if that stream does. */
function isErasedFromAncestor(view: View, source: string, letter: StoredRecord): boolean {
  let fork = view.streamByName(source)?.fork ?? null;
  if (fork === null) return false;
  const { offset } = fromDeadLetter(letter).record;
  while (fork !== null && offset < fork.offset) {
    const ancestor = view.streamById(fork.sourceId);
    if (ancestor === null) return false;
    for (const { target, sources } of erasuresReaching(view, ancestor)) {
      const endOffset = [...(target?.ends ?? []), ...sources].find(({ streamId }) => streamId === ancestor.streamId)?.endOffset ?? 0;
      if (target !== null && offset < endOffset && hasErasedKey(target, letter)) return true;
    }
    fork = ancestor.fork;
  }
  return false;
}

/** Returns the erasures that may remove records of the stream. A deleted stream is erased together with any of its forks. */
function erasuresReaching(view: View, stream: StreamEntry): Erasure[] {
  if (stream.erased === undefined) return [];
  const scopes = stream.isDeleted ? withForks(view, stream) : [tableExportOf(view, stream.segment?.topicId ?? stream.streamId)];
  return scopes.flatMap((scope) => scope?.erasure ?? []);
}

function hasErasedKey(target: ErasureTarget, { key }: StoredRecord): boolean {
  const matches = MATCHERS.get(target) ?? keyMatcher(target);
  MATCHERS.set(target, matches);
  return key !== null && matches(key);
}
