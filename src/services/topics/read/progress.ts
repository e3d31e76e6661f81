/**
 * How far a reader has come in each segment of a topic.
 *
 * A segment is *finished* if it is removed, or if it is sealed, read to its final offset, and its parents are finished. A segment
 * is read only when its parents are finished, so each key's records arrive in order.
 */
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { TopicView } from "../../../metadata/state/view.ts";
import { encodePosition, type Position, type Span } from "./position-format.ts";

/** A segment whose parents are finished, and the reader's next offset in it. */
export interface ReadableSegment {
  readonly entry: SegmentEntry;
  readonly from: number;
}

export class ReadProgress {
  private constructor(
    private readonly topic: TopicEntry,
    /** Includes the records of finished segments, and gaps. */
    private passedRecords: number,
    /** The segments from this id on are unread, and not in `offsets` yet. */
    private knownCount: number,
    /** The next offset in each unfinished segment, by ascending segment id, so parents come before their children. */
    private readonly offsets: Map<number, number>,
  ) {}

  /** Before all records, including those that are trimmed. */
  static beforeAll(topic: TopicEntry): ReadProgress {
    return new ReadProgress(topic, 0, 0, new Map());
  }

  /** `offsets` has every segment that existed together with this entry of the topic, by id. */
  static at(topic: TopicEntry, offsets: ReadonlyMap<number, number>): ReadProgress {
    const passedRecords = offsets.values().reduce((sum, offset) => sum + offset, topic.removedRecords);
    return new ReadProgress(topic, passedRecords, topic.nextSegmentId, new Map([...offsets].sort(([left], [right]) => left - right)));
  }

  /** Returns null if the position depends on a change of the topic that is not in the view. */
  static resume(view: TopicView, topic: TopicEntry, { passedRecords, knownCount, spans }: Position): ReadProgress | null {
    if (knownCount > topic.nextSegmentId) return null;
    const offsets = new Map<number, number>();
    for (const { firstId, count, offset } of spans) for (let id = firstId; id < firstId + count; id++) offsets.set(id, offset);
    const isFinished = ({ segment: { segmentId } }: SegmentEntry) => segmentId < knownCount && !offsets.has(segmentId);
    return view.activeOf(topic).some(isFinished) ? null : new ReadProgress(topic, passedRecords, knownCount, offsets);
  }

  get passedCount(): number {
    return this.passedRecords;
  }

  get position(): string {
    const { topic, passedRecords, knownCount } = this;
    const spans: Span[] = [];
    for (const [id, offset] of this.offsets) {
      const last = spans.at(-1);
      if (offset === 0 && last?.offset === 0 && last.firstId + last.count === id)
        spans[spans.length - 1] = { ...last, count: last.count + 1 };
      else spans.push({ firstId: id, count: 1, offset });
    }
    return encodePosition({ topicId: topic.topicId, createdAtMs: topic.createdAtMs, passedRecords, knownCount, spans });
  }

  copy(): ReadProgress {
    return new ReadProgress(this.topic, this.passedRecords, this.knownCount, new Map(this.offsets));
  }

  advance(segmentId: number, offsetCount: number): void {
    this.offsets.set(segmentId, (this.offsets.get(segmentId) ?? 0) + offsetCount);
    this.passedRecords += offsetCount;
  }

  /** Takes in new, sealed, trimmed and removed segments. Returns the number of unread records that it skips because they are gone. */
  update(view: TopicView, topic: TopicEntry): number {
    const { offsets } = this;
    const passedBefore = this.passedRecords;
    for (; this.knownCount < topic.nextSegmentId; this.knownCount++) offsets.set(this.knownCount, 0);
    let isAnyRemoved = false;
    for (const [segmentId, offset] of offsets) {
      const entry = view.segment(topic.topicId, segmentId);
      if (entry !== null && offset < entry.startOffset) this.advance(segmentId, entry.startOffset - offset);
      if (entry === null || this.#isFinished(entry)) offsets.delete(segmentId);
      isAnyRemoved ||= entry === null;
    }
    if (isAnyRemoved) this.passedRecords = Math.max(this.passedRecords, this.#countPassed(view, topic));
    return this.passedRecords - passedBefore;
  }

  /** The segments to read next, with their offsets. Call `update` first. */
  readable(view: TopicView): ReadableSegment[] {
    const found: ReadableSegment[] = [];
    for (const [segmentId, from] of this.offsets) {
      const entry = view.segment(this.topic.topicId, segmentId);
      if (entry !== null && this.#hasFinishedParents(entry)) found.push({ entry, from });
    }
    return found;
  }

  #isFinished(entry: SegmentEntry): boolean {
    const { segmentId, seal } = entry.segment;
    return seal !== null && this.offsets.get(segmentId) === seal.finalOffset && this.#hasFinishedParents(entry);
  }

  #hasFinishedParents({ segment }: SegmentEntry): boolean {
    return segment.parents.every((segmentId) => !this.offsets.has(segmentId));
  }

  /** The records before the position if those of all removed segments are counted, whether they were read or not. */
  #countPassed(view: TopicView, topic: TopicEntry): number {
    let count = topic.removedRecords;
    for (const { segment } of view.segmentsOf(topic.topicId))
      count += this.offsets.get(segment.segmentId) ?? segment.seal?.finalOffset ?? 0;
    return count;
  }
}
