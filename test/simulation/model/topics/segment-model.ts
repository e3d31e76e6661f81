/** What is known about one topic segment: its layout, from the command log, and its records, from acknowledgements and reads. */
import { partitionOf } from "../../../../src/domain/key-hash.ts";
import type { SegmentDetails, TopicEntry } from "../../../../src/metadata/state/topic-entries.ts";
import type { SentRecord } from "./topic-batch.ts";

/** One topic from its creation to its removal. A plain stream that may be grown counts as a topic with one partition. */
export interface TopicIncarnation {
  readonly topicId: number;
  readonly name: string;
  readonly isElastic: boolean;
  status: TopicEntry["status"] | "removed";
  /** True times at which the close and the delete were complete, or null. */
  closedMs: number | null;
  removedMs: number | null;
  /** By segment id, including removed segments. */
  readonly segments: SegmentModel[];
  /** Where each record was found. */
  readonly positions: Map<SentRecord, { readonly segment: SegmentModel; readonly offset: number }>;
}

export interface StoredSlot {
  readonly record: SentRecord;
  readonly timestampMs: number;
}

export class SegmentModel {
  readonly label: string;
  /** By offset. Sparse: a record is missing if no acknowledgement or read has identified it. */
  readonly slots: (StoredSlot | undefined)[] = [];
  /** The durable tail is at least this. */
  tail = 0;
  /** Null while the segment is active. */
  finalOffset: number | null = null;
  /** The highest trim point that the command log has had. */
  trimPoint = 0;
  isRemoved = false;
  /** The name of its stream, which changes when a plain stream is grown. */
  streamName = "";

  constructor(
    readonly topic: TopicIncarnation,
    readonly streamId: number,
    readonly details: Pick<SegmentDetails, "segmentId" | "lo" | "hi" | "parents">,
    /** The index of the row that created it. */
    readonly createdIndex: number,
  ) {
    this.label = `segment ${details.segmentId} of ${topic.name} (id ${streamId})`;
  }

  get parents(): SegmentModel[] {
    return this.details.parents.flatMap((segmentId) => this.topic.segments[segmentId] ?? []);
  }

  get children(): SegmentModel[] {
    return this.topic.segments.filter(({ details }) => details.parents.includes(this.details.segmentId));
  }

  /** Whether the record's key can lead to this segment. */
  mayHold({ hash, batch: { plan } }: SentRecord): boolean {
    const { segmentId, lo, hi } = this.details;
    if (hash === null) return true;
    if (this.topic.isElastic) return lo <= hash && hash < hi;
    const counts = plan.partitionCount === null ? this.topic.segments.map((_, at) => at + 1) : [plan.partitionCount];
    return counts.some((count) => partitionOf(hash, count) === segmentId);
  }

  /** Returns the first offset in `[from, to)` whose record is not identified, or null if there is none. */
  firstUnidentified(from: number, to: number): number | null {
    for (let offset = from; offset < to; offset++) if (this.slots[offset] === undefined) return offset;
    return null;
  }
}
