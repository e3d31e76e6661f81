/**
 * What a node has as long as its registration lives: the proposer, the heartbeat, the lease, and the
 * rounds that the lease allows (snapshots, truncation, maintenance).
 */
import { assert } from "../../lib/assert.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import { HEARTBEAT_LOOK_MS, OWNER_SILENCE_MS } from "../../lib/limits.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { LogRow, SqlStore } from "../../sql/sql-store.ts";
import { Proposer } from "../log/proposer.ts";
import type { Snapshotter } from "../log/snapshotter.ts";
import { LogTruncation } from "../log/truncation.ts";
import { LiveNodes } from "../state/live-nodes.ts";
import type { MetadataState } from "../state/state.ts";
import type { DatabaseClock } from "./database-clock.ts";
import { type StateMark, StateMarks } from "./divergence-check.ts";
import { HeartbeatWatch } from "./heartbeat-monitor.ts";
import { decodeLoad, encodeLoad, type NodeLoad } from "./heartbeat-payload.ts";
import { HeartbeatSender } from "./heartbeat-sender.ts";
import { LeaseKeeper } from "./lease-keeper.ts";
import { HEARTBEAT_INTERVAL_MS, LEASE_TTL_MS, MAINTENANCE_COMMANDS_PER_ROUND } from "./limits.ts";
import { Maintenance } from "./maintenance.ts";

/** Pause between rounds of the loops that save a snapshot and truncate the command log. */
export const LOG_TRUNCATE_INTERVAL_MS = 60_000;
/** Pause between maintenance rounds; there is none after a round that was full of commands. */
const MAINTENANCE_INTERVAL_MS = 1000;
/** A node with a short failover limit sends them more often: so many in that time. */
const HEARTBEATS_PER_FAILOVER_MIN = 4;

export interface MembershipOptions {
  readonly name: RegistrationName;
  /** Of this registration. */
  readonly failoverTimeoutMs: number;
  readonly store: SqlStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly state: MetadataState;
  readonly snapshotter: Snapshotter;
  readonly databaseClock: DatabaseClock;
  /** Lowest and highest index in the log as last read. */
  readonly logSpan: () => { readonly first: number; readonly head: number };
  /** With the id of the row before it. */
  readonly onInserted: (row: LogRow, previousRowId: string) => void;
  readonly onFound: () => void;
  readonly onFatal: (error: unknown) => void;
}

export interface MembershipSources {
  /** What heartbeats tell; asked at each. */
  readonly load: () => NodeLoad;
  /** This node begins to serve the stream, or does: its own acquire may not be applied yet. @default none */
  readonly isInUse?: (streamId: number) => boolean;
  /** This node does not begin to serve the stream until `applied` settles. */
  readonly withhold?: (streamId: number, applied: Promise<unknown>) => void;
  /** The heartbeats of others were looked at. @default nobody is told */
  readonly onLooked?: () => void;
}

/** Of a node that does not serve yet. */
const NO_LOAD: NodeLoad = { isServing: false, takesStreams: false, openStreams: 0, backlogBytes: 0, durableNumber: 0 };

export class Membership {
  readonly proposer: Proposer;
  readonly heartbeats: HeartbeatSender;
  /** The heartbeats of others. */
  readonly watch: HeartbeatWatch;
  readonly lease: LeaseKeeper;
  readonly #options: MembershipOptions;
  readonly #marks: StateMarks;
  /** Nodes whose state is not this one's. */
  #differing: ReadonlySet<string> = new Set();
  readonly #nodes: LiveNodes;
  readonly #truncation: LogTruncation;
  readonly #maintenance: Maintenance;
  readonly #saving: BackgroundLoop;
  readonly #maintaining: BackgroundLoop;
  readonly #beating: BackgroundLoop;
  readonly #loops: readonly BackgroundLoop[];
  #sources: MembershipSources | null = null;
  /** Whom this node recovers; each heartbeat names the next of them. */
  #recovering: readonly RegistrationName[] = [];
  #namedCount = 0;

  constructor(options: MembershipOptions) {
    const { name, store, clock, random, state, databaseClock, onInserted, onFound, onFatal } = options;
    this.#options = options;
    this.proposer = new Proposer({
      registration: name,
      store,
      clock,
      random,
      onInserted: (row, previousRowId, sentMs) => {
        databaseClock.observe(row.atMs, sentMs);
        onInserted(row, previousRowId);
      },
      onFound,
      onFatal,
    });
    this.lease = new LeaseKeeper({ registration: name, store, clock });
    this.heartbeats = new HeartbeatSender({
      registration: name,
      store,
      clock,
      databaseClock,
      facts: () => ({
        appliedIndex: state.appliedIndex,
        recovering: this.#nextNamed(),
        load: this.#tellLoad(),
      }),
      onFatal,
    });
    this.watch = new HeartbeatWatch({
      self: name,
      store,
      clock,
      view: state,
      sender: this.heartbeats,
      onLooked: () => {
        this.#compareStates();
        this.#sources?.onLooked?.();
      },
    });
    this.#marks = new StateMarks(formatRegistration(name), state);
    this.#nodes = new LiveNodes(state, clock);
    this.#truncation = new LogTruncation({ store, nodes: this.#nodes });
    this.#maintenance = new Maintenance({
      state,
      isAllowed: () => this.lease.isHeld && databaseClock.isSteady,
      databaseNowMs: () => databaseClock.nowMs(),
      isInUse: (streamId) => this.#sources?.isInUse?.(streamId) === true,
      withhold: (streamId, applied) => this.#sources?.withhold?.(streamId, applied),
      propose: (command) => this.proposer.propose(command, [], this.lease.claim()),
    });
    this.#saving = this.#newLoop("snapshot", "the metadata snapshot", LOG_TRUNCATE_INTERVAL_MS, () => this.#saveRound());
    this.#maintaining = this.#newLoop("maintenance", "metadata maintenance", MAINTENANCE_INTERVAL_MS, async () => {
      if ((await this.#maintenance.round()) === MAINTENANCE_COMMANDS_PER_ROUND) this.#maintaining.wake();
    });
    const beatMs = Math.min(HEARTBEAT_INTERVAL_MS, options.failoverTimeoutMs / HEARTBEATS_PER_FAILOVER_MIN);
    this.#beating = this.#newLoop("heartbeat", "the heartbeat", beatMs, () => this.heartbeats.send());
    this.#loops = [
      this.#beating,
      this.#newLoop("heartbeat_watch", "looking at the heartbeats of others", HEARTBEAT_LOOK_MS, () => this.watch.look()),
      this.#newLoop("lease", "the lease", LEASE_TTL_MS / 4, () => this.#renewLease()),
      this.#saving,
      this.#newLoop("log_truncation", "truncating the metadata log", LOG_TRUNCATE_INTERVAL_MS, () => this.#truncateRound()),
      this.#maintaining,
    ];
  }

  get name(): RegistrationName {
    return this.#options.name;
  }

  get loops(): readonly BackgroundLoop[] {
    return this.#sources === null ? [] : this.#loops;
  }

  start(sources: MembershipSources): void {
    assert(this.#sources === null, "the loops of a registration start once");
    this.#sources = sources;
    // A start may have looked, long ago.
    this.watch.forget();
    for (const loop of this.#loops) loop.start();
    // Others have streams for a node that serves.
    this.#beating.wake();
  }

  /** The lowest index that any live node has applied. Rejects as the database does. */
  async appliedByAll(): Promise<number> {
    return this.#nodes.appliedByAll(await this.#options.store.readHeartbeats());
  }

  /** Resolves when no round is under way any more. */
  async stopLoops(): Promise<void> {
    await Promise.all(this.#loops.map((loop) => loop.stop()));
  }

  /** From the registration on, so that nobody takes a node for dead that recovers for long. */
  startHeartbeats(): void {
    this.#beating.start();
  }

  /** Named by heartbeats from now on, the first at once. */
  tellRecovering(victims: readonly RegistrationName[]): void {
    this.#recovering = victims;
    if (victims.length > 0) this.#beating.wake();
  }

  /** Nodes whose state differs from this one's at the same index. */
  get differingCount(): number {
    return this.#differing.size;
  }

  #tellLoad(): string {
    this.#marks.noteTime();
    return encodeLoad(this.#sources?.load() ?? NO_LOAD, this.#marks.newest);
  }

  #compareStates(): void {
    const { name, logger, onFatal } = this.#options;
    const told = new Map<string, StateMark | null>();
    for (const { registration, load } of this.watch.nodes()) told.set(formatRegistration(registration), decodeLoad(load).state);
    const { differing, outvotedAt } = this.#marks.compare(told);
    for (const [registration, index] of differing) {
      if (!this.#differing.has(registration)) logger.error("the state of another node is not the same as here", { registration, index });
    }
    this.#differing = new Set(differing.keys());
    if (outvotedAt !== null) onFatal(outvoted(name, outvotedAt));
  }

  #nextNamed(): RegistrationName | null {
    const victims = this.#recovering;
    this.#namedCount += 1;
    return victims[this.#namedCount % victims.length] ?? null;
  }

  /** After the registration has ended. Both steps only spare others a wait, so a failure is no error. */
  async leave(): Promise<void> {
    const { name, store, logger } = this.#options;
    await this.stopLoops();
    await this.lease.release().catch((error) => logger.warn("the lease was not released and will run out", { error }));
    await store.removeHeartbeat(name).catch((error) => logger.warn("the heartbeat row was not removed", { error }));
  }

  /** Rows were applied: a snapshot may be due. One that failed waits for its next turn: each try sends all that changed. */
  noteApplied(): void {
    this.#marks.noteApplied();
    if (this.#options.snapshotter.isDue && this.lease.isHeld && !this.#saving.isFailing) this.#saving.wake();
  }

  /** Most of what its holder does needs the store: a node that cannot write leaves it to one that can. */
  async #renewLease(): Promise<void> {
    const isFit = (name: RegistrationName) => this.watch.takesStreams(name) && this.watch.silentForMs(name) < OWNER_SILENCE_MS;
    const isLeft = this.#sources?.load().takesStreams === false && [...this.watch.nodes()].some(({ registration }) => isFit(registration));
    if (!isLeft) await this.lease.renew();
  }

  async #saveRound(): Promise<void> {
    const { snapshotter } = this.#options;
    if (!snapshotter.isDue || !this.lease.isHeld) return;
    await snapshotter.write();
    // In a round of its own: under enough commands one is always due, and a stop waits for the round.
    if (snapshotter.isDue) this.#saving.wake();
  }

  async #truncateRound(): Promise<void> {
    const { snapshotter, logSpan } = this.#options;
    const span = logSpan();
    snapshotter.noteTruncation(span.first);
    if (this.lease.isHeld) await this.#truncation.truncate(snapshotter.storedIndex, span);
  }

  #newLoop(name: string, task: string, intervalMs: number, round: () => Promise<void>): BackgroundLoop {
    const { clock, logger, onFatal } = this.#options;
    return new BackgroundLoop({ name, task, intervalMs, clock, logger, round, onFatal });
  }
}

function outvoted(name: RegistrationName, index: number): PicoError {
  return new PicoError(
    "corrupt",
    `the state of ${formatRegistration(name)} at command ${index} is not the one that most nodes have; this node stops. ` +
      "Start it again: it loads the stored state. If that happens twice, look at its memory and its version",
    { where: "metadata state", index },
  );
}
