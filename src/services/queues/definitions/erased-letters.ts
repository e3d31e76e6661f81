/**
 * Recognizes the dead letters of jobs that are being erased from their source. A dead letter is a copy in another stream, so the erasure
 * does not remove it, and a copy that was appended to the source again would lie beyond the erasure's reach.
 */
import { keyMatcher } from "../../../domain/erased-keys.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { Erasure, ErasureTarget } from "../../../metadata/state/erasure.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import { fromDeadLetter, headerText, originOf } from "./record-headers.ts";

/** A target may have 10,000 digests, so its matcher is built only once. */
const MATCHERS = new WeakMap<ErasureTarget, (key: Uint8Array) => boolean>();

/** Returns the latest erasure of the stream or topic with this name, if it has had one. */
export function erasureOf(view: View, name: string): Erasure | undefined {
  return (view.topics.byName(name) ?? view.streamByName(name))?.erasure;
}

/** Whether the record is the dead letter of a job that a running erasure removes. Only a running erasure knows its keys. */
export function isErasedLetter(view: View, letter: StoredRecord): boolean {
  const erasure = erasureOf(view, headerText(letter, DEAD_LETTER_HEADERS.source) ?? "");
  if (erasure === undefined || erasure.target === null || letter.key === null) return false;
  if (!matcherOf(erasure.target)(letter.key)) return false;

  const { segmentId, offset, timestampMs } = originOf(fromDeadLetter(letter));
  const end = erasure.target.ends.find((each) => each.segmentId === segmentId);
  if (end !== undefined && offset < end.endOffset) return true;
  // A dead letter may outlast the stream to which its job was sent: a segment that has been removed, or an earlier source of this name.
  const stream = end === undefined ? null : view.streamById(end.streamId);
  return timestampMs < (stream?.createdAtMs ?? erasure.startedAtMs);
}

function matcherOf(target: ErasureTarget): (key: Uint8Array) => boolean {
  const matcher = MATCHERS.get(target) ?? keyMatcher(target);
  MATCHERS.set(target, matcher);
  return matcher;
}
