/** Creates the outbox's streams, and then gives them partitions, splits them and moves them. */
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import { STATE_STREAM } from "../../../../src/services/streams/stream-service.ts";
import type { TopicService, TopicShape } from "../../../../src/services/topics/topic-service.ts";
import { Operator } from "../../clients/operator.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

export const OUTBOX_PREFIX = "/outbox-";
const SHAPES: ReadonlyMap<string, TopicShape | null> = new Map([
  [`${OUTBOX_PREFIX}plain`, null],
  [`${OUTBOX_PREFIX}partitioned`, { partitions: 2 }],
  [`${OUTBOX_PREFIX}elastic`, { minSegments: 1, maxSegments: 6 }],
]);
export const OUTBOX_STREAMS: readonly string[] = [...SHAPES.keys()];
const PARTITIONS_MAX = 8;

export class OutboxKeeper extends ClientActor {
  constructor(
    private readonly deps: TopicScenarioDeps,
    thinkMs: number,
  ) {
    super(deps.stage, "outbox keeper", thinkMs);
  }

  protected async act(): Promise<void> {
    const { cluster, checker } = this.deps;
    await this.createMissing();
    const name = this.prng.pick(OUTBOX_STREAMS);
    const streams = streamsOf(checker.state, name);
    if (streams.length === 0) return;
    if (cluster.nodes.length === 1 || this.prng.chance(0.5)) return this.#grow(name);
    const moved = this.prng.pick(streams).name;
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    checker.cluster.noteTransferRequest(moved, toNodeId);
    const operator = new Operator(this.stage.world, cluster.nodes);
    await operator.request(`move ${moved} to node ${toNodeId}`, (admin) => admin.transfer(moved, toNodeId));
  }

  /** Tries each stream once. */
  async createMissing(): Promise<void> {
    for (const [name, shape] of SHAPES) {
      if (streamsOf(this.deps.checker.state, name).length > 0) continue;
      await this.deps.client.ask<unknown>("outbox create", { name, detail: "", isUnrouted: shape !== null }, (service, topics) => {
        if (shape === null) return service.create({ ...STATE_STREAM, name, records: [] });
        return topics.create({ name, contentType: "text/plain", retention: undefined, shape });
      });
    }
  }

  async #grow(name: string): Promise<void> {
    const { client, checker } = this.deps;
    const topic = checker.state.topics.byName(name);
    if (topic === null || topic.active.length >= PARTITIONS_MAX) return;
    const active = checker.state.topics.activeOf(topic).map(({ segment }) => segment.segmentId);
    const parents = [this.prng.pick(active)];
    const grow = (topics: TopicService): Promise<unknown> =>
      topic.scaling === null
        ? topics.configure(name, { retention: {}, scaling: {}, partitions: active.length + 1 })
        : topics.reshape(name, parents);
    await client.ask("outbox grow", { name, detail: "", isUnrouted: true }, (_service, topics) => grow(topics));
  }
}
