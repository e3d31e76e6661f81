/**
 * One run, from a seed to a verdict. Three parts: load and faults until enough was done; then the faults
 * end and everything must settle; then everything is read back three times, through the node that lives,
 * through one that comes after a crash, and, its WAL gone, through the data objects alone.
 */
import { messageOf } from "../../src/lib/errors.ts";
import { checkInvariants } from "../support/state-invariants.ts";
import { Neighbour } from "./actors/neighbour.ts";
import { LogChecker } from "./checkers/log-checker.ts";
import { OwnershipChecker } from "./checkers/ownership-checker.ts";
import { Client } from "./clients/client.ts";
import { Requests } from "./clients/requests.ts";
import type { Stage } from "./clients/stage.ts";
import { CLUSTER_ID, Cluster, type NodeFactory } from "./cluster/cluster.ts";
import type { SimNode } from "./cluster/sim-node.ts";
import type { LifeFacts } from "./model/life-facts.ts";
import { Model } from "./model/model.ts";
import { castActors, drawPlans } from "./scenario/cast.ts";
import { loseDatabase } from "./scenario/database-loss.ts";
import type { SimulationOptions } from "./scenario/options.ts";
import { forbidRealWorld } from "./world/forbidden.ts";
import { World } from "./world/world.ts";

/** True time that the main part, and each step of the end, may take. */
const MAIN_LIMIT_MS = 4 * 3_600_000;
const STEP_LIMIT_MS = 60 * 60_000;
/** A page of hundreds of small objects, none of them cached, takes its time. */
const PAGE_PATIENCE_MS = 5 * 60_000;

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

/** Runs a seed. Synchronous but for rejections that nobody handled, which are gathered afterwards. */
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
  const restore = forbidRealWorld();
  const run = new Run(world, options, makeNode);
  try {
    run.play();
  } catch (error) {
    world.record(error);
  } finally {
    restore();
    run.dispose();
  }
  await new Promise((resolve) => setTimeout(resolve, 0));
  process.off("unhandledRejection", onUnhandled);
  if (unhandled.length > 0) world.record(new Error(`a rejection that nobody handled: ${messageOf(unhandled[0])}`, { cause: unhandled[0] }));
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

/** Operations are counted every so many steps. */
const STEPS_PER_COUNT = 32;
/** And the nodes' states compared. */
const STEPS_PER_COMPARISON = 512;
/** How far the view of a node may be behind the log where nothing is wrong, and nothing has been for a while. */
const LIST_LAG_MS = 5000;
/** Calls of the time before may be waited for so long. */
const CALM_MS = 15_000;
/** Clients rest so long between two acts when they have done twice the operations of the run. */
const REST_MS = 4000;
/** Behind the last fault and the failover limit nodes have something to do for about so long. */
const HEALING_MS = 3000;
/** Twice the longest sliding life, and time to look. */
const EXPIRY_WAIT_MS = 150_000;
/** Of those, one after the other, for streams that moved: what keeps moving must not live for ever. */
const EXPIRY_WAITS_MAX = 3;

class Run {
  readonly #world: World;
  readonly #options: SimulationOptions;
  readonly #cluster: Cluster;
  readonly #checker: LogChecker;
  readonly #model: Model;
  readonly #stage: Stage;
  #neighbour: Neighbour | null = null;
  /** True time at which the faults ended. */
  #calmSinceMs = Number.POSITIVE_INFINITY;

  constructor(world: World, options: SimulationOptions, makeNode: NodeFactory) {
    this.#world = world;
    this.#options = options;
    const cluster = new Cluster(world, options, (made) => (place) => makeNode(made, options, this.#checker, place));
    this.#cluster = cluster;
    this.#checker = new LogChecker(world, cluster.database, cluster.bucket, CLUSTER_ID, cluster.databaseService);
    // Any node lists what its view holds, and one that is cut off from the database may hold what is long over.
    const listLagMs = (): number => {
      if (options.cluster === null) return 0;
      return world.nowMs - this.#calmSinceMs > CALM_MS ? LIST_LAG_MS : Number.POSITIVE_INFINITY;
    };
    this.#model = new Model(world, this.#checker, listLagMs);
    const ownership = new OwnershipChecker(world, this.#checker);
    const client = new Client(world, cluster, (answer) => ownership.note(answer));
    const requests = new Requests(world, client, this.#model);
    const plans = drawPlans(options, world.prng.branch("plans"));
    this.#stage = { world, model: this.#model, requests, plans, isOver: false, patience: 1, restMs: 0, rushAtMs: Number.NEGATIVE_INFINITY };
  }

  dispose(): void {
    this.#cluster.database.close();
  }

  play(): void {
    const world = this.#world;
    const { trace } = world;
    const { founders } = this.#cluster;
    for (const node of founders) node.run();
    this.#untilUp("the first start", founders);
    world.faultsOn = true;
    const actors = castActors(this.#stage, this.#cluster, this.#checker, this.#options);
    this.#beginNeighbour();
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
    // Asked at each step, counted at some.
    let asked = 0;
    const isEnough = (): boolean => {
      if (++asked % STEPS_PER_COUNT !== 0) return false;
      if (asked % STEPS_PER_COMPARISON === 0) this.#checkStates();
      const surplus = operations() / this.#options.operations - 1;
      if (!this.#options.isTireless) this.#stage.restMs = Math.max(0, surplus) * REST_MS;
      // What a long pause does to the others shows only while they are under load.
      const isPaused = this.#options.cluster !== null && this.#cluster.nodes.some(({ process }) => process?.isPaused === true);
      return !isPaused && this.#stage.patience === 1 && surplus >= 0 && crashes() >= this.#options.crashesMin;
    };
    world.runUntil(isEnough, MAIN_LIMIT_MS, "the main part");
    this.#stage.isOver = true;
    world.faultsOn = false;
    this.#calmSinceMs = world.nowMs;
    this.#cluster.heal();
    const healedMs = world.nowMs + (this.#options.cluster?.failoverTimeoutMs ?? 0) + HEALING_MS;
    world.runUntil(() => acting === 0 || world.nowMs > healedMs, STEP_LIMIT_MS, "the healing");
    this.#dozeUntil(() => acting === 0, "the actors' end");
    this.#cluster.heal();
    if (this.#options.cluster !== null) this.#cluster.runAll();
    this.#untilUp("the end");
    this.#readBack("through the node that lives");
    for (const node of this.#cluster.nodes) node.crash("kill", "end of the run");
    this.#untilUp("a crash at the end");
    this.#readBack("after a crash");
    if (this.#options.settling === "early") this.#settleStore();
    this.#endNeighbour();
    if (this.#options.isMirrored && world.failure === null) {
      loseDatabase({ stage: this.#stage, cluster: this.#cluster, checker: this.#checker, options: this.#options });
      for (const node of this.#cluster.nodes) node.run();
      this.#untilUp("a restore");
      this.#readBack("through a restored database");
    }
    this.#restartWithoutWal();
    this.#readBack("through the data objects alone");
    this.#checkExpired();
    if (this.#options.settling === "late") this.#settleStore();
    checkInvariants(this.#checker.state);
  }

  #untilUp(after: string, nodes: readonly SimNode[] = this.#cluster.nodes): void {
    // A start that waits for nothing yet is no event.
    if (this.#options.cluster !== null) this.#world.scheduler.schedule(0, "nodes start", () => {});
    this.#world.runUntil(() => nodes.every((node) => node.isUp), STEP_LIMIT_MS, `ready after ${after}`);
  }

  /** For minutes without faults and clients, in which nearly every step would be a poll that finds nothing. */
  #dozeUntil(isDone: () => boolean, what: string): void {
    this.#world.scheduler.isDozing = true;
    this.#world.runUntil(isDone, STEP_LIMIT_MS, what);
    this.#world.scheduler.isDozing = false;
  }

  /** All nodes' states are what the log makes, at whatever index each of them is. */
  #checkStates(): void {
    for (const node of this.#cluster.nodes) node.built?.checkState();
  }

  /** Reads every stream whole and holds the result against everything known. */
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
      this.#checker.checkLiveObjects();
      checkInvariants(this.#checker.state);
      this.#checkStates();
      isDone = true;
    };
    world.spawn(read());
    world.runUntil(() => isDone, STEP_LIMIT_MS, `reading back ${how}`);
  }

  /** Null: there is no such stream, which the model has checked. Anything else is tried again. */
  async #readWhole(name: string) {
    for (let tries = 0; tries < 20; tries++) {
      const page = await this.#stage.requests.readWhole(name, PAGE_PATIENCE_MS);
      if (page !== null) return page;
      const head = await this.#stage.requests.head(name);
      if (head.kind === "refused" && (head.error.code === "not_found" || head.error.code === "gone")) return null;
      await this.#world.scheduler.sleep(500, "read back again");
    }
    throw this.#world.failed(`${name} cannot be read, though all faults have ended`);
  }

  #beginNeighbour(): void {
    if (!this.#options.hasNeighbour) return;
    this.#neighbour = new Neighbour(this.#stage, this.#cluster.database, this.#cluster.bucket, this.#checker);
    this.#world.spawn(
      this.#neighbour.run().finally(() => {
        this.#neighbour = null;
      }),
    );
  }

  #endNeighbour(): void {
    if (this.#world.failure !== null) return;
    this.#neighbour?.leave();
    this.#world.runUntil(() => this.#neighbour === null, STEP_LIMIT_MS, "the neighbour's end");
  }

  /** Left to themselves, the nodes clean up: then the store holds what is known, and nothing else. */
  #settleStore(): void {
    const world = this.#world;
    if (world.failure !== null) return;
    const { store } = this.#checker;
    let asked = 0;
    let left: string | null = "not looked at yet";
    const isSettled = (): boolean => {
      if (++asked % STEPS_PER_COUNT === 0) left = store.unsettled;
      return left === null;
    };
    this.#dozeUntil(isSettled, "the store to settle");
    world.trace.note(`the store has settled, but for ${left}`);
    if (left === null) store.checkSettled();
  }

  /** A graceful stop uploads everything; then the WAL is not needed any more. */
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

  /** Nobody touches anything any more: what can expire does. */
  #checkExpired(): void {
    const world = this.#world;
    const isDying = [...this.#checker.lives()].some(({ settings, removedMs }) => settings.ttlSeconds !== null && removedMs === null);
    if (world.failure !== null || !isDying) return;
    const isLeft = ({ settings, removedMs }: LifeFacts) => removedMs === null && settings.ttlSeconds !== null && settings.ttlSeconds <= 60n;
    const left = () => [...this.#checker.lives()].filter(isLeft);
    const epochOf = ({ streamId }: LifeFacts) => this.#checker.state.streamById(streamId)?.streamEpoch;
    // As streams go the balancer moves others, and a release gives each the time of its transfer and a whole TTL anew.
    for (let waits = 0, haveMoved = true; haveMoved && waits < EXPIRY_WAITS_MAX; waits++) {
      const endMs = world.nowMs + EXPIRY_WAIT_MS;
      const epochs = new Map(left().map((facts) => [facts.streamId, epochOf(facts)]));
      let asked = 0;
      this.#dozeUntil(() => world.nowMs >= endMs || (++asked % STEPS_PER_COUNT === 0 && left().length === 0), "idle time");
      haveMoved = left().length > 0 && left().every((facts) => epochOf(facts) !== epochs.get(facts.streamId));
    }
    for (const facts of this.#checker.lives()) {
      world.check(!isLeft(facts), () => `${facts.name} (id ${facts.streamId}) never expired`);
      this.#model.checkExpiry(facts);
    }
  }
}
