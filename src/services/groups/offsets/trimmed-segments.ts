/**
 * Counts the records that a group has missed in the segments of elastic topics.
 *
 * A unit reports its own trimmed records by comparing its offset with its trim point. That does not work for a sealed segment that is
 * trimmed to its end: it is never assigned, and soon it is removed. So with each commit the group stores one total per topic, the number
 * of records that lie behind it in all segments, including removed ones. If that number has grown since, a trim has overtaken the group.
 * The next unit that is handed out reports the difference, until it is committed.
 */
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { isSegment } from "../../../metadata/tables/topic-table.ts";
import type { StoredOffset, StoredTotal } from "../core/record-format.ts";
import type { GroupOffsets } from "./offsets.ts";

export class TrimmedSegments {
  /** By topic id: the records that the group has committed, was told that it missed, or that were trimmed before it began. */
  readonly #totals = new Map<number, number>();
  /** By topic id: how many missed records each unit reports. After the coordinator moves, they may be reported a second time. */
  readonly #reports = new Map<number, Map<number, number>>();

  constructor(
    private readonly view: View,
    private readonly offsets: GroupOffsets,
  ) {}

  get isInUse(): boolean {
    return this.#totals.size > 0;
  }

  /** The elastic topics for which the group has committed, even if only in segments that have been removed since. */
  topicNames(): string[] {
    return [...this.#totals.keys()].flatMap((topicId) => this.view.topics.byId(topicId)?.name ?? []);
  }

  apply(totals: readonly StoredTotal[]): void {
    for (const [topicId, total] of totals) this.#totals.set(topicId, total);
  }

  /** Drops the totals of deleted topics, and returns the others. */
  prune(): StoredTotal[] {
    for (const topicId of this.#totals.keys()) {
      if (this.view.topics.byId(topicId) !== null) continue;
      this.#totals.delete(topicId);
      this.#reports.delete(topicId);
    }
    return [...this.#totals];
  }

  /**
   * Call it before the offsets are applied. Returns the totals to store and apply with them. A commit that is not a member's own, as in a
   * reset, puts the group where the caller wants it, so nothing is left to report.
   */
  totalsAfter(commits: readonly StoredOffset[], isByMember: boolean): StoredTotal[] {
    const changes = new Map<TopicEntry, { growth: number; settled: number }>();
    for (const [streamId, position] of commits) {
      const entry = this.view.streamById(streamId);
      const topic = isSegment(entry) ? this.view.topics.byId(entry.segment.topicId) : null;
      if (!isSegment(entry) || topic === null || topic.scaling === null) continue;
      const change = changes.get(topic) ?? { growth: 0, settled: 0 };
      const before = this.offsets.byStreamId.get(streamId)?.position;
      change.growth += countBehind(entry, position) - countBehind(entry, before);
      // The member read these records, or learned of their loss, just before the segment was trimmed to its end.
      if (isDrained(entry)) change.settled += Math.max(0, position - (before ?? 0));
      change.settled += this.reportedBy(entry);
      this.#reports.get(topic.topicId)?.delete(streamId);
      changes.set(topic, change);
    }
    return Array.from(changes, ([topic, { growth, settled }]) => {
      if (!isByMember) this.#reports.delete(topic.topicId);
      const unreported = isByMember ? Math.max(0, this.#countMissed(topic) - settled) : 0;
      return [topic.topicId, this.#countAllBehind(topic) + growth - unreported];
    });
  }

  /** Lets the first ready unit that no member holds report the missed records that no other unit does. */
  chooseReporter(name: string, readyIds: readonly number[], heldIds: ReadonlySet<number>): void {
    const topic = this.view.topics.byName(name);
    if (topic === null || !this.#totals.has(topic.topicId)) return;
    const reports = new Map([...(this.#reports.get(topic.topicId) ?? [])].filter(([streamId]) => readyIds.includes(streamId)));
    const unreported = reports.values().reduce((count, reported) => count - reported, this.#countMissed(topic));
    const reporter = readyIds.find((streamId) => !heldIds.has(streamId));
    if (unreported > 0 && reporter !== undefined) reports.set(reporter, (reports.get(reporter) ?? 0) + unreported);
    this.#reports.set(topic.topicId, reports);
  }

  reportedBy({ streamId, segment }: SegmentEntry): number {
    return this.#reports.get(segment.topicId)?.get(streamId) ?? 0;
  }

  #countMissed(topic: TopicEntry): number {
    const total = this.#totals.get(topic.topicId);
    return total === undefined ? 0 : Math.max(0, this.#countAllBehind(topic) - total);
  }

  #countAllBehind({ topicId, removedRecords }: TopicEntry): number {
    let count = removedRecords;
    for (const entry of this.view.topics.segmentsOf(topicId))
      count += countBehind(entry, this.offsets.byStreamId.get(entry.streamId)?.position);
    return count;
  }
}

/** Leaves out the records between an offset and the trim point, which the segment reports by itself for as long as it can be assigned. */
function countBehind(entry: SegmentEntry, position: number | undefined): number {
  if (position === undefined || isDrained(entry)) return entry.startOffset;
  return Math.min(position, entry.segment.seal?.finalOffset ?? position);
}

function isDrained({ startOffset, segment }: SegmentEntry): boolean {
  return segment.seal !== null && startOffset >= segment.seal.finalOffset;
}
