/** The part of a run that concerns subscriptions: their creation, their workers, and the checks after the faults have ended. */
import type { Command } from "../../../src/metadata/commands/command.ts";
import {
  type Delivery,
  type SubscriptionConfig,
  subscriptionStreamName,
} from "../../../src/services/subscriptions/subscription-service.ts";
import { CoordinatorMover } from "../actors/groups/coordinator-mover.ts";
import { Worker } from "../actors/subscriptions/worker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";
import { SubscriptionRequests } from "../clients/subscription-requests.ts";
import { type KnownLink, WakeWatch } from "../cluster/watch-wakes.ts";
import { UnitCatalog } from "../model/groups/unit-catalog.ts";
import { SubscriptionModel } from "../model/subscriptions/subscription-model.ts";
import type { Prng } from "../world/prng.ts";
import { type SubscriptionOptions, WAKE_STREAM_PREFIX } from "./subscription-options.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** The longest pause before a subscription is created, and before it gets another link. */
const LINK_AFTER_MS_MAX = 5000;
/** The same during a long outage, which the run waits out. */
const SLOWED_PAUSE_MS_MAX = 60_000;
/** Without faults, a subscription that makes no progress for this long is stuck. It is several times the longest pause between retries. */
const STUCK_MS = 240_000;
const POLL_MS = 500;

interface Subscription {
  readonly config: SubscriptionConfig;
  readonly model: SubscriptionModel;
  readonly requests: SubscriptionRequests;
  readonly worker: Worker;
}

export class SubscriptionScenario {
  readonly #prng: Prng;
  readonly #watch: WakeWatch;
  /** All streams and topics of the run. */
  readonly #names: readonly string[];
  readonly #subscriptions: readonly Subscription[];
  #linking: Promise<unknown> = Promise.resolve();
  #following: Promise<unknown> = Promise.resolve();
  #isDrained = false;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: SubscriptionOptions,
    topicNames: readonly string[],
  ) {
    const { stage, client, cluster, checker, model: topics } = deps;
    const { world } = stage;
    const prng = world.prng.branch("subscriptions");
    const watch = new WakeWatch(world);
    const catalog = new UnitCatalog(checker, stage.model, topics.history);
    this.#prng = prng;
    this.#watch = watch;
    this.#names = [...topicNames, ...stage.plans.map(({ name }) => name)];
    this.#subscriptions = options.types.map((type, at) => {
      const id = `s${at}`;
      const delivery: Delivery = type === "webhook" ? { type, url: `https://${id}.sim` } : { type, wakeStream: WAKE_STREAM_PREFIX + id };
      const streams = [...new Set([prng.pick(topicNames), prng.pick(this.#names)])].sort();
      const { patterns, leaseTtlMs } = options;
      const config = { root: "", id, delivery, pattern: prng.pick(patterns), streams, leaseTtlMs, description: null };
      const model = new SubscriptionModel(world, catalog, `subscription ${id}`);
      const requests = new SubscriptionRequests({ world, client, watch, model, config });
      const worker = new Worker({ stage, options, catalog, model, requests }, `worker of ${id}`);
      if (delivery.type === "webhook") {
        cluster.webhooks.byUrl.set(delivery.url, (signal) => {
          const wake = watch.ofWebhook(signal);
          model.sawWake(wake);
          return () => worker.handle(wake);
        });
      }
      return { config, model, requests, worker };
    });
  }

  dispose(): void {
    this.#watch.dispose();
  }

  noteApplied(command: Command): void {
    for (const { model } of this.#subscriptions) model.noteApplied(command);
  }

  /** The workers outlast the other actors. Those that claim run until `drain`, and the webhooks until the run ends. */
  start(): void {
    this.#linking = Promise.all(this.#subscriptions.map((subscription) => this.#link(subscription)));
    this.#following = Promise.all(
      this.#subscriptions.map(({ config: { delivery }, worker }) => delivery.type === "pull-wake" && worker.follow(delivery.wakeStream)),
    );
    this.deps.stage.world.spawn(Promise.all([this.#linking, this.#following]).then(() => {}));
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const { moveEveryMs } = this.options;
    const { nodes } = cluster;
    if (moveEveryMs === null || nodes.length === 1) return [];
    const operator = new Operator(stage.world, nodes);
    return this.#subscriptions
      .flatMap(({ config }) => [
        subscriptionStreamName(config),
        ...(config.delivery.type === "pull-wake" ? [config.delivery.wakeStream] : []),
      ])
      .map((name) => new CoordinatorMover(stage, moveEveryMs, name, operator, nodes.length, checker.cluster, "move for a subscription"));
  }

  /** Checks that the workers acknowledge every record that is left, and then stops them. Call it once the model knows all tails. */
  async drain(): Promise<void> {
    await this.#linking;
    // A request would load a subscription that failed to start by itself, so none is described until its worker has finished.
    for (const { model } of this.#subscriptions) await this.#until(async () => model.unacknowledged(), `is not offered by ${model.label}`);
    for (const { model, requests, worker } of this.#subscriptions) {
      const unconfirmed = async () => ((await requests.describe()) === null ? "every record" : model.unconfirmed());
      await this.#until(unconfirmed, `stays unacknowledged in ${model.label}`);
      worker.isStopped = true;
    }
    await this.#following;
    this.#isDrained = true;
  }

  /** Checks that every confirmed ack is still there. Does nothing before `drain`. */
  async readBack(): Promise<void> {
    const { stage, checker } = this.deps;
    for (const { config, model, requests } of this.#isDrained ? this.#subscriptions : []) {
      await this.#until(async () => ((await requests.describe()) === null ? model.label : null), "cannot be described");
      if ((checker.state.streamByName(subscriptionStreamName(config))?.startOffset ?? 0) > 0)
        stage.world.trace.count("subscription loaded from a snapshot");
    }
  }

  /** Creates the subscription, and later links one more name. */
  async #link({ config, model, requests }: Subscription): Promise<void> {
    const { stage } = this.deps;
    const link = async (names: readonly string[], request: () => Promise<KnownLink[] | null>): Promise<void> => {
      const pause = () =>
        stage.world.scheduler.sleep(
          this.#prng.below(stage.slowdown > 1 ? SLOWED_PAUSE_MS_MAX : LINK_AFTER_MS_MAX),
          `${model.label} waits to link`,
        );
      await pause();
      const confirm = model.beginLink(names);
      let links = await request();
      for (; links === null; links = await request()) await pause();
      confirm(links);
    };
    const glob = new Bun.Glob(`/${config.pattern ?? ""}`);
    const selected = this.#names.filter((name) => config.streams.includes(name) || glob.match(name));
    await link(selected, () => requests.create());
    const other = this.#names.find((name) => !selected.includes(name));
    if (other !== undefined) await link([other], () => requests.link(other));
  }

  /** Waits until `findAwaited` returns null. Fails the run if it returns the same for too long. */
  async #until(findAwaited: () => Promise<string | null>, problem: string): Promise<void> {
    const { world } = this.deps.stage;
    let [awaited, sinceMs] = [await findAwaited(), world.nowMs];
    while (awaited !== null) {
      world.check(world.nowMs - sinceMs < STUCK_MS, () => `${awaited} ${problem}, though all faults have ended`);
      await world.scheduler.sleep(POLL_MS, "the subscriptions drain");
      const next = await findAwaited();
      if (next !== awaited) [awaited, sinceMs] = [next, world.nowMs];
    }
  }
}
