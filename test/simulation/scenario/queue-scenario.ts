/** The part of a run that concerns a queue: its actors, and the checks after the faults have ended. */

import { Coordinator } from "../../../src/services/queues/coordinator/coordinator.ts";
import { queueStreamName } from "../../../src/services/queues/definitions/queue-service.ts";
import { defaultDeadLetters, QUEUE_HISTORY_MAX, SCHEDULE_EVERY_MS } from "../../../src/wire/queue-settings.ts";
import { ConversationStage } from "../actors/conversations/conversation-stage.ts";
import { FamilyStage } from "../actors/families/family-stage.ts";
import { CoordinatorMover } from "../actors/groups/coordinator-mover.ts";
import { FairSwitcher } from "../actors/queues/fair-switcher.ts";
import { JobOperator } from "../actors/queues/job-operator.ts";
import { KeyPauser } from "../actors/queues/key-pauser.ts";
import { ManyQueueWorker } from "../actors/queues/many-queue-worker.ts";
import { QueueKeeper } from "../actors/queues/queue-keeper.ts";
import { Sender } from "../actors/queues/sender.ts";
import { SideQueueKeeper } from "../actors/queues/side-queue-keeper.ts";
import { SourceGroup } from "../actors/queues/source-group.ts";
import { QueueWorker } from "../actors/queues/worker.ts";
import { PeerPartitioner } from "../actors/topics/peer-partitioner.ts";
import { ConversationChecker } from "../checkers/conversation-checker.ts";
import { FairnessChecker } from "../checkers/fairness-checker.ts";
import { KeyLimitChecker } from "../checkers/key-limit-checker.ts";
import { OutcomeChecker } from "../checkers/outcome-checker.ts";
import { QueueChecker } from "../checkers/queue-checker.ts";
import { Operator } from "../clients/operator.ts";
import { QueueRequests } from "../clients/queue-requests.ts";
import { SharedReceives } from "../clients/shared-receives.ts";
import type { Actor } from "../clients/stage.ts";
import { watchStoredIds } from "../clients/unused-responses.ts";
import { delayEndings } from "../cluster/delay-endings.ts";
import { hastenDeferral } from "../cluster/hasten-deferral.ts";
import { hastenUpkeep } from "../cluster/hasten-upkeep.ts";
import { watchEarlyJobs } from "../cluster/watch-early-jobs.ts";
import { patchMethod } from "../variants/patch-method.ts";
import { ConversationScenario } from "./conversation-scenario.ts";
import { FamilyScenario } from "./family-scenario.ts";
import { QUEUE, QUEUE_SOURCE, type QueueNames, type QueueOptions, sideQueueNames, tracksKeys } from "./queue-options.ts";
import { StepScenario } from "./step-scenario.ts";
import type { TopicScenarioDeps } from "./topic-scenario.ts";

/** How far a node's estimate of the database's clock may be off, apart from the steps of that clock. */
const CLOCK_ESTIMATE_MS = 1000;
/** Without faults, a queue that delivers nothing for this long is stuck. It is several times the longest lease and delay. */
const STUCK_MS = 180_000;
const PARTITION_EVERY_MS = 30_000;

export class QueueScenario {
  /** Undoes the patches that make snapshots, upkeeps and deferred jobs frequent, and endings slow, and those that only watch. */
  readonly dispose: () => void;
  readonly #requests: QueueRequests;
  readonly #sides: readonly QueueRequests[];
  readonly #steps: StepScenario;
  /** If there is one, its queues take the place of the others. */
  readonly #special: FamilyScenario | ConversationScenario | null;
  readonly #clockErrorMs: () => number;
  #isDrained = false;

  constructor(
    private readonly deps: TopicScenarioDeps,
    private readonly options: QueueOptions,
  ) {
    const { stage, cluster, checker } = deps;
    const { world } = stage;
    const { database } = cluster;
    const aheadMs = () => database.nowMs() - world.nowMs;
    const firstAheadMs = aheadMs();
    // The steps forward are the net change plus the steps back.
    this.#clockErrorMs = () => CLOCK_ESTIMATE_MS + 2 * database.setBackMs + aheadMs() - firstAheadMs;
    this.#requests = this.#requestsFor({ queue: QUEUE, source: QUEUE_SOURCE }, "m");
    this.#sides = Array.from({ length: options.sideQueues }, (_, at) => this.#requestsFor(sideQueueNames(at), `side ${at} m`));
    const patienceMs = (): number => STUCK_MS + this.#clockErrorMs();
    this.#steps = new StepScenario(deps, options, this.#requests, patienceMs);
    this.#special = this.#createSpecialScenario(patienceMs);
    const restoreLoad = patchMethod(Coordinator, "load", (load) => async (coordinatorDeps, streamName, loadOptions) => {
      if ((checker.state.streamByName(streamName)?.startOffset ?? 0) > 0) world.trace.count("queue loaded from a snapshot");
      const coordinator = await load(coordinatorDeps, streamName, loadOptions);
      coordinator.log.snapshotAfterBytes = options.snapshotAfterBytes;
      return coordinator;
    });
    const restoreUpkeep = options.hastensUpkeep ? hastenUpkeep(world) : null;
    const restoreEndings = options.hasChildren === true && options.hastensUpkeep ? delayEndings(world) : null;
    const restoreDeferral = hastenDeferral(options.entriesPerKey, (kind) => world.trace.count(kind));
    const unwatchEarlyJobs = watchEarlyJobs(world);
    const unwatchIds = watchStoredIds(world);
    this.dispose = () => {
      unwatchIds();
      unwatchEarlyJobs();
      restoreDeferral();
      restoreLoad();
      restoreUpkeep?.();
      restoreEndings?.();
    };
  }

  createActors(): readonly Actor[] {
    const { stage, cluster, checker } = this.deps;
    const { options } = this;
    const queues = [this.#requests, ...this.#sides];
    const actors: Actor[] = this.#special?.createActors() ?? [
      new JobOperator(stage, options.thinkMs * 2, this.#requests),
      new QueueKeeper(this.deps, options, this.#requests),
      ...Array.from({ length: options.senders }, (_, at) => new Sender(stage, `sender ${at}`, options, this.#requests)),
      ...Array.from({ length: options.workers }, (_, at) => new QueueWorker(stage, `queue worker ${at}`, options, this.#requests)),
      ...this.#steps.createActors(),
      ...this.#createSideActors(),
      ...(options.fairness === "toggled" ? queues.map((requests) => new FairSwitcher(stage, options.thinkMs * 20, requests)) : []),
      ...(options.pausesKeys && tracksKeys(options) ? [new KeyPauser(stage, options, this.#requests)] : []),
      ...(options.hasGroup ? [new SourceGroup(this.deps, options.thinkMs * 20)] : []),
    ];
    const { nodes, peers } = cluster;
    if (nodes.length === 1) return actors;
    actors.push(new PeerPartitioner(stage, "peer partitioner of the queue", PARTITION_EVERY_MS, peers, nodes.length));
    if (options.moveEveryMs === null || this.#special !== null) return actors;
    const operator = new Operator(stage.world, nodes);
    for (const { names } of queues) {
      const name = queueStreamName(names.queue);
      const label = names.queue === QUEUE ? "move of a queue" : `move of the queue ${names.queue}`;
      actors.push(new CoordinatorMover(stage, options.moveEveryMs, name, operator, nodes.length, checker.cluster, label));
    }
    return actors;
  }

  #createSpecialScenario(patienceMs: () => number): FamilyScenario | ConversationScenario | null {
    const { deps, options } = this;
    if (options.hasChildren === true) return new FamilyScenario(new FamilyStage(deps, options, this.#requests), patienceMs);
    if (options.hasConversations !== true) return null;
    const checker = new ConversationChecker(deps.stage.world, this.#clockErrorMs);
    return new ConversationScenario(new ConversationStage(deps, options, this.#requests, checker), patienceMs);
  }

  #requestsFor(names: QueueNames, labelPrefix: string): QueueRequests {
    const { stage, client, checker } = this.deps;
    const { world } = stage;
    const { settings, fairness } = this.options;
    const clockErrorMs = this.#clockErrorMs;
    const isDeadLetterStream = (streamId: number) => checker.state.streamById(streamId)?.name === defaultDeadLetters(names.source);
    const queueChecker = new QueueChecker({ world, labelPrefix, settings, clockErrorMs, isDeadLetterStream });
    const outcomes = new OutcomeChecker(world, clockErrorMs);
    const keyLimits = new KeyLimitChecker(world, settings, clockErrorMs);
    return new QueueRequests(world, client, names, queueChecker, outcomes, new FairnessChecker(world, fairness === "on"), keyLimits);
  }

  /** Only the workers of many queues serve the side queues. The two list the queues in opposite orders. */
  #createSideActors(): readonly Actor[] {
    if (this.#sides.length === 0) return [];
    const { stage, client } = this.deps;
    const { options } = this;
    const queues = [this.#requests, ...this.#sides];
    const workers = [queues, queues.toReversed()].map(
      (listed, at) => new ManyQueueWorker(stage, `worker ${at} of many queues`, options, new SharedReceives(stage.world, client, listed)),
    );
    const keepersAndSenders = this.#sides.flatMap((side) => [
      new SideQueueKeeper(stage, options, side),
      new Sender(stage, `sender of ${side.names.queue}`, options, side),
    ]);
    return [...keepersAndSenders, ...workers];
  }

  /** Acknowledges all that is left, including the dead letters, and then checks that nothing is lost. */
  async drain(): Promise<void> {
    if (this.#special !== null) {
      await this.#special.drain();
      this.#isDrained = true;
      return;
    }
    for (const side of this.#sides) if (side.isCreated) await this.#drainQueue(side);
    if (!this.#requests.isCreated) return;
    await this.#drainQueue(this.#requests);
    await this.#steps.drain();
    this.#isDrained = true;
  }

  async #drainQueue(requests: QueueRequests): Promise<void> {
    const { world } = this.deps.stage;
    const { queue } = requests.names;
    let isTicking = requests === this.#requests && this.options.tickEveryMs !== null;
    // A node that wrongly remembers the queue as empty would make these receives get nothing.
    const shared = this.#sides.length > 0 ? new SharedReceives(world, this.deps.client, [requests]) : null;
    for (let sinceMs = world.nowMs; ; await world.scheduler.sleep(100, "the queue drains")) {
      // A delete would also cancel a tick that is being sent.
      isTicking &&= !(await requests.schedule(SCHEDULE_EVERY_MS.maximum));
      const deliveries = await (shared?.receive({ max: 100, waitMs: 2000 }) ?? requests.receive(100, 2000));
      if (deliveries.length > 0) {
        await requests.settle(deliveries.map((delivery) => [delivery, "ack"]));
        sinceMs = world.nowMs;
        continue;
      }
      const response = await requests.ask("describe", "", async (queues) => {
        await queues.redrive(queue);
        return queues.describe(queue);
      });
      if (response.kind === "value") {
        const { ready, leased, delayed, dead, lost, stalled } = response.value;
        world.check(lost === 0, () => `the queue has lost ${lost} messages`);
        const isTickDue = isTicking || requests.checker.hasUndeliveredTick;
        if (ready + leased + delayed + dead === 0 && !isTickDue && stalled === null) break;
      }
      const isPatient = world.nowMs - sinceMs < STUCK_MS + this.#clockErrorMs();
      world.check(isPatient, () => `the queue ${queue} is stuck, though all faults have ended: ${JSON.stringify(response)}`);
    }
    requests.checker.checkAllAcknowledged();
    await this.#checkHistory(requests);
  }

  async #checkHistory(requests: QueueRequests): Promise<void> {
    const { world } = this.deps.stage;
    for (const sinceMs = world.nowMs; ; await world.scheduler.sleep(100, "the queue's history is read")) {
      const history = await requests.ask("history", "", (queues) => queues.jobs(requests.names.queue).listEnded(null, QUEUE_HISTORY_MAX));
      if (history.kind === "value") return requests.outcomes.checkHistory(requests.checker.messages, history.value.jobs);
      world.check(world.nowMs - sinceMs < STUCK_MS, () => `the history cannot be read: ${JSON.stringify(history)}`);
    }
  }

  /** Checks that no acknowledged message comes back. */
  async readBack(): Promise<void> {
    if (this.#isDrained) await this.drain();
  }
}
