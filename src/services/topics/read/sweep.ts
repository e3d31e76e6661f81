/**
 * One pass over the segments in which a reader is behind, giving each a turn. Pure.
 *
 * A few records from each of many segments would take a whole block from each, and the cache would lose those blocks before the next
 * page. So a page takes much from few segments. They take turns in the order of their ids, because neighbours share blocks.
 *
 * A turn is a range of offsets, and a reader's position tells which turns it has had. So any number of readers can follow one sweep,
 * and repeat a page.
 */
import { PAGE_BYTES_MAX } from "../../../domain/limits.ts";
import { BLOCK_BYTES_TARGET } from "../../../engine/objects/limits.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { type PageLimits, sizeOf } from "../segments/merge-runs.ts";
import type { ReadPart } from "../segments/messages.ts";
import type { ReadableSegment } from "./progress.ts";

/** The block in which a turn ends is fetched again for the next one, which adds a quarter. Longer turns make the others wait longer. */
export const TURN_BYTES = 4 * BLOCK_BYTES_TARGET;
/** This many segments have their turns at the same time: more if they all fit in a page, and fewer if the turns are longer. */
export const CONCURRENT_TURNS = PAGE_BYTES_MAX / TURN_BYTES;
/** About what a record takes in a block besides its contents, so that a turn of empty records ends too. */
const RECORD_FRAMING_BYTES = 4;

/** The unread offsets `[from, tail)` of a segment. */
export interface Backlog extends ReadPart {
  readonly tail: number;
}

/** A segment to read, up to `end` if that is given. */
export interface SegmentRead extends ReadableSegment {
  readonly end?: number;
}

/** The size of some offsets that have been read. */
export interface Sample {
  bytes: number;
  offsetCount: number;
}

interface Turn extends Backlog {
  readonly bytesMax: number;
  /** What has been read of it, and where that starts and ends. */
  read: (Sample & { readonly start: number; next: number }) | null;
}

export class Sweep {
  /** By stream id, in their order. */
  readonly #turns = new Map<number, Turn>();
  /** For turns that have not begun. */
  readonly #sample: Sample;

  /** A backlog above the average gets a longer turn. Otherwise a busy segment would fall behind the others, and meet retention first. */
  constructor(
    readonly topicId: number,
    readonly firstStreamId: number,
    backlogs: readonly Backlog[],
    sample: Sample,
    turnBytes: number,
  ) {
    const averageCount = countOffsets(backlogs) / backlogs.length;
    for (const { streamId, from, tail } of backlogs) {
      const bytesMax = turnBytes * Math.max(1, (tail - from) / averageCount);
      this.#turns.set(streamId, { streamId, from, tail, bytesMax, read: null });
    }
    this.#sample = { ...sample };
  }

  get turnCount(): number {
    return this.#turns.size;
  }

  /** Whether a reader has reached the start of this sweep, and not its end. */
  contains(readable: readonly ReadableSegment[]): boolean {
    let hasTurnLeft = false;
    for (const segment of readable) {
      const turn = this.#turns.get(segment.entry.streamId);
      if (turn === undefined) continue;
      if (segment.from < turn.from) return false;
      // Retention has used up the lead for which the turns were sized.
      if (segment.entry.settings.retention !== undefined && segment.entry.startOffset > turn.from) return false;
      hasTurnLeft ||= segment.from < this.#endOf(turn, segment);
    }
    return hasTurnLeft;
  }

  /** Returns the first turns that the reader has not finished. */
  nextReads(readable: readonly ReadableSegment[], { recordsMax, bytesMax }: PageLimits): SegmentRead[] {
    const segments = new Map(readable.map((segment) => [segment.entry.streamId, segment]));
    const reads: SegmentRead[] = [];
    let offsetCount = 0;
    let bytes = 0;
    for (const turn of this.#turns.values()) {
      const segment = segments.get(turn.streamId);
      if (segment === undefined) continue;
      const end = this.#endOf(turn, segment);
      if (end <= segment.from) continue;
      offsetCount += end - segment.from;
      bytes += (end - segment.from) * this.#bytesPerOffset(turn);
      if (reads.length >= CONCURRENT_TURNS && (offsetCount > recordsMax || bytes > bytesMax)) break;
      reads.push({ ...segment, end });
      // Every segment yields a record, however large, and the cache must keep those that miss the page.
      if (bytes >= PAGE_BYTES_MAX) break;
    }
    return reads;
  }

  /** Notes that a page has the `records` of a segment's offsets `[from, next)`. Their size decides where the turn ends. */
  noteRead({ streamId, from }: ReadPart, next: number, records: readonly StoredRecord[]): void {
    const turn = this.#turns.get(streamId);
    if (turn === undefined || next <= Math.max(from, turn.read?.next ?? 0)) return;
    const { bytes, offsetCount } = sampleOf(records, next - from);
    turn.read ??= { start: from, next, bytes: 0, offsetCount: 0 };
    turn.read.next = next;
    for (const sample of [turn.read, this.#sample]) {
      sample.bytes += bytes;
      sample.offsetCount += offsetCount;
    }
  }

  /** Leaves a segment to the next sweep. */
  skip(streamId: number): void {
    this.#turns.delete(streamId);
  }

  /** Records that are trimmed while a segment waits do not count towards its turn. */
  #endOf(turn: Turn, { entry }: ReadableSegment): number {
    const start = turn.read?.start ?? Math.max(turn.from, entry.startOffset);
    return Math.min(turn.tail, start + Math.ceil(turn.bytesMax / this.#bytesPerOffset(turn)));
  }

  #bytesPerOffset({ read }: Turn): number {
    const { bytes, offsetCount } = read ?? this.#sample;
    return bytes / offsetCount;
  }
}

/** Neither number is 0, even for a gap. */
export function sampleOf(records: readonly StoredRecord[], offsetCount: number): Sample {
  const bytes = records.reduce((sum, record) => sum + sizeOf(record) + RECORD_FRAMING_BYTES, 0);
  return { bytes: Math.max(1, bytes), offsetCount: Math.max(1, offsetCount) };
}

export function countOffsets(backlogs: readonly Backlog[]): number {
  return backlogs.reduce((sum, { from, tail }) => sum + tail - from, 0);
}
