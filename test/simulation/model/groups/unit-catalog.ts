/** What the command log and the other models know about the units of groups: plain streams, partitions and segments. */
import type { LogChecker } from "../../checkers/log-checker.ts";
import type { Model } from "../model.ts";
import type { SegmentModel } from "../topics/segment-model.ts";
import type { TopicHistory } from "../topics/topic-history.ts";

export class UnitCatalog {
  constructor(
    private readonly checker: LogChecker,
    private readonly streams: Model,
    private readonly topics: TopicHistory,
  ) {}

  /** The stream ids of the units that a stream or topic has now. */
  unitsOf(name: string): number[] {
    const units = this.topics.current(name)?.segments ?? this.checker.incarnationsOf(name);
    return units.map(({ streamId }) => streamId).filter((streamId) => !this.isGone(streamId));
  }

  /** Returns null for a plain stream. */
  segment(streamId: number): SegmentModel | null {
    return this.topics.segment(streamId);
  }

  /** The name that reads the unit now. Null if the unit is gone. */
  streamName(streamId: number): string | null {
    return this.isGone(streamId) ? null : (this.checker.state.streamById(streamId)?.name ?? null);
  }

  isGone(streamId: number): boolean {
    return (this.checker.state.streamById(streamId)?.isDeleted ?? true) || this.segment(streamId)?.topic.status === "deleting";
  }

  /** The durable tail is at least this. */
  tail(streamId: number): number {
    return this.segment(streamId)?.tail ?? this.streams.stream(streamId).floor.nextOffset;
  }

  /** Infinite if the unit is gone. */
  trimPoint(streamId: number): number {
    return this.isGone(streamId) ? Number.POSITIVE_INFINITY : (this.checker.state.streamById(streamId)?.startOffset ?? 0);
  }
}
