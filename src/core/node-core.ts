/**
 * A node without its sockets: metadata log, engine and streams, joined over the seams that it is given.
 * The product and the simulator run the same one.
 *
 * ```
 *  open ─▶ start ─▶ serving ─▶ stop
 *            └─────────┴─────────┴──▶ abandon, by order or when the node fails by itself
 * ```
 *
 * `open` loads the metadata, and nothing is written. `start` registers and recovers what earlier lives of this node left
 * (`startup.ts`); then the background loops begin, and the node serves. `stop` uploads everything and ends the
 * registration. `abandon` gives up as a crash would: the next life recovers.
 */

import type { Engine } from "../engine/engine.ts";
import type { BlockCache } from "../engine/read/block-cache.ts";
import type { RecoveryProgress } from "../engine/recovery/self-recovery.ts";
import type { BackgroundLoop } from "../lib/async/background-loop.ts";
import { backOffMs } from "../lib/async/backoff.ts";
import { settlesWithin, sleep } from "../lib/clock.ts";
import { isPicoError, messageOf, PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { OWNER_SILENCE_MS, PROPOSAL_RETRY_MAX_MS, PROPOSAL_RETRY_MIN_MS } from "../lib/limits.ts";
import type { LoopFigures } from "../lib/telemetry/loop-stats.ts";
import { retryLog } from "../lib/telemetry/retry-log.ts";
import type { Addresses, Outcome } from "../metadata/commands/command.ts";
import { isLostHistory } from "../metadata/log/tailer.ts";
import type { NodeLoad } from "../metadata/membership/heartbeat-payload.ts";
import { MetadataLog } from "../metadata/metadata-log.ts";
import type { Mirror } from "../mirror/mirror.ts";
import { Balancer } from "../ownership/balancer.ts";
import { ClusterHistory } from "../ownership/cluster-history.ts";
import type { Failover } from "../ownership/failover.ts";
import type { OwnerLiveness } from "../ownership/owner-liveness.ts";
import type { Router } from "../ownership/router.ts";
import { Transfers } from "../ownership/transfers.ts";
import { ViewRouter } from "../ownership/view-router.ts";
import type { AnswerGate } from "../streams/ownership-gate.ts";
import { CommittedReads } from "../streams/service/committed-reads.ts";
import { Streams } from "../streams/service/streams.ts";
import { createUnits, type NodeUnits } from "./components.ts";
import { createFenceNoticeWatch } from "./fence-notice.ts";
import type { NodeCoreComponents } from "./options.ts";
import { NodeStart, type StartPhase } from "./startup.ts";
import { StoreMaintenance } from "./store-maintenance.ts";
import { createAnswerGate, createFailover, createWaiterProof } from "./takeover.ts";

/** How long a node whose database lost commands tries to leave word of them before it ends. */
export const LOST_HISTORY_MARK_MS = 5000;

export type NodePhase = StartPhase | "serving" | "stopping" | "stopped";

export class NodeCore {
  readonly metadata: MetadataLog;
  /** The copy of the command log in the store; null: there is none. */
  readonly mirror: Mirror | null;
  readonly engine: Engine;
  readonly blockCache: BlockCache;
  readonly streams: Streams;
  readonly committed: CommittedReads;
  readonly router: Router;
  readonly liveness: OwnerLiveness;
  /** What answers pass that tell what this node knows as an owner. */
  readonly gate: AnswerGate;
  /** Of other nodes. */
  readonly failover: Failover;
  /** What became of nodes and streams since the start, for operators. */
  readonly history: ClusterHistory;
  readonly maintenance: StoreMaintenance;
  /** Resolves when the node had to stop by itself, and has left word of a history that its database lost; with the reason. */
  readonly failed: Promise<unknown>;
  readonly #units: NodeUnits;
  readonly #start: NodeStart;
  readonly #transfers: Transfers;
  readonly #fenceNoticeWatch: BackgroundLoop;
  /** Work of a node that serves. */
  readonly #loops: readonly Pick<BackgroundLoop, "start" | "stop" | "record">[];
  /** Registrations whose streams are served here, by `formatRegistration`. */
  readonly #own = new Set<string>();
  /** Its reason is what ended the node by itself; null where it was told to stop. */
  readonly #stopping: AbortController;
  /** Behind the start; null before. */
  #phase: Exclude<NodePhase, StartPhase> | null = null;

  /** Loads the metadata. Rejects with `corrupt` or `incompatible` where it cannot be trusted, and as the database does. */
  static async open(components: NodeCoreComponents): Promise<NodeCore> {
    const { sql, clock, random, log } = components;
    const { promise: failed, resolve: onFatal } = Promise.withResolvers<unknown>();
    const metadata = await MetadataLog.open({ store: sql, clock, random, logger: log, onFatal });
    const stopping = new AbortController();
    return new NodeCore(createUnits(components, { metadata, stopping: stopping.signal, onFatal }), stopping, failed);
  }

  private constructor(units: NodeUnits, stopping: AbortController, failed: Promise<unknown>) {
    const { clock, log, metadata, mirror, engine, blockCache, ids, settings, onFatal } = units;
    const isAllowed = () => metadata.isLeaseHeld && this.isReady;
    const isOwn = (name: RegistrationName) => this.#own.has(formatRegistration(name));
    const silentForMs = (name: RegistrationName) => metadata.heartbeatWatch?.silentForMs(name) ?? 0;
    const isSelf = (name: RegistrationName) => sameRegistration(name, metadata.registration);
    const isHeard = (name: RegistrationName) => silentForMs(name) < OWNER_SILENCE_MS;
    this.liveness = {
      silentForMs,
      isServing: (name) => (isSelf(name) ? this.isReady : isHeard(name) && metadata.heartbeatWatch?.isServing(name) === true),
      takesStreams: (name) => (isSelf(name) ? this.#takesStreams : isHeard(name) && metadata.heartbeatWatch?.takesStreams(name) === true),
    };
    this.#units = units;
    this.#stopping = stopping;
    // From the first sign that the node is over nothing is acknowledged any more.
    this.failed = failed.then(async (error) => {
      stopping.abort(error);
      this.abandon();
      if (isLostHistory(error)) await this.#markLostHistory();
      return error;
    });
    this.metadata = metadata;
    this.mirror = mirror;
    this.engine = engine;
    this.blockCache = blockCache;
    this.maintenance = new StoreMaintenance(units, isAllowed);
    this.gate = createAnswerGate(units);
    this.failover = createFailover(units);
    this.history = new ClusterHistory(metadata);
    this.streams = new Streams({ clock, log, metadata, engine, ids, isOwn, gate: this.gate, takesStreams: this.liveness.takesStreams });
    this.committed = new CommittedReads(metadata, engine);
    this.router = new ViewRouter({
      metadata,
      clock,
      nodeId: settings.nodeId,
      mode: settings.routing ?? "redirect",
      isOwn,
      isInUse: (name) => this.streams.isInUse(name),
      liveness: this.liveness,
    });
    this.#transfers = new Transfers({
      clock,
      log,
      metadata,
      liveness: this.liveness,
      release: (streamIds) => this.streams.release(streamIds),
      onFatal,
    });
    this.#fenceNoticeWatch = createFenceNoticeWatch(units);
    this.#loops = [
      this.failover,
      createWaiterProof(units, this.gate, this.streams),
      this.#fenceNoticeWatch,
      ...this.maintenance.loops,
      ...this.#transfers.loops,
      new Balancer({ clock, log, metadata, liveness: this.liveness, isAllowed, onFatal }).loop,
    ];
    this.#start = new NodeStart(units, (name) => this.#own.add(formatRegistration(name)));
  }

  get phase(): NodePhase {
    return this.#phase ?? this.#start.phase;
  }

  get isReady(): boolean {
    return this.#phase === "serving";
  }

  get #takesStreams(): boolean {
    return this.isReady && this.engine.isHealthy;
  }

  /** Of earlier lives of this node, in its start; null: there was none. */
  get recovery(): RecoveryProgress | null {
    return this.#start.formerLives.progress;
  }

  /** Other nodes are live, as far as this one knows. */
  get hasPeers(): boolean {
    const { view, registration } = this.metadata;
    for (const { name, state } of view.registrations()) if (state === "live" && !sameRegistration(name, registration)) return true;
    return false;
  }

  /** What its heartbeats tell. */
  get load(): NodeLoad {
    const { backlogBytes, durableNumber } = this.engine;
    return {
      isServing: this.isReady,
      takesStreams: this.#takesStreams,
      openStreams: this.streams.sessionCount,
      backlogBytes,
      durableNumber,
    };
  }

  /** All background loops that run or have run. */
  get loops(): readonly LoopFigures[] {
    const own = this.metadata.registration === null ? [] : this.#loops.map((loop) => loop.record);
    return [...this.metadata.loops, ...this.engine.loops, ...this.streams.loops, ...(this.mirror?.loops ?? []), ...own];
  }

  /** Resolves when the node serves. Rejects where it never will: `fenced_node`, `corrupt`, `incompatible`; or when it is stopped. */
  async start(addresses: Addresses): Promise<void> {
    try {
      await this.#start.run(addresses, (self) => this.#serve(self));
    } catch (error) {
      if (this.#stopping.signal.reason != null) await this.failed;
      throw error;
    }
  }

  #serve(self: RegistrationName): void {
    // A stop or an end may have come while the start waited for a store: no loop may begin behind it.
    if (this.#stopping.signal.aborted) {
      this.engine.abandon();
      throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
    }
    this.#own.add(formatRegistration(self));
    this.metadata.start({
      onLooked: () => this.failover.wake(),
      load: () => this.load,
      isInUse: (streamId) => this.streams.isNeeded(streamId),
      withhold: (streamId, applied) => this.streams.withhold(streamId, applied),
    });
    this.metadata.onApplied((commands) => {
      if (commands.some(({ type }) => type === "fence")) this.failover.wake();
    });
    this.mirror?.start();
    this.streams.start();
    this.#phase = "serving";
    for (const loop of this.#loops) loop.start();
  }

  /** Uploads everything and ends the registration. Rejects where that cannot be done; then `abandon`. */
  async stop(): Promise<void> {
    const { reason } = this.#stopping.signal;
    if (reason != null) throw reason;
    const wasServing = this.isReady;
    this.#phase = "stopping";
    // Clients of streams on their way wait at the other node: these leave while everything is uploaded. The WAL is written until then, too.
    this.#stopLoops(wasServing ? [...this.#transfers.loops, this.#fenceNoticeWatch] : []);
    if (wasServing) await this.#end();
    this.streams.stop();
    this.#stopping.abort(null);
    await this.metadata.stop();
    await this.maintenance.scrubber.stop();
    this.#phase = "stopped";
  }

  /** Leaves nothing for another life to recover. */
  async #end(): Promise<void> {
    // Most of it while appends are taken still, so that they are refused for a moment only.
    await this.engine.uploadNow();
    this.#stopLoops();
    const lastNumber = await this.engine.stop();
    // What is answered from here on would not be this node's to answer.
    this.streams.abandon();
    await this.#storeDeadlines();
    const outcome = await this.#endRegistration(lastNumber);
    if (!outcome.applied) throw new PicoError("internal", `the end of the registration was refused (${outcome.code})`);
    const self = this.metadata.registration;
    if (self !== null) await this.engine.removeWal(self);
    await this.#mirrorEnd();
  }

  /** A failure only delays expiry, so the stop continues. */
  async #storeDeadlines(): Promise<void> {
    if (this.streams.watchedCount === 0) return;
    try {
      // A step of the database's clock that went unnoticed would make the deadlines too early.
      await this.metadata.readDatabaseClock();
      await this.streams.storeDeadlines();
    } catch (error) {
      if (!isPicoError(error)) throw error;
      this.#units.log.warn("could not store the deadlines of TTL streams; they live one TTL from this stop", { error });
    }
  }

  /** Asks for as long as the database refuses for certain: a live registration would keep its streams from everybody until it is recovered. */
  async #endRegistration(lastNumber: number): Promise<Outcome> {
    const { clock, random, log } = this.#units;
    const { signal } = this.#stopping;
    const warn = retryLog(log, "all is uploaded, and the end of this node cannot be told to the database yet; it is tried again");
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.metadata.end(lastNumber);
      } catch (error) {
        if (!isPicoError(error, "unavailable") || signal.aborted) throw signal.reason ?? error;
        warn(error);
      }
      await sleep(clock, backOffMs(random, attempt, PROPOSAL_RETRY_MIN_MS, PROPOSAL_RETRY_MAX_MS), signal);
    }
  }

  /** So that the bucket alone has all of it; the next start makes up for a failure. */
  async #mirrorEnd(): Promise<void> {
    if (this.mirror === null) return;
    await this.mirror.stop();
    await this.mirror.cover(this.metadata.view.appliedIndex).catch((error) => {
      this.#units.log.warn("the end of this node is not in the mirror of the command log", { error });
    });
  }

  /** Gives up at once: nothing is acknowledged or uploaded from here on. */
  abandon(): void {
    this.#phase = "stopped";
    this.#stopping.abort(null);
    this.#stopLoops();
    this.#units.removalGate.close();
    this.streams.abandon();
    this.engine.abandon();
    void this.mirror?.stop();
    this.metadata.stop().catch((error) => this.#units.log.warn("the metadata log did not stop cleanly", { error }));
  }

  /**
   * The database lacks commands that were applied here, or by another node while this one went on without them. The next start has forgotten
   * what was applied, and would take a database without it for whole: a marker in the store tells it. Where the log is mirrored the mirror
   * does, and a marker above that would refuse what a restore makes of it.
   */
  async #markLostHistory(): Promise<void> {
    const { mirror, removalGate, clock, log } = this.#units;
    if (mirror !== null) return;
    const marked = removalGate.markLostHistory().catch((error) => {
      log.warn("no marker of the newest command could be stored: a start may take this database for whole", { error });
    });
    await settlesWithin(clock, marked, LOST_HISTORY_MARK_MS);
  }

  /** A call under way may go on: a delete that was allowed stays so. */
  #stopLoops(kept: readonly Pick<BackgroundLoop, "stop">[] = []): void {
    // The call of the store that it is in may take its time: a stop waits for that at its end.
    void this.maintenance.scrubber.stop();
    for (const loop of this.#loops) if (!kept.includes(loop)) void loop.stop();
  }

  /** For the composition root: ends the node as if it had failed. */
  fail(error: unknown): void {
    this.#units.log.error("the node stops", { reason: messageOf(error) });
    this.#units.onFatal(error);
  }
}
