/**
 * A node id on its host, with a supervisor that runs at most one incarnation at a time and restarts it when it ends. The host's
 * disk and clock outlive the incarnations.
 */
import { messageOf } from "../../../src/lib/errors.ts";
import type { SimDisk } from "../backends/sim-disk.ts";
import type { Serving } from "../clients/client.ts";
import type { Prng } from "../world/prng.ts";
import { type DeathKind, SimProcess } from "../world/process.ts";
import type { HostTime } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import type { BuildNode, BuiltNode } from "./build-node.ts";

/** After this many consecutive failed starts, the supervisor backs off linearly. */
const STARTS_BEFORE_BACKOFF = 10;
const BACKOFF_STEP_MS = 500;

export class SimNode {
  readonly #prng: Prng;
  #startCount = 0;
  /** The number of the last incarnation that became ready. */
  #lastReadyStart = 0;
  #process: SimProcess | null = null;
  #built: BuiltNode | null = null;
  #isReady = false;
  #isStopping = false;
  /** While false, the supervisor does not restart the node. */
  isWanted = false;

  constructor(
    private readonly world: World,
    readonly nodeId: number,
    readonly host: HostTime,
    readonly disk: SimDisk,
    private readonly build: BuildNode,
    /** Draws the delay before a restart, or null for no restart. */
    private readonly drawRestartMs: (prng: Prng) => number | null,
  ) {
    this.#prng = world.prng.branch(`node ${nodeId}`);
  }

  /** True if the node was started at least once. */
  get hasRun(): boolean {
    return this.#startCount > 0;
  }

  /** The current process, or null if there is none. */
  get process(): SimProcess | null {
    return this.#process;
  }

  get isUp(): boolean {
    return this.#process !== null && this.#isReady && !this.#process.isPaused;
  }

  get built(): BuiltNode | null {
    return this.#built;
  }

  /** Also available during recovery, when the node itself rejects the requests that it cannot serve yet. */
  serving(): Serving | null {
    const process = this.#process;
    const built = this.#built;
    const service = built?.service ?? null;
    const topics = built?.topics ?? null;
    const groups = built?.groups ?? null;
    const queues = built?.queues ?? null;
    const subscriptions = built?.subscriptions ?? null;
    const payloads = built?.payloads ?? null;
    const files = built?.files ?? null;
    if (process === null || built === null || service === null || topics === null || groups === null) return null;
    if (queues === null || subscriptions === null || payloads === null || files === null || built.peers === null) return null;
    return { process, service, topics, groups, queues, subscriptions, payloads, files, peers: built.peers, built };
  }

  /** Starts the node and keeps it running. */
  run(): void {
    this.isWanted = true;
    if (this.#process === null) this.#start();
  }

  crash(kind: DeathKind, why: string): void {
    const process = this.#process;
    if (process === null) return;
    this.world.trace.note(`${process.name} dies by ${kind}: ${why}`);
    this.world.trace.count(`crash ${kind}`);
    this.#end(kind);
  }

  /** Stops the node gracefully. The supervisor restarts it if `isWanted` is set. */
  async stop(): Promise<void> {
    const process = this.#process;
    const built = this.#built;
    if (process === null || built === null || !this.#isReady || this.#isStopping) return;
    this.#isStopping = true;
    this.world.trace.count("stop graceful");
    await built.stop().catch((error: unknown) => this.world.trace.note(`${process.name} failed to stop: ${messageOf(error)}`));
    if (!process.isDead) this.#end("kill");
  }

  #start(): void {
    if (this.#process !== null || !this.isWanted) return;
    this.#startCount += 1;
    const process = new SimProcess(`node ${this.nodeId}, life ${this.#startCount}`, this.world.scheduler);
    this.#process = process;
    this.#isReady = false;
    this.#isStopping = false;
    this.world.trace.note(`${process.name} starts`);
    const built = this.build({ world: this.world, process, nodeId: this.nodeId, host: this.host, disk: this.disk });
    this.#built = built;
    built.start().then(
      () => {
        if (process.isDead) return;
        this.#isReady = true;
        this.#lastReadyStart = this.#startCount;
        this.world.trace.note(`${process.name} is ready`);
      },
      (error: unknown) => this.#ended(process, error),
    );
    built.stopped.then(({ error }) => this.#ended(process, error)).catch((error: unknown) => this.world.record(error));
  }

  /** Handles a process that failed to start or stopped on its own. */
  #ended(process: SimProcess, error: unknown): void {
    if (process.isDead || this.#isStopping) return;
    this.world.trace.note(`${process.name} stops on its own: ${messageOf(error)}`);
    this.world.trace.count("node stopped on its own");
    this.#built?.checkEnd(error);
    // Delay the exit, so that responses sent while the process shuts down are checked too.
    this.#isStopping = true;
    this.world.scheduler.schedule(this.#prng.below(1000), `${process.name} exits`, () => {
      if (!process.isDead) this.#end("kill");
    });
  }

  #end(kind: DeathKind): void {
    const process = this.#process;
    if (process === null) return;
    process.die(kind);
    if (kind === "power_loss") this.disk.losePower();
    if (this.disk.lockHolder === process) this.disk.lockHolder = null;
    this.#process = null;
    this.#built = null;
    this.#isReady = false;
    if (!this.isWanted) return;
    const restartMs = this.drawRestartMs(this.#prng);
    if (restartMs === null) return;
    const backoffMs = Math.max(0, this.#startCount - this.#lastReadyStart - STARTS_BEFORE_BACKOFF) * BACKOFF_STEP_MS;
    this.world.scheduler.schedule(restartMs + backoffMs, `node ${this.nodeId} is started again`, () => this.#start());
  }
}
