/** Creates the queue and its schedule, redrives its dead letters, and splits, merges and moves the streams of its source. */
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import { Operator } from "../../clients/operator.ts";
import type { QueueRequests } from "../../clients/queue-requests.ts";
import { ClientActor } from "../../clients/stage.ts";
import { QUEUE, QUEUE_SOURCE, type QueueOptions, settingsOf } from "../../scenario/queue-options.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";
import type { Prng } from "../../world/prng.ts";

export class QueueKeeper extends ClientActor {
  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: QueueOptions,
    private readonly requests: QueueRequests,
  ) {
    super(deps.stage, "queue keeper", options.thinkMs * 4);
  }

  protected async act(): Promise<void> {
    const { prng, requests } = this;
    if (!requests.isCreated) return this.#create();
    if (this.options.tickEveryMs !== null && prng.chance(0.5)) await requests.schedule(this.options.tickEveryMs);
    const choice = prng.below(4);
    if (choice === 0) await requests.ask("redrive", "", (queues) => queues.redrive(QUEUE));
    else if (choice === 1) await requests.ask("describe", "", (queues) => queues.describe(QUEUE));
    else await (choice === 2 ? this.#reshape() : this.#move());
  }

  async #create(): Promise<void> {
    const { shape } = this.options;
    const response = await this.requests.ask("create", "", async (queues, _signal, { topics }) => {
      if (shape !== null) await topics.create({ name: QUEUE_SOURCE, contentType: "text/plain", retention: undefined, shape });
      await queues.create(QUEUE, settingsOf(this.options, QUEUE_SOURCE));
    });
    this.requests.isCreated = response.kind === "value";
  }

  async #reshape(): Promise<void> {
    if (this.options.shape === null || "partitions" in this.options.shape) return;
    const segmentIds = pickParents(this.prng, streamsOf(this.deps.checker.state, QUEUE_SOURCE));
    const response = await this.requests.ask("reshape", ` ${segmentIds}`, (_queues, _signal, { topics }) =>
      topics.reshape(QUEUE_SOURCE, segmentIds),
    );
    if (response.kind === "value") this.stage.world.trace.count("queue source reshaped");
  }

  async #move(): Promise<void> {
    const { cluster, checker, stage } = this.deps;
    if (cluster.nodes.length === 1) return;
    const { name } = this.prng.pick(streamsOf(checker.state, QUEUE_SOURCE));
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    checker.cluster.noteTransferRequest(name, toNodeId);
    await new Operator(stage.world, cluster.nodes).request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
  }
}

/** Returns the id of a segment to split, or those of two to merge. */
export function pickParents(prng: Prng, streams: readonly StreamEntry[]): number[] {
  const active = streams.flatMap(({ segment }) => (segment?.seal === null ? [segment] : []));
  const count = active.length === 1 || prng.chance(0.5) ? 1 : 2;
  const at = prng.below(active.length - count + 1);
  const parents = active.sort((left, right) => left.lo - right.lo).slice(at, at + count);
  return parents.map(({ segmentId }) => segmentId);
}
