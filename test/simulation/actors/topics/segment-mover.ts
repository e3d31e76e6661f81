/** Requests transfers of topic segments, most often of the newest ones. */
import type { ClusterWatch } from "../../checkers/cluster-watch.ts";
import type { Operator } from "../../clients/operator.ts";
import { TopicActor, type TopicStage } from "./topic-actor.ts";

export class SegmentMover extends TopicActor {
  constructor(
    topics: TopicStage,
    name: string,
    thinkMs: number,
    private readonly operator: Operator,
    private readonly nodeCount: number,
    private readonly watch: ClusterWatch,
  ) {
    super(topics, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const { name } = this.pickTopic();
    const segments = this.segmentsOf(name).slice(prng.chance(0.7) ? -3 : 0);
    if (segments.length === 0) return;
    const { streamName, details } = prng.pick(segments);
    const toNodeId = prng.between(1, this.nodeCount);
    this.watch.noteTransferRequest(streamName, toNodeId);
    const segmentId = streamName === name ? undefined : details.segmentId;
    if (await this.operator.request(`move ${streamName} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId, segmentId)))
      stage.world.trace.count("move of a topic segment");
  }
}
