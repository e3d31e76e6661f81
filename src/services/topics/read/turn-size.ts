/**
 * Sizes the turns of a sweep, so that retention does not reach a segment while it waits. Pure.
 *
 * A sweep takes fewer records than retention must pass before it reaches the reader. So a reader that is faster than the writers
 * finishes it in time. For one that starts at the trim point, the first sweep is one page, and each adds to its lead.
 */
import type { Retention } from "../../../metadata/commands/retention.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { shareOfLimits } from "../../streams/retention/trim-point.ts";
import type { PageLimits } from "../segments/merge-runs.ts";
import type { ReadableSegment } from "./progress.ts";
import { type Backlog, countOffsets, type Sample, TURN_BYTES } from "./sweep.ts";

/** A wide topic has little of each segment in an object, so a turn also wastes parts of the blocks that it shares with its neighbours. */
export const READER_TURN_BYTES = 2 * TURN_BYTES;

/** A turn uses only this share of the lead over retention, because the lead is estimated, and segments are written unevenly. */
export const USABLE_LEAD_SHARE = 1 / 2;

/** A reader's position in a stream. */
interface StreamBacklog extends Pick<Backlog, "from" | "tail"> {
  readonly entry: Pick<StreamEntry, "settings" | "startOffset">;
}

export type SegmentBacklog = Backlog & ReadableSegment;

/** A segment's first unread records, which stand for those of all segments. */
export interface BacklogSample extends Sample {
  readonly ageMs: number;
}

/** Returns the size of the turn of a segment with an average backlog. */
export function turnBytesOf(backlogs: readonly SegmentBacklog[], sample: BacklogSample, page: PageLimits): number {
  const bytesPerOffset = sample.bytes / sample.offsetCount;
  const lead = Math.min(...backlogs.map((backlog) => usableLeadOf(backlog, sample)));
  const pageBytes = Math.min(page.bytesMax, page.recordsMax * bytesPerOffset);
  const sweepBytes = Math.max(pageBytes, lead * countOffsets(backlogs) * bytesPerOffset);
  return Math.min(READER_TURN_BYTES, sweepBytes / backlogs.length);
}

/** How much of the stream one turn may take, as a multiple of its backlog. */
export function usableLeadOf(backlog: StreamBacklog, sample: BacklogSample): number {
  return leadOf(backlog, sample) * USABLE_LEAD_SHARE;
}

/** How much steady writers can append before retention reaches the reader, as a multiple of the backlog. */
function leadOf({ entry, from, tail }: StreamBacklog, sample: BacklogSample): number {
  const { retention } = entry.settings;
  if (retention === undefined) return Number.POSITIVE_INFINITY;
  const leadOverTrimPoint = (from - entry.startOffset) / (tail - from);
  if (entry.startOffset > 0) return leadOverTrimPoint;
  // Nothing has been trimmed yet, so the limits may still be far away.
  return Math.max(leadOverTrimPoint, leadOverLimits(retention, tail - from, sample));
}

/** Like `leadOf`, but goes only by the size and the age of the backlog. It is negative if that already exceeds a limit. */
export function leadOverLimits(retention: Retention, backlogCount: number, { bytes, offsetCount, ageMs }: BacklogSample): number {
  return 1 / shareOfLimits(retention, (backlogCount * bytes) / offsetCount, Math.max(1, ageMs)) - 1;
}
