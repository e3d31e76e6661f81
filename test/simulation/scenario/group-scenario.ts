/** The part of a run that concerns consumer groups: their actors, and the checks after the faults have ended. */
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import { Consumer, type GroupStage, type LastPhase } from "../actors/groups/consumer.ts";
import { CoordinatorMover } from "../actors/groups/coordinator-mover.ts";
import { GroupRequests } from "../clients/group-requests.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";
import { GroupModel } from "../model/groups/group-model.ts";
import { UnitCatalog } from "../model/groups/unit-catalog.ts";
import type { GroupOptions } from "./group-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

const FAILED_READS_MAX = 20;
const PLAIN_STREAMS_MAX = 3;
/** Without faults, a group that delivers nothing new for this long is stuck. It is several times the longest timeout. */
const STUCK_MS = 180_000;
const POLL_MS = 200;

export class GroupScenario {
  readonly #groups: readonly GroupStage[];
  /** The streams and topics that every group reads. */
  readonly #names: readonly string[];
  readonly #consumers: Consumer[] = [];
  #consuming: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: GroupOptions,
    topicNames: readonly string[],
  ) {
    const { stage, client, checker, model: topics } = deps;
    const { world } = stage;
    const prng = world.prng.branch("groups");
    const catalog = new UnitCatalog(checker, stage.model, topics.history);
    const plainNames = Array.from({ length: prng.between(1, PLAIN_STREAMS_MAX) }, () => prng.pick(stage.plans).name);
    this.#names = [...topicNames, ...new Set(plainNames)];
    this.#groups = Array.from({ length: options.groupCount }, (_, at) => {
      const model = new GroupModel(world, catalog, `g${at}`);
      const requests = new GroupRequests({ world, client, streams: stage.requests, topics, catalog, model, options });
      return { stage, options, catalog, model, requests };
    });
    for (const group of this.#groups) {
      for (let at = 0; at < options.consumers; at++) {
        const subscription = at > 0 && prng.chance(0.2) ? [prng.pick(this.#names)] : this.#names;
        this.#consumers.push(new Consumer(group, `${group.model.name}-consumer-${at}`, subscription));
      }
    }
  }

  /** The consumers outlast the other actors, and run until `drain`. */
  startConsumers(): void {
    this.#consuming = Promise.all(this.#consumers.map((consumer) => consumer.run()));
    this.deps.stage.world.spawn(this.#consuming.then(() => {}));
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const { moveEveryMs } = this.options;
    const { nodes } = cluster;
    if (moveEveryMs === null || nodes.length === 1) return [];
    const operator = new Operator(stage.world, nodes);
    return this.#groups.map(
      ({ model }) => new CoordinatorMover(stage, moveEveryMs, groupStreamName(model.name), operator, nodes.length, checker.cluster),
    );
  }

  /** Checks that the members get every record that is left, and then lets them leave. Call it once the model knows all tails. */
  async drain(): Promise<void> {
    const { world } = this.deps.stage;
    this.#enter("drain");
    for (const { model } of this.#groups) {
      let [awaited, sinceMs] = [model.undelivered(this.#names), world.nowMs];
      while (awaited !== null) {
        world.check(world.nowMs - sinceMs < STUCK_MS, () => `${awaited} is not delivered, though all faults have ended`);
        await world.scheduler.sleep(POLL_MS, "the groups drain");
        const next = model.undelivered(this.#names);
        if (next !== awaited) [awaited, sinceMs] = [next, world.nowMs];
      }
    }
    this.#enter("leave");
    await this.#consuming;
  }

  /** Checks that every acknowledged commit is still there. */
  async readBack(): Promise<void> {
    const { stage, checker } = this.deps;
    const { world } = stage;
    for (const { requests, model } of this.#groups) {
      for (let failures = 0; !(await requests.offsets()); failures++) {
        world.check(failures < FAILED_READS_MAX, () => `the offsets of group ${model.name} cannot be read, though all faults have ended`);
        await world.scheduler.sleep(500, "read back again");
      }
      if ((checker.state.streamByName(groupStreamName(model.name))?.startOffset ?? 0) > 0)
        world.trace.count("group loaded from a snapshot");
    }
  }

  #enter(phase: LastPhase): void {
    for (const consumer of this.#consumers) consumer.lastPhase = phase;
  }
}
