/** A state with two nodes and the topic `/t`, whose segments are addressed by their ids. */
import type { Scaling } from "../../src/metadata/commands/topic-commands.ts";
import { nodeName, resultOf, StateFixture } from "./state-fixture.ts";

export const [A, B] = [nodeName(1), nodeName(2)];
export const SCALING: Scaling = {
  minSegments: 1,
  maxSegments: 8,
  splitRecordsPerSec: 1,
  splitBytesPerSec: 2,
  splitAfterMs: 3,
  mergeAfterMs: 4,
};

export class TopicFixture extends StateFixture {
  nextId = this.register(A).firstStreamId;
  readonly firstIdOfB = this.register(B).firstStreamId;

  /** Creates the topic with one segment per owner. */
  constructor(owners = [A], scaling: Scaling | null = SCALING) {
    super();
    if (owners.length > 0)
      this.run(A, { type: "create_topic", name: "/t", contentType: "text/plain", retention: null, scaling, segments: this.place(owners) });
  }

  place(owners = [A]) {
    return owners.map((owner) => ({ streamId: this.nextId++, owner }));
  }

  get topic() {
    const topic = this.state.topics.byName("/t");
    if (topic === null) throw new Error("no topic");
    return topic;
  }

  segment(segmentId: number) {
    const entry = this.state.topics.segment(this.topic.topicId, segmentId);
    if (entry === null) throw new Error(`no segment ${segmentId}`);
    return entry;
  }

  activeIds() {
    return this.state.topics.activeOf(this.topic).map(({ segment }) => segment.segmentId);
  }

  /** `parents` maps segment ids to final offsets. `bounds` are the children's boundaries. */
  reshape(parents: readonly (readonly [number, number])[], bounds: readonly number[], proposer = A) {
    const sealed = parents.map(([id, finalOffset]) => ({ streamId: this.segment(id).streamId, finalOffset, lastTimestampMs: 0 }));
    const children = bounds.slice(1).map((hi, at) => ({ streamId: this.nextId++, lo: bounds[at] ?? 0, hi }));
    return resultOf(this.run(proposer, { type: "reshape", parents: sealed, children, reason: "test" }));
  }

  split(id: number, finalOffset = 0) {
    const { lo, hi } = this.segment(id).segment;
    return this.reshape([[id, finalOffset]], [lo, (lo + hi) / 2, hi]);
  }

  merge(left: number, right: number, [leftOffset, rightOffset] = [0, 0]) {
    const parents = [[left, leftOffset] as const, [right, rightOffset] as const];
    return this.reshape(parents, [this.segment(left).segment.lo, this.segment(right).segment.hi]);
  }

  trim(id: number, startOffset: number) {
    return resultOf(this.run(A, { type: "trim_stream", streamId: this.segment(id).streamId, startOffset }));
  }

  remove(id: number, proposer = A) {
    return resultOf(this.run(proposer, { type: "remove_segment", streamId: this.segment(id).streamId }));
  }

  mark(mark: "close" | "delete") {
    return resultOf(this.run(B, { type: "mark_topic", topicId: this.topic.topicId, mark }));
  }
}
