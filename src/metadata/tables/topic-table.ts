/** Holds the topics, indexes their segments, and tracks the segments whose owners have something to do. */
import { assert } from "../../lib/assert.ts";
import { PagedIdMap } from "../../lib/collections/paged-id-map.ts";
import type { SegmentEntry, StreamEntry } from "../state/entries.ts";
import type { TopicEntry } from "../state/topic-entries.ts";
import type { TopicView } from "../state/view.ts";
import { NameIndex } from "./name-index.ts";

export class TopicTable implements TopicView {
  readonly #topics = new Map<number, TopicEntry>();
  /** Every request looks its name up here, which `#names` would do more slowly. */
  readonly #byName = new Map<string, TopicEntry>();
  readonly #names = new NameIndex();
  readonly #marked = new Map<number, TopicEntry>();
  /** By topic id, then by segment id. */
  readonly #segments = new Map<number, Map<number, SegmentEntry>>();
  /** By stream id, as are the next three. */
  readonly #byStreamId = new PagedIdMap<SegmentEntry>();
  readonly #sealed = new Map<number, SegmentEntry>();
  readonly #requested = new Map<number, SegmentEntry>();
  readonly #drained = new Map<number, SegmentEntry>();

  get size(): number {
    return this.#topics.size;
  }

  get segmentCount(): number {
    return this.#byStreamId.size;
  }

  get sealedCount(): number {
    return this.#sealed.size;
  }

  byName(name: string): TopicEntry | null {
    return this.#byName.size === 0 ? null : (this.#byName.get(name) ?? null);
  }

  byId(topicId: number): TopicEntry | null {
    return this.#topics.get(topicId) ?? null;
  }

  all(): Iterable<TopicEntry> {
    return this.#topics.values();
  }

  list(prefix: string, after: string | null, limit: number): readonly TopicEntry[] {
    const found: TopicEntry[] = [];
    for (const topicId of this.#names.idsFrom(prefix, after)) {
      if (found.length >= limit) break;
      const topic = this.byId(topicId);
      if (topic !== null && topic.status !== "deleting") found.push(topic);
    }
    return found;
  }

  segment(topicId: number, segmentId: number): SegmentEntry | null {
    return this.#segments.get(topicId)?.get(segmentId) ?? null;
  }

  segmentsOf(topicId: number): Iterable<SegmentEntry> {
    return this.#segments.get(topicId)?.values() ?? [];
  }

  hasSegments(topicId: number): boolean {
    return this.#segments.has(topicId);
  }

  activeOf(topic: TopicEntry): readonly SegmentEntry[] {
    return topic.active.map((streamId) => {
      const entry = this.#byStreamId.get(streamId);
      assert(entry !== undefined, "an active segment is known");
      return entry;
    });
  }

  marked(): Iterable<TopicEntry> {
    return this.#marked.values();
  }

  requested(): Iterable<SegmentEntry> {
    return this.#requested.values();
  }

  drained(): Iterable<SegmentEntry> {
    return this.#drained.values();
  }

  put(topic: TopicEntry): void {
    const before = this.byId(topic.topicId);
    if (before !== null && before.name !== topic.name) this.remove(before);
    if (!this.#topics.has(topic.topicId)) this.#names.add(topic.name, topic.topicId);
    this.#topics.set(topic.topicId, topic);
    this.#byName.set(topic.name, topic);
    setIf(this.#marked, topic.topicId, topic, topic.status === "closing" || topic.status === "deleting");
  }

  remove({ topicId, name }: TopicEntry): void {
    this.#topics.delete(topicId);
    this.#byName.delete(name);
    this.#names.remove(name);
    this.#marked.delete(topicId);
  }

  /** Records the new entry of any stream. */
  noteStream(entry: StreamEntry): void {
    if (!isSegment(entry)) return;
    const { topicId, segmentId, request, seal } = entry.segment;
    this.#segments.set(topicId, (this.#segments.get(topicId) ?? new Map<number, SegmentEntry>()).set(segmentId, entry));
    this.#byStreamId.set(entry.streamId, entry);
    setIf(this.#sealed, entry.streamId, entry, seal !== null);
    setIf(this.#requested, entry.streamId, entry, !entry.isDeleted && request !== null);
    setIf(this.#drained, entry.streamId, entry, !entry.isDeleted && seal !== null && entry.startOffset >= seal.finalOffset);
  }

  noteStreamRemoved({ streamId, segment }: StreamEntry): void {
    if (segment === undefined) return;
    const segments = this.#segments.get(segment.topicId);
    segments?.delete(segment.segmentId);
    if (segments?.size === 0) this.#segments.delete(segment.topicId);
    for (const index of [this.#byStreamId, this.#sealed, this.#requested, this.#drained]) index.delete(streamId);
  }
}

export function isSegment(entry: StreamEntry | null): entry is SegmentEntry {
  return entry?.segment !== undefined;
}

function setIf<T>(map: Map<number, T>, key: number, value: T, condition: boolean): void {
  if (condition) map.set(key, value);
  else map.delete(key);
}
