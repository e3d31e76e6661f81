/**
 * Runs one seed, in three phases. First, load and faults run until enough operations have completed. Then the faults end and
 * the system must settle. Finally, all streams are read back three times: from the running nodes, after a crash, and from the
 * data objects alone after the WAL has been wiped.
 */

import { messageOf } from "../../src/lib/errors.ts";
import { checkInvariants } from "../support/state-invariants.ts";
import { LaggingPeer } from "./actors/lagging-peer.ts";
import { LogChecker } from "./checkers/log-checker.ts";
import { OwnershipChecker } from "./checkers/ownership-checker.ts";
import { RetentionChecker } from "./checkers/retention-checker.ts";
import { Client } from "./clients/client.ts";
import { Requests } from "./clients/requests.ts";
import type { Stage } from "./clients/stage.ts";
import { CLUSTER_ID, Cluster, type NodeFactory } from "./cluster/cluster.ts";
import { hastenParking } from "./cluster/hasten-parking.ts";
import { restoreSnapshots } from "./cluster/hasten-snapshots.ts";
import type { SimNode } from "./cluster/sim-node.ts";
import { watchParking } from "./cluster/watch-parking.ts";
import { Model } from "./model/model.ts";
import type { StreamIncarnation } from "./model/stream-history.ts";
import { TopicHistory } from "./model/topics/topic-history.ts";
import { TopicModel } from "./model/topics/topic-model.ts";
import { createActors, drawPlans } from "./scenario/cast.ts";
import { CompactionScenario } from "./scenario/compaction-scenario.ts";
import { CopyScenario } from "./scenario/copy-scenario.ts";
import { loseDatabase } from "./scenario/database-loss.ts";
import { ErasureScenario } from "./scenario/erasure-scenario.ts";
import { FileScenario } from "./scenario/file-scenario.ts";
import { FullVolume } from "./scenario/full-volume.ts";
import { GroupScenario } from "./scenario/group-scenario.ts";
import { JobErasureScenario } from "./scenario/job-erasure-scenario.ts";
import { KafkaScenario } from "./scenario/kafka-scenario.ts";
import type { SimulationOptions } from "./scenario/options.ts";
import { OutboxScenario } from "./scenario/outbox-scenario.ts";
import { OUTPUT_PHASE_MS_MIN } from "./scenario/output-options.ts";
import { OutputScenario } from "./scenario/output-scenario.ts";
import { PAYLOAD_PHASE_MS_MIN, PayloadScenario } from "./scenario/payload-scenario.ts";
import { QueueScenario } from "./scenario/queue-scenario.ts";
import { SLEEPER_PHASE_MS_MIN, SleeperScenario } from "./scenario/sleeper-scenario.ts";
import { StoreLoss } from "./scenario/store-loss.ts";
import { SubscriptionScenario } from "./scenario/subscription-scenario.ts";
import { TopicScenario } from "./scenario/topic-scenario.ts";
import { TransactionScenario } from "./scenario/transaction-scenario.ts";
import { forbidRealWorld } from "./world/forbidden.ts";
import { World } from "./world/world.ts";

/** Limits in true time for the main phase and for each later step. */
const MAIN_LIMIT_MS = 4 * 3_600_000;
const STEP_LIMIT_MS = 60 * 60_000;
/** Reading a page that spans hundreds of small, uncached objects is slow. */
const PAGE_TIMEOUT_MS = 5 * 60_000;

export interface RunResult {
  readonly failure: Error | null;
  readonly hash: string;
  readonly counts: ReadonlyMap<string, number>;
  readonly steps: number;
  /** True time of the run, in ms. */
  readonly endMs: number;
  /** The last steps before a failure. */
  readonly recent: readonly string[];
}

/** Runs a seed. The run is synchronous; only unhandled rejections are collected afterwards. */
export async function runSimulation(
  options: SimulationOptions,
  makeNode: NodeFactory,
  onLine: ((line: string) => void) | null = null,
): Promise<RunResult> {
  const world = new World(options.seed, onLine);
  const unhandled: unknown[] = [];
  const onUnhandled = (error: unknown): void => {
    unhandled.push(error);
  };
  process.on("unhandledRejection", onUnhandled);
  const parkingPatches = watchParking((kind) => world.trace.count(kind));
  if ((options.outputs ?? options.queues ?? options.jobErasures)?.hastensParking === true) {
    parkingPatches.push(hastenParking(() => world.faultsOn));
  }
  const restore = forbidRealWorld();
  const run = new Run(world, options, makeNode);
  try {
    run.play();
  } catch (error) {
    world.record(error);
  } finally {
    restore();
    restoreSnapshots();
    run.dispose();
    for (const undo of parkingPatches) undo();
  }
  await new Promise((resolve) => setTimeout(resolve, 0));
  process.off("unhandledRejection", onUnhandled);
  if (unhandled.length > 0) world.record(new Error(`unhandled rejection: ${messageOf(unhandled[0])}`, { cause: unhandled[0] }));
  const { failure, trace, nowMs } = world;
  return {
    failure,
    hash: trace.hash,
    counts: trace.counts,
    steps: trace.steps,
    endMs: nowMs,
    recent: failure === null ? [] : trace.recent(),
  };
}

/** Operations are counted at this interval. */
const STEPS_PER_COUNT = 32;
/** The nodes' states are compared with the reference at this interval. */
const STEPS_PER_COMPARISON = 512;
/** How far a node's view may lag behind the log after a period without faults. */
const LIST_LAG_MS = 5000;
/** How long calls that began before the faults ended may still be pending. */
const QUIET_PERIOD_MS = 15_000;
/** The extra pause between a client's actions once twice the target number of operations has completed. */
const REST_MS = 4000;
/** Roughly how long nodes stay busy after the last fault and the failover timeout. */
const HEALING_MS = 3000;
/** Twice the longest TTL, plus time for the expiry scan. */
const EXPIRY_WAIT_MS = 150_000;
/** How many times to repeat that wait for streams that moved. A stream that keeps moving must still expire. */
const EXPIRY_WAITS_MAX = 3;
/** Much longer than any age limit plus all the steps of the database's clock. */
const RETENTION_WAIT_MS = 30 * 60_000;
/** The share of cluster runs that end with a loss of the store. */
const STORE_LOSS_CHANCE = 0.25;

class Run {
  readonly #world: World;
  readonly #options: SimulationOptions;
  readonly #cluster: Cluster;
  readonly #checker: LogChecker;
  readonly #model: Model;
  readonly #retention: RetentionChecker;
  readonly #stage: Stage;
  /** Null in a run without topics. */
  readonly #topics: TopicScenario | null;
  /** Null in a run without consumer groups. */
  readonly #groups: GroupScenario | null;
  /** Null in a run without a queue. */
  readonly #queues: QueueScenario | null;
  /** Null in a run without jobs that sleep for weeks. */
  readonly #sleepers: SleeperScenario | null;
  /** Null in a run without the outputs of jobs. */
  readonly #outputs: OutputScenario | null;
  /** Null in a run without subscriptions. */
  readonly #subscriptions: SubscriptionScenario | null;
  /** Null in a run without payloads. */
  readonly #payloads: PayloadScenario | null;
  /** Null in a run that exports no files. */
  readonly #files: FileScenario | null;
  /** Null in a run without Kafka producers. */
  readonly #kafka: KafkaScenario | null;
  /** Null in a run without transactions. */
  readonly #transactions: TransactionScenario | null;
  /** Null in a run without compacted streams. */
  readonly #compaction: CompactionScenario | null;
  /** Null in a run without an outbox. */
  readonly #outbox: OutboxScenario | null;
  /** Null in a run without copies. */
  readonly #copies: CopyScenario | null;
  /** Null in a run without erasures. */
  readonly #erasures: ErasureScenario | null;
  /** Null unless the run erases the sources of queues. */
  readonly #jobErasures: JobErasureScenario | null;
  #laggingPeer: LaggingPeer | null = null;
  /** True time at which the faults ended. */
  #faultsEndedMs = Number.POSITIVE_INFINITY;

  constructor(world: World, options: SimulationOptions, makeNode: NodeFactory) {
    this.#world = world;
    this.#options = options;
    const cluster = new Cluster(world, options, (made) => (environment) => makeNode(made, options, this.#checker, environment));
    this.#cluster = cluster;
    const topicNames = options.topics?.plans.map(({ name }) => name) ?? [];
    const history = new TopicHistory(world, topicNames);
    const topicModel = new TopicModel(world, history);
    this.#checker = new LogChecker(world, cluster.database, cluster.bucket, CLUSTER_ID, cluster.databaseService, history);
    cluster.exitHints.onAbsent = (key, isAlive) => this.#checker.fences.noteAbsent(key, isAlive);
    if (cluster.volume !== null) this.#checker.store.promptDeleterId = cluster.nodes[0]?.nodeId ?? null;
    // Any node serves a list from its own view, which can be very stale if the node is cut off from the database.
    const listLagMs = (): number => {
      if (options.cluster === null) return 0;
      return world.nowMs - this.#faultsEndedMs > QUIET_PERIOD_MS ? LIST_LAG_MS : Number.POSITIVE_INFINITY;
    };
    this.#model = new Model(world, this.#checker, listLagMs);
    this.#retention = new RetentionChecker(world, this.#model, topicModel);
    this.#checker.onApplied = (command, { details }, atMs) => {
      this.#retention.noteApplied(command, details, atMs);
      this.#subscriptions?.noteApplied(command);
      this.#files?.checker.noteApplied(command);
      this.#erasures?.noteApplied(command, details.requestId);
      this.#jobErasures?.noteApplied(command);
    };
    const ownership = new OwnershipChecker(world, this.#checker);
    const client = new Client(world, cluster, (response) => ownership.note(response));
    const requests = new Requests(world, client, this.#model);
    const plans = drawPlans(options, world.prng.branch("plans"));
    this.#stage = { world, model: this.#model, requests, plans, isOver: false, slowdown: 1, restMs: 0, rushAtMs: Number.NEGATIVE_INFINITY };
    const topicDeps = { stage: this.#stage, cluster, client, model: topicModel, checker: this.#checker };
    this.#topics = options.topics === null ? null : new TopicScenario(topicDeps, options.topics);
    this.#groups = options.groups === null ? null : new GroupScenario(topicDeps, options.groups, topicNames);
    this.#queues = options.queues === null ? null : new QueueScenario(topicDeps, options.queues);
    this.#subscriptions = options.subscriptions === null ? null : new SubscriptionScenario(topicDeps, options.subscriptions, topicNames);
    this.#payloads = options.payloads === null ? null : new PayloadScenario(topicDeps, options.payloads);
    this.#erasures = options.erasures === undefined ? null : new ErasureScenario(topicDeps, options.erasures);
    this.#jobErasures = options.jobErasures === undefined ? null : new JobErasureScenario(topicDeps, options.jobErasures);
    // A run with erasures checks its own tables, which lose rows.
    const files = (this.#erasures ?? this.#jobErasures) === null ? options.files : null;
    this.#files = files === null ? null : new FileScenario(topicDeps, files, topicNames, this.#payloads?.streams ?? []);
    this.#sleepers = options.sleepers === undefined ? null : new SleeperScenario(topicDeps, options.sleepers);
    this.#outputs = options.outputs === undefined ? null : new OutputScenario(topicDeps, options.outputs);
    this.#kafka = options.hasKafka ? new KafkaScenario(topicDeps, options) : null;
    this.#transactions = options.hasTransactions === true ? new TransactionScenario(topicDeps, options) : null;
    this.#compaction = options.hasCompaction === true ? new CompactionScenario(topicDeps, options) : null;
    this.#outbox = options.hasOutbox === true ? new OutboxScenario(topicDeps) : null;
    this.#copies = options.hasCopies === true ? new CopyScenario(topicDeps, options.thinkMs) : null;
    if (options.topics !== null) cluster.segmentObservers = { model: topicModel, ownership };
  }

  dispose(): void {
    this.#cluster.database.close();
    this.#queues?.dispose();
    this.#sleepers?.dispose();
    this.#outputs?.dispose();
    this.#subscriptions?.dispose();
    this.#jobErasures?.dispose();
  }

  play(): void {
    const world = this.#world;
    const { trace } = world;
    const { initialNodes } = this.#cluster;
    for (const node of initialNodes) node.run();
    this.#untilUp("the first start", initialNodes);
    const sleepers = this.#sleepers;
    this.#drain(sleepers && { drain: () => sleepers.start() }, "the creator of a queue");
    const jobErasures = this.#jobErasures;
    this.#drain(jobErasures && { drain: () => jobErasures.start() }, "the creator of queues");
    const outputs = this.#outputs;
    const steady = this.#options.topics?.steady ?? null;
    const steadyUntilMs = world.nowMs + (steady?.durationMs ?? 0);
    world.faultsOn = steady === null;
    const streamActors = steady === null ? createActors(this.#stage, this.#cluster, this.#checker, this.#options) : [];
    const parts = [
      this.#topics,
      this.#groups,
      this.#queues,
      sleepers,
      outputs,
      this.#subscriptions,
      this.#payloads,
      this.#files,
      this.#compaction,
      this.#kafka,
      this.#transactions,
      this.#outbox,
      this.#copies,
      this.#erasures,
      jobErasures,
    ];
    const actors = [...streamActors, ...parts.flatMap((part) => part?.createActors() ?? [])];
    this.#groups?.startConsumers();
    this.#subscriptions?.start();
    this.#startLaggingPeer();
    let acting = actors.length;
    for (const actor of actors) {
      world.spawn(
        actor.run().finally(() => {
          acting -= 1;
        }),
      );
    }
    const operations = (): number => trace.sum("operation ");
    const crashes = (): number => trace.sum("crash ");
    // Called at every step, but only counts operations periodically.
    let calls = 0;
    const isEnough = (): boolean => {
      if (++calls % STEPS_PER_COUNT !== 0) return false;
      if (calls % STEPS_PER_COMPARISON === 0) this.#checkStates();
      if (steady !== null) return world.nowMs >= steadyUntilMs;
      const surplus = operations() / this.#options.operations - 1;
      if (!this.#options.keepsPace) this.#stage.restMs = Math.max(0, surplus) * REST_MS;
      if (this.#payloads !== null && world.nowMs < PAYLOAD_PHASE_MS_MIN) return false;
      if (sleepers !== null && world.nowMs < SLEEPER_PHASE_MS_MIN) return false;
      if (outputs !== null && world.nowMs < OUTPUT_PHASE_MS_MIN) return false;
      if (world.nowMs < ((this.#options.erasures ?? this.#options.jobErasures)?.phaseMs ?? 0)) return false;
      // Do not end the load during a pause: its effects on the other nodes only show under load.
      const isPaused = this.#options.cluster !== null && this.#cluster.nodes.some(({ process }) => process?.isPaused === true);
      return !isPaused && this.#stage.slowdown === 1 && surplus >= 0 && crashes() >= this.#options.crashesMin;
    };
    world.runUntil(isEnough, MAIN_LIMIT_MS, "the main phase");
    this.#topics?.checkLoad();
    this.#stage.isOver = true;
    world.faultsOn = false;
    this.#faultsEndedMs = world.nowMs;
    this.#cluster.heal();
    const healedMs = world.nowMs + (this.#options.cluster?.failoverTimeoutMs ?? 0) + HEALING_MS;
    world.runUntil(() => acting === 0 || world.nowMs > healedMs, STEP_LIMIT_MS, "recovery from the last faults");
    this.#dozeUntil(() => acting === 0, "the actors to finish");
    this.#cluster.heal();
    if (this.#options.cluster !== null) this.#cluster.runAll();
    this.#untilUp("the end");
    // Before the reads, which would open streams that the export has to find on its own.
    this.#drainFiles();
    this.#drainDozing(this.#erasures, "the erasures");
    this.#drainDozing(jobErasures, "the erasures of jobs");
    this.#readBack("through the running nodes");
    this.#drain(this.#groups, "the groups");
    this.#drain(this.#queues, "the queue");
    this.#drain(outputs, "the queue with outputs");
    this.#drainDozing(outputs && { drain: () => outputs.age() }, "the ageing of outputs");
    this.#drain(sleepers, "the queues with sleepers");
    this.#drainDozing(sleepers && { drain: () => sleepers.awaitRemovals() }, "thinning");
    this.#drain(this.#subscriptions, "the subscriptions");
    this.#drain(this.#outbox, "the outbox");
    // These erasures meet the crash and the restore that follow.
    this.#drain(jobErasures && { drain: () => jobErasures.startErasures() }, "the requests for erasures");
    this.#loseStore();
    for (const node of this.#cluster.nodes) node.crash("kill", "end of the run");
    this.#untilUp("a crash at the end");
    this.#readBack("after a crash");
    this.#drainFiles();
    this.#drain(this.#compaction, "the cleaner");
    this.#drain(this.#payloads, "the sweeps of payloads");
    if (this.#options.settling === "early") this.#settleStore();
    this.#stopLaggingPeer();
    const { volume } = this.#cluster;
    if (volume !== null) this.#drain(new FullVolume(this.#stage, this.#cluster, volume), "the node on a full volume");
    if (this.#options.isMirrored && world.failure === null) {
      loseDatabase({
        stage: this.#stage,
        cluster: this.#cluster,
        checker: this.#checker,
        options: this.#options,
        topics: this.#topics,
        sleepers,
      });
      this.#files?.moveFilesAway();
      for (const node of this.#cluster.nodes) node.run();
      this.#untilUp("a restore");
      this.#readBack("through a restored database");
    }
    this.#restartWithoutWal();
    this.#readBack("through the data objects alone");
    this.#drainDozing(jobErasures, "the last erasures of jobs");
    this.#drain(sleepers && { drain: () => sleepers.wakeAll() }, "the woken sleepers");
    this.#drainDozing(outputs && { drain: () => outputs.expireAll() }, "the expiry of outputs");
    this.#checkExpired();
    this.#checkRetained();
    if (this.#options.settling === "late") this.#settleStore();
    checkInvariants(this.#checker.state);
  }

  #untilUp(after: string, nodes: readonly SimNode[] = this.#cluster.nodes): void {
    // A node that has only just been started may not have scheduled an event yet.
    if (this.#options.cluster !== null) this.#world.scheduler.schedule(0, "nodes start", () => {});
    this.#world.runUntil(() => nodes.every((node) => node.isUp), STEP_LIMIT_MS, `ready after ${after}`);
  }

  /** Runs with delayed timers. For idle minutes without faults or clients, when almost every step would be an empty poll. */
  #dozeUntil(isDone: () => boolean, what: string): void {
    this.#world.scheduler.isDozing = true;
    this.#world.runUntil(isDone, STEP_LIMIT_MS, what);
    this.#world.scheduler.isDozing = false;
  }

  /** Checks each node's state against the reference state at that node's applied index. */
  #checkStates(): void {
    for (const node of this.#cluster.nodes) node.built?.checkState();
  }

  /** Reads every stream in full and checks the result against the model. */
  #readBack(how: string): void {
    const world = this.#world;
    if (world.failure !== null) return;
    world.trace.note(`reads everything back ${how}`);
    let isDone = false;
    const read = async (): Promise<void> => {
      const present = new Map<number, { startOffset: number; nextOffset: number }>();
      for (const { name } of this.#stage.plans) {
        const page = await this.#readWhole(name);
        if (page !== null) present.set(page.info.streamId, { startOffset: page.info.startOffset, nextOffset: page.info.nextOffset });
      }
      this.#model.checkFinal(present, how);
      await this.#topics?.readBack(PAGE_TIMEOUT_MS);
      await this.#groups?.readBack();
      await this.#queues?.readBack();
      await this.#sleepers?.readBack();
      await this.#outputs?.readBack();
      await this.#subscriptions?.readBack();
      await this.#kafka?.readBack();
      await this.#transactions?.readBack();
      await this.#compaction?.readBack();
      await this.#copies?.readBack();
      await this.#erasures?.readBack();
      this.#checker.checkLiveObjects();
      checkInvariants(this.#checker.state);
      this.#checkStates();
      isDone = true;
    };
    world.spawn(read());
    world.runUntil(() => isDone, STEP_LIMIT_MS, `reading back ${how}`);
  }

  #loseStore(): void {
    const world = this.#world;
    if (this.#options.hasSqlWal === true) return;
    if (world.failure !== null || this.#options.cluster === null || !world.prng.branch("store loss").chance(STORE_LOSS_CHANCE)) return;
    const loss = new StoreLoss({ stage: this.#stage, cluster: this.#cluster, checker: this.#checker, options: this.#options });
    this.#drain({ drain: () => loss.run() }, "the loss of the store");
    this.#untilUp("the loss of the store");
  }

  #drainFiles(): void {
    this.#drainDozing(this.#files, "the export of files");
  }

  #drainDozing(scenario: { drain(): Promise<void> } | null, who: string): void {
    this.#world.scheduler.isDozing = true;
    this.#drain(scenario, who);
    this.#world.scheduler.isDozing = false;
  }

  #drain(scenario: { drain(): Promise<void> } | null, who: string): void {
    const world = this.#world;
    if (world.failure !== null || scenario === null) return;
    let isDone = false;
    world.spawn(
      scenario.drain().then(() => {
        isDone = true;
      }),
    );
    world.runUntil(() => isDone, STEP_LIMIT_MS, `${who} to finish what is left`);
  }

  /** Returns null if the stream does not exist, which the model verifies. Retries on any other failure. */
  async #readWhole(name: string) {
    for (let tries = 0; tries < 20; tries++) {
      const page = await this.#stage.requests.readWhole(name, PAGE_TIMEOUT_MS);
      if (page !== null) return page;
      const head = await this.#stage.requests.head(name);
      if (head.kind === "rejected" && (head.error.code === "not_found" || head.error.code === "gone")) return null;
      await this.#world.scheduler.sleep(500, "read back again");
    }
    throw this.#world.failed(`${name} cannot be read, though all faults have ended`);
  }

  #startLaggingPeer(): void {
    if (!this.#options.hasLaggingPeer) return;
    this.#laggingPeer = new LaggingPeer(this.#stage, this.#cluster.database, this.#cluster.bucket, this.#checker);
    this.#world.spawn(
      this.#laggingPeer.run().finally(() => {
        this.#laggingPeer = null;
      }),
    );
  }

  #stopLaggingPeer(): void {
    if (this.#world.failure !== null) return;
    this.#laggingPeer?.leave();
    this.#world.runUntil(() => this.#laggingPeer === null, STEP_LIMIT_MS, "the stand-in peer to leave");
  }

  /** Waits for the nodes to finish cleaning up, then checks that the store contains exactly the expected keys. */
  #settleStore(): void {
    const world = this.#world;
    if (world.failure !== null) return;
    const { store } = this.#checker;
    let calls = 0;
    let left: string | null = "not checked yet";
    const isSettled = (): boolean => {
      if (++calls % STEPS_PER_COUNT === 0) left = store.unsettled;
      return left === null;
    };
    this.#dozeUntil(isSettled, "the store to settle");
    world.trace.note(`stopped waiting for the store to settle; remaining: ${left}`);
    if (left === null) store.checkSettled();
  }

  /** Stops all nodes gracefully, which uploads everything, then restarts them with their WALs wiped. */
  #restartWithoutWal(): void {
    const world = this.#world;
    let stopping = this.#cluster.nodes.length;
    for (const node of this.#cluster.nodes) {
      node.isWanted = false;
      world.spawn(
        node.stop().then(() => {
          stopping -= 1;
        }),
      );
    }
    world.runUntil(() => stopping === 0, STEP_LIMIT_MS, "the graceful stop");
    if (world.failure !== null) return;
    this.#checker.checkAllEnded();
    this.#cluster.bucket.wipe(`${CLUSTER_ID}/wal/`);
    for (const node of this.#cluster.nodes) {
      node.disk.wipe();
      node.run();
    }
    this.#untilUp("a graceful stop");
  }

  /** Checks that retention trims every stream, and that pending work on topics completes, once the clients have stopped. */
  #checkRetained(): void {
    const world = this.#world;
    const overdue = () => this.#retention.overdue(this.#checker.state) ?? this.#topics?.overdue() ?? null;
    if (world.failure !== null || overdue() === null) return;
    const endMs = world.nowMs + RETENTION_WAIT_MS;
    let calls = 0;
    this.#dozeUntil(() => world.nowMs >= endMs || (++calls % STEPS_PER_COUNT === 0 && overdue() === null), "retention");
    world.check(overdue() === null, () => `${overdue()}, although the cluster is idle`);
  }

  /** Checks that every stream with a TTL expires once clients stop using it. */
  #checkExpired(): void {
    const world = this.#world;
    const isDying = [...this.#checker.incarnations()].some(({ settings, removedMs }) => settings.ttlSeconds !== null && removedMs === null);
    if (world.failure !== null || !isDying) return;
    const isLeft = ({ settings, removedMs }: StreamIncarnation) =>
      removedMs === null && settings.ttlSeconds !== null && settings.ttlSeconds <= 60n;
    const left = () => [...this.#checker.incarnations()].filter(isLeft);
    const epochOf = ({ streamId }: StreamIncarnation) => this.#checker.state.streamById(streamId)?.streamEpoch;
    // As streams expire, the balancer moves others, and each release extends the deadline by the transfer time plus a full TTL.
    for (let waits = 0, haveMoved = true; haveMoved && waits < EXPIRY_WAITS_MAX; waits++) {
      const endMs = world.nowMs + EXPIRY_WAIT_MS;
      const epochs = new Map(left().map((incarnation) => [incarnation.streamId, epochOf(incarnation)]));
      let calls = 0;
      this.#dozeUntil(() => world.nowMs >= endMs || (++calls % STEPS_PER_COUNT === 0 && left().length === 0), "idle time");
      haveMoved = left().length > 0 && left().every((incarnation) => epochOf(incarnation) !== epochs.get(incarnation.streamId));
    }
    for (const incarnation of this.#checker.incarnations()) {
      world.check(!isLeft(incarnation), () => `${incarnation.name} (id ${incarnation.streamId}) never expired`);
      this.#model.checkExpiry(incarnation);
    }
  }
}
