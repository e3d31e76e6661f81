/**
 * Checks topic-wide reads. It decodes their positions, so it knows for each segment exactly which records a response covers.
 *
 * - A page holds all the records between its two positions, and a child's only once all its ancestors are read.
 * - A reader gets each key's records in the order in which they were acknowledged.
 * - Only `offset_gone` skips records, and it skips at least one, and only trimmed ones.
 * - A page that is up to date reaches every record that was stored before the request.
 */
import { decodePosition, type Position } from "../../../src/services/topics/read/position-format.ts";
import type { TopicPage, TopicStart } from "../../../src/services/topics/topic-service.ts";
import type { SegmentModel, TopicIncarnation } from "../model/topics/segment-model.ts";
import type { SentRecord } from "../model/topics/topic-batch.ts";
import type { TopicModel } from "../model/topics/topic-model.ts";
import type { World } from "../world/world.ts";

/** A read in flight. */
export interface TopicRead {
  readonly from: TopicStart;
  /** The known tail of each segment when the request was sent. */
  readonly tails: ReadonlyMap<SegmentModel, number>;
  /** Of the records that the reader has got so far, the one of each key that was sent last. */
  readonly latest: Map<string, SentRecord>;
}

export class TopicReadChecker {
  constructor(
    private readonly world: World,
    private readonly model: TopicModel,
  ) {}

  begin(name: string, from: TopicStart, latest: TopicRead["latest"]): TopicRead {
    const segments = this.model.history.current(name)?.segments ?? [];
    return { from, latest, tails: new Map(segments.map((segment) => [segment, segment.tail])) };
  }

  sawPage(read: TopicRead, page: TopicPage): void {
    const { world } = this;
    const topic = this.model.history.topic(page.topic.topicId);
    const ends = this.#offsetsOf(topic, page.position);
    const next = [...ends];
    for (const { segmentId } of page.records) next[segmentId] = (next[segmentId] ?? 0) - 1;
    for (const segment of topic.segments) this.#checkStart(read, segment, next[segment.details.segmentId] ?? 0);
    if (typeof read.from === "object" && "lastCount" in read.from) this.#checkLast(read, page, next, read.from.lastCount);
    const begun = new Set<SegmentModel>();
    for (const { segmentId, record } of page.records) {
      const segment = topic.segments[segmentId];
      if (segment === undefined) throw world.failed(`read of ${topic.name}: segment ${segmentId} is not in the command log`);
      world.check(
        record.offset === next[segmentId],
        () => `read of ${segment.label}: got offset ${record.offset}, expected ${next[segmentId]}`,
      );
      this.#checkKeyOrder(read, segment, this.model.sawRecord(segment, record));
      if (!begun.has(segment)) this.#checkAncestors(segment, next);
      begun.add(segment);
      next[segmentId] = record.offset + 1;
    }
    world.check(page.records.length > 0 || page.isUpToDate, () => `read of ${topic.name}: an empty page is not up to date`);
    if (page.isUpToDate) this.#checkUpToDate(read, page, topic, ends);
  }

  /** Checks `offset_gone`, which names the position to continue from. */
  sawGone({ from }: TopicRead, position: string): void {
    const { world } = this;
    if (typeof from !== "object" || !("position" in from)) throw world.failed("a read without a position was rejected as trimmed");
    const topic = this.model.history.topic(this.#decode(position).topicId);
    const [before, after] = [this.#offsetsOf(topic, from.position), this.#offsetsOf(topic, position)];
    for (const [segmentId, { trimPoint, label }] of topic.segments.entries()) {
      const [start = 0, end = 0] = [before[segmentId], after[segmentId]];
      world.check(
        end === start || (start < end && end <= trimPoint),
        () => `read of ${label}: skipped from ${start} to ${end}, trimmed to ${trimPoint}`,
      );
    }
    world.check(before.join() !== after.join(), () => `read of ${topic.name}: rejected as trimmed, but no record was missed`);
    world.trace.count("topic read trimmed");
  }

  /** Checks that a position was rejected only because its topic is deleted. */
  sawPositionRejected({ from }: TopicRead, message: string): void {
    const topic = typeof from === "object" && "position" in from ? this.model.history.topic(this.#decode(from.position).topicId) : null;
    this.world.check(topic?.status === "removed", () => `a topic read was rejected: ${message}`);
    this.world.trace.count("position of a deleted topic");
  }

  #checkStart({ from, tails }: TopicRead, segment: SegmentModel, start: number): void {
    const { label, trimPoint, slots, topic, details } = segment;
    const tail = tails.get(segment) ?? 0;
    const check = (isRight: boolean, expected: string) =>
      this.world.check(isRight, () => `read of ${label} from ${JSON.stringify(from)}: began at ${start}, expected ${expected}`);
    if (from === "start") check(start <= trimPoint, `at most the trim point ${trimPoint}`);
    else if (from === "tail") check(start >= tail || mayBeUnknown(segment, start), `at least the earlier tail ${tail}`);
    else if ("position" in from) {
      const expected = offsetOf(this.#decode(from.position), segment);
      check(start === expected && this.#decode(from.position).topicId === topic.topicId, `${expected} in segment ${details.segmentId}`);
    } else if ("sinceMs" in from) {
      check(start <= trimPoint || (slots[start - 1]?.timestampMs ?? 0) < from.sinceMs, "an earlier offset");
      check(start >= tail || mayBeUnknown(segment, start) || (slots[start]?.timestampMs ?? from.sinceMs) >= from.sinceMs, "a later offset");
    }
  }

  /** Records that are appended during the request may be among the last ones, and a trim may remove some of them. */
  #checkLast({ tails }: TopicRead, page: TopicPage, starts: readonly number[], count: number): void {
    const { segments, name } = this.model.history.topic(page.topic.topicId);
    let earlier = 0;
    for (const [segmentId, segment] of segments.entries()) {
      const start = starts[segmentId] ?? 0;
      if (!mayBeUnknown(segment, start)) earlier += Math.max(0, (tails.get(segment) ?? 0) - start);
    }
    this.world.check(earlier <= count, () => `read of the last ${count} records of ${name} began ${earlier} records back`);
    const hasMore = starts.some((start) => start > 0) && segments.every(({ trimPoint }) => trimPoint === 0);
    this.world.check(
      page.records.length >= count || !page.isUpToDate || !hasMore,
      () => `read of the last ${count} records of ${name} returned only ${page.records.length}`,
    );
  }

  /** Growth moves keys to other partitions, so a partitioned topic keeps their order only within a partition. */
  #checkKeyOrder({ latest }: TopicRead, { topic, details }: SegmentModel, record: SentRecord): void {
    if (record.key === null) return;
    const key = topic.isElastic ? record.key : `${record.key} ${details.segmentId}`;
    const before = latest.get(key);
    if (before === undefined || before.batch.sentMs <= record.batch.sentMs) latest.set(key, record);
    if (before === undefined) return;
    const [stamp, other] = [record.batch.plan.producer, before.batch.plan.producer];
    const isSameWriter = stamp !== null && stamp.producerId === other?.producerId;
    const settledMs = isSameWriter ? record.batch.sentMs : (record.batch.ackedMs.get(topic.topicId) ?? Number.POSITIVE_INFINITY);
    this.world.check(
      record.batch === before.batch ? record.index > before.index : settledMs >= before.batch.sentMs,
      () => `read of ${topic.name}: record ${record.identity} of key ${record.key} came after ${before.identity}`,
    );
  }

  #checkAncestors(segment: SegmentModel, next: readonly number[]): void {
    const ancestors = new Set(segment.parents);
    for (const ancestor of ancestors) {
      const offset = next[ancestor.details.segmentId];
      this.world.check(
        offset === ancestor.finalOffset,
        () => `read of ${segment.label}: its ancestor ${ancestor.label} is read only to ${offset} of ${ancestor.finalOffset}`,
      );
      for (const parent of ancestor.parents) ancestors.add(parent);
    }
  }

  #checkUpToDate({ tails }: TopicRead, page: TopicPage, topic: TopicIncarnation, ends: readonly number[]): void {
    for (const [segmentId, segment] of topic.segments.entries()) {
      // Only the command log tells a node about an added partition, and its view may lag.
      if (!topic.isElastic && !page.isEnd && segmentId >= page.topic.nextSegmentId) continue;
      const tail = page.isEnd ? segment.tail : (tails.get(segment) ?? 0);
      this.world.check(
        (ends[segmentId] ?? 0) >= tail,
        () => `read of ${segment.label}: up to date at ${ends[segmentId]}, but the tail was ${tail}`,
      );
    }
    if (!page.isEnd) return;
    this.world.check(topic.status !== "open", () => `read of ${topic.name}: reported the end of an open topic`);
    this.world.trace.count("topic read to its end");
  }

  /** By segment id. */
  #offsetsOf(topic: TopicIncarnation, text: string): number[] {
    const position = this.#decode(text);
    return topic.segments.map((segment) => offsetOf(position, segment));
  }

  #decode(text: string): Position {
    const position = decodePosition(text);
    if (position === null) throw this.world.failed(`a node returned the malformed position ${text}`);
    return position;
  }
}

/** A node whose view lacks an added partition reads it from its oldest record, wherever the read was to start. */
function mayBeUnknown({ topic, createdIndex, trimPoint }: SegmentModel, start: number): boolean {
  return !topic.isElastic && createdIndex !== topic.segments[0]?.createdIndex && start <= trimPoint;
}

/** An active segment that the position has as finished gets an offset that fails every check. */
function offsetOf({ knownCount, spans }: Position, { details: { segmentId }, finalOffset }: SegmentModel): number {
  if (segmentId >= knownCount) return 0;
  return spans.find(({ firstId, count }) => firstId <= segmentId && segmentId < firstId + count)?.offset ?? finalOffset ?? Number.NaN;
}
