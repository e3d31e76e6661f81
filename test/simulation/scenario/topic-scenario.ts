/** The part of a run that concerns topics: their actors, and the checks after the faults have ended. */
import { PAGE_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { firstNeededOffset } from "../../../src/metadata/state/file-export.ts";
import type { TopicStart } from "../../../src/services/topics/topic-service.ts";
import { KeyedProducer } from "../actors/topics/keyed-producer.ts";
import { PeerPartitioner } from "../actors/topics/peer-partitioner.ts";
import { Reshaper } from "../actors/topics/reshaper.ts";
import { SegmentMover } from "../actors/topics/segment-mover.ts";
import { SegmentTrimmer } from "../actors/topics/segment-trimmer.ts";
import { SteadyWriter } from "../actors/topics/steady-writer.ts";
import type { TopicStage } from "../actors/topics/topic-actor.ts";
import { TopicAppender } from "../actors/topics/topic-appender.ts";
import { TopicCreator } from "../actors/topics/topic-creator.ts";
import { TopicDeleter } from "../actors/topics/topic-deleter.ts";
import { TopicReader } from "../actors/topics/topic-reader.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import { type TopicRead, TopicReadChecker } from "../checkers/topic-read-checker.ts";
import type { Client } from "../clients/client.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor, Stage } from "../clients/stage.ts";
import { TopicRequests } from "../clients/topic-requests.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { TopicIncarnation } from "../model/topics/segment-model.ts";
import type { TopicModel } from "../model/topics/topic-model.ts";
import { checkSteadyLoad } from "./steady-load.ts";
import type { TopicOptions } from "./topic-options.ts";

const FAILED_READS_MAX = 20;

export interface TopicScenarioDeps {
  readonly stage: Stage;
  readonly cluster: Cluster;
  readonly client: Client;
  readonly model: TopicModel;
  readonly checker: LogChecker;
}

export class TopicScenario {
  readonly #topics: TopicStage;
  readonly #producers: readonly KeyedProducer[];

  constructor(
    private readonly deps: TopicScenarioDeps,
    options: TopicOptions,
  ) {
    const { stage, cluster, client, model } = deps;
    const { world } = stage;
    const reads = new TopicReadChecker(world, model);
    const requests = new TopicRequests({
      world,
      client,
      model,
      reads,
      areWaitsPrompt: cluster.nodes.length === 1 || options.steady !== null,
    });
    this.#topics = { stage, options, model, requests };
    this.#producers = Array.from(
      { length: options.producers },
      (_, at) => new KeyedProducer(this.#topics, `keyed-producer-${at}`, options.thinkMs),
    );
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const topics = this.#topics;
    const { thinkMs, appenders, readers, reshapeEveryMs, moveEveryMs, partitionEveryMs } = topics.options;
    const actors: Actor[] = [new TopicCreator(topics, "topic creator", thinkMs * 2)];
    for (let i = 0; i < readers; i++) actors.push(new TopicReader(topics, `topic reader ${i}`, thinkMs));
    const { steady, plans } = topics.options;
    if (steady !== null) return [...actors, ...plans.map((plan) => new SteadyWriter(topics, plan, steady.recordsPerSec))];
    actors.push(
      ...this.#producers,
      new TopicDeleter(topics, "topic deleter", thinkMs * 30),
      new SegmentTrimmer(topics, "segment trimmer", thinkMs * 3),
      // Their requests compete for the same segments.
      new Reshaper(topics, "reshaper 0", reshapeEveryMs * 2),
      new Reshaper(topics, "reshaper 1", reshapeEveryMs * 2),
    );
    for (let i = 0; i < appenders; i++) actors.push(new TopicAppender(topics, `topic appender ${i}`, thinkMs));
    const nodeCount = cluster.nodes.length;
    if (nodeCount === 1) return actors;
    const operator = new Operator(stage.world, cluster.nodes);
    if (moveEveryMs !== null) actors.push(new SegmentMover(topics, "segment mover", moveEveryMs, operator, nodeCount, checker.cluster));
    if (partitionEveryMs !== null) actors.push(new PeerPartitioner(stage, "peer partitioner", partitionEveryMs, cluster.peers, nodeCount));
    return actors;
  }

  /** Call it at the end of the main phase. */
  checkLoad(): void {
    const { stage, model, cluster } = this.deps;
    const { steady, plans } = this.#topics.options;
    if (steady !== null) for (const { name } of plans) checkSteadyLoad(stage.world, steady, model.history.current(name), cluster.nodes);
  }

  /** Changes the layout of each topic, and appends to all its segments. For a mirror that lags: a restore would lose the change. */
  async reshapeAndAppend(): Promise<void> {
    const { model, requests, options } = this.#topics;
    const reshaper = new Reshaper(this.#topics, "last reshaper", 0);
    const keys = Array.from({ length: 20 }, (_, at) => `key-${at}`);
    for (const plan of options.plans) {
      await reshaper.reshape(plan);
      await requests.append(model.plan({ name: plan.name, keys, paddingBytes: 0, producer: null, partitionCount: null }), false);
    }
  }

  /** Repeats old requests, then reads every topic in full, and checks that no acknowledged record is missing or duplicated. */
  async readBack(pageTimeoutMs: number): Promise<void> {
    const { model, stage } = this.deps;
    await Promise.all(this.#producers.map((producer) => producer.repeatLast()));
    for (const topic of model.history.topics()) {
      const progress = { from: "start" as TopicStart, latest: new Map() };
      for (let failures = 0; topic.status !== "deleting" && topic.status !== "removed"; failures++) {
        if (await this.#readToTail(topic, progress, pageTimeoutMs)) {
          model.checkWhole(topic);
          break;
        }
        stage.world.check(failures < FAILED_READS_MAX, () => `${topic.name} cannot be read, though all faults have ended`);
        await stage.world.scheduler.sleep(500, "read back again");
      }
    }
  }

  /** Returns false if a read failed. */
  async #readToTail(
    topic: TopicIncarnation,
    progress: { from: TopicStart } & Pick<TopicRead, "latest">,
    timeoutMs: number,
  ): Promise<boolean> {
    const { requests } = this.#topics;
    const bounds = { recordsMax: 0, bytesMax: PAGE_BYTES_DEFAULT };
    const [first] = topic.segments;
    if (first?.streamName === topic.name) {
      let response = await requests.readSegment(first, bounds);
      while (response.kind === "value" && !response.value.isUpToDate)
        response = await requests.readSegment(first, bounds, response.value.next);
      return response.kind === "value";
    }
    for (;;) {
      const response = await requests.read(topic.name, progress.from, progress.latest, { ...bounds, waitMs: 0, timeoutMs });
      if (response.kind === "rejected" && response.error.code === "offset_gone")
        progress.from = { position: String(response.error.details.position) };
      else if (response.kind !== "value") return false;
      else if (response.value.isUpToDate && response.value.topic.nextSegmentId === topic.segments.length) return true;
      else progress.from = { position: response.value.position };
    }
  }

  /** Describes work that the nodes must complete on their own, or returns null if there is none. */
  overdue(): string | null {
    const { model, checker } = this.deps;
    for (const { name, status, segments } of model.history.topics()) {
      if (status === "closing" || status === "deleting") return `${name} is still ${status}`;
      for (const { streamId, label, finalOffset, parents } of segments) {
        const entry = checker.state.streamById(streamId);
        if (entry?.segment === undefined) continue;
        if (entry.segment.request !== null) return `${label} still has a reshape request`;
        // A segment that never had a record stays for minutes.
        const isDrained = finalOffset !== null && finalOffset > 0 && firstNeededOffset(entry) >= finalOffset;
        if (isDrained && parents.every(({ isRemoved }) => isRemoved)) return `${label} has no records left and is not removed`;
      }
    }
    return null;
  }
}
