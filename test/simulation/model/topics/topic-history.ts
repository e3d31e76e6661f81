/** Follows the topics and their segments through the command log, and checks each change of layout against the known records. */
import { HASH_SPACE } from "../../../../src/domain/key-hash.ts";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import type { View } from "../../../../src/metadata/state/view.ts";
import type { World } from "../../world/world.ts";
import { SegmentModel, type TopicIncarnation } from "./segment-model.ts";

const FIRST_PARTITION = { segmentId: 0, lo: 0, hi: HASH_SPACE, parents: [] };

export class TopicHistory {
  readonly #topics = new Map<number, TopicIncarnation>();
  /** By stream id. */
  readonly #segments = new Map<number, SegmentModel>();

  constructor(
    private readonly world: World,
    private readonly names: readonly string[],
  ) {}

  topics(): Iterable<TopicIncarnation> {
    return this.#topics.values();
  }

  /** Fails the run unless the topic is in the command log. */
  topic(topicId: number): TopicIncarnation {
    const topic = this.#topics.get(topicId);
    if (topic === undefined) throw this.world.failed(`a node reported topic ${topicId}, which is not in the command log`);
    return topic;
  }

  /** Returns null if no topic has the name now. */
  current(name: string): TopicIncarnation | null {
    return this.#topics.values().find((topic) => topic.name === name && topic.status !== "removed") ?? null;
  }

  /** Returns null if the stream is not part of a topic. */
  segment(streamId: number): SegmentModel | null {
    return this.#segments.get(streamId) ?? null;
  }

  /** Call it for each applied command, before `noteRow`. */
  noteApplied(command: Command): void {
    if (command.type === "reshape") this.world.trace.count(command.parents.length === 1 ? "topic split" : "topic merge");
    if (command.type === "request_reshape" && !command.isManual) this.world.trace.count("reshape requested by load");
    if (command.type === "grow_topic" && command.fromCount === 1) this.world.trace.count("topic grown from a stream");
    if (command.type !== "trim_stream" && command.type !== "trim_for_retention") return;
    const segment = this.segment(command.streamId);
    if (segment !== null) segment.trimPoint = Math.max(segment.trimPoint, command.startOffset);
  }

  /** Call it with the state after each row. */
  noteRow(view: View): void {
    for (const name of this.names) {
      const topic = view.topics.byName(name);
      const stream = view.streamByName(name);
      if (stream !== null) this.#noteEntry(view, name, stream);
      for (const entry of topic === null ? [] : view.topics.segmentsOf(topic.topicId))
        if (!entry.isDeleted) this.#noteEntry(view, name, entry);
    }
    for (const topic of this.#topics.values()) {
      if (topic.status === "removed") continue;
      topic.status = statusOf(view, topic);
      if (topic.status === "closed") topic.closedMs ??= this.world.nowMs;
      if (topic.status === "removed") topic.removedMs = this.world.nowMs;
      for (const segment of topic.segments) if (!segment.isRemoved && !exists(view, segment.streamId)) this.#noteRemoved(segment);
    }
  }

  /** Continues from a restored state. A segment that the restore lost must not have acknowledged anything. */
  rewind(view: View): void {
    for (const segment of this.#segments.values()) {
      const { topic, streamId, label } = segment;
      if (exists(view, streamId)) Object.assign(topic, { status: "open", closedMs: null, removedMs: null });
      if (segment.createdIndex <= view.appliedIndex) continue;
      this.world.check(segment.tail === 0, () => `${label} has acknowledged records, but was created by a command that the restore lost`);
      this.world.trace.count("restore lost a topic segment");
      topic.segments.length = Math.min(topic.segments.length, segment.details.segmentId);
      this.#segments.delete(streamId);
    }
    this.noteRow(view);
  }

  #noteEntry(view: View, name: string, { streamId, name: streamName, segment: details }: StreamEntry): void {
    const topicId = details?.topicId ?? streamId;
    const topic = this.#topics.get(topicId) ?? this.#addTopic(topicId, name, (view.topics.byId(topicId)?.scaling ?? null) !== null);
    const segment = this.segment(streamId) ?? new SegmentModel(topic, streamId, details ?? FIRST_PARTITION, view.appliedIndex);
    const { segmentId } = segment.details;
    this.world.check(
      segment.topic === topic && (topic.segments[segmentId] ?? segment) === segment,
      () => `an id of ${segment.label} is reused`,
    );
    this.#segments.set(streamId, segment);
    topic.segments[segmentId] = segment;
    const finalOffset = details?.seal?.finalOffset ?? null;
    segment.isRemoved = false;
    segment.streamName = streamName;
    segment.finalOffset = finalOffset;
    if (finalOffset === null) return;
    this.world.check(segment.tail <= finalOffset, () => `${segment.label} is sealed at ${finalOffset}, but its tail was ${segment.tail}`);
    segment.tail = finalOffset;
  }

  #addTopic(topicId: number, name: string, isElastic: boolean): TopicIncarnation {
    const topic: TopicIncarnation = {
      topicId,
      name,
      isElastic,
      status: "open",
      closedMs: null,
      removedMs: null,
      segments: [],
      positions: new Map(),
    };
    this.#topics.set(topicId, topic);
    return topic;
  }

  #noteRemoved(segment: SegmentModel): void {
    const { topic, finalOffset, trimPoint, label } = segment;
    segment.isRemoved = true;
    if (topic.status === "deleting" || topic.status === "removed") return;
    this.world.check(finalOffset !== null && trimPoint >= finalOffset, () => `${label} was removed, but has records from ${trimPoint}`);
    this.world.check(
      segment.parents.every(({ isRemoved }) => isRemoved),
      () => `${label} was removed before its parents`,
    );
    this.world.trace.count("sealed segment removed");
  }
}

/** For its users, a stream that is retained for its final export is removed. */
function exists(view: View, streamId: number): boolean {
  return view.streamById(streamId)?.isDeleted === false;
}

function statusOf(view: View, { topicId, name }: TopicIncarnation): TopicIncarnation["status"] {
  const entry = view.topics.byName(name);
  if (entry?.topicId === topicId) return entry.status;
  return exists(view, topicId) ? "open" : "removed";
}
