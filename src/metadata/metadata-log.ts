/**
 * One node's metadata log. Combines the state, the tailer and the membership.
 *
 * Lifecycle: `open` loads the snapshot and the log after it, `register` creates this node's registration, `start` starts the
 * background work, `end` ends the registration, and `stop` shuts everything down. Before `register` the view is complete and
 * kept current, but nothing can be proposed.
 *
 * Invariants:
 * - Only applied rows change the view; no other database result does.
 * - `onFatal` is called at most once. Nothing is applied or proposed afterwards.
 * - Outcomes are settled before listeners run. A listener that throws does not affect other listeners or the log.
 */

import { fencedError } from "../domain/identity/fenced-error.ts";
import { type RegistrationName, sameRegistration } from "../domain/identity/registration.ts";
import type { TrafficMeter } from "../domain/memory/memory-governor.ts";
import type { Lease, SqlStore } from "../io/sql/sql-store.ts";
import { SNAPSHOT_PAGE_ROWS } from "../io/sql/sqlite/limits.ts";
import { assert } from "../lib/assert.ts";
import { BackgroundLoop } from "../lib/async/background-loop.ts";
import type { Clock } from "../lib/clock.ts";
import type { ClockReading } from "../lib/clock-reading.ts";
import { isPicoError, messageOf, nodeStopping, PicoError } from "../lib/errors.ts";
import { type Random, randomHex } from "../lib/random.ts";
import { DurationHistogram } from "../lib/telemetry/duration-histogram.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { LoopStats } from "../lib/telemetry/loop-stats.ts";
import { KIB } from "../lib/units.ts";
import type { CommandRow } from "./apply/apply.ts";
import type { Command, Outcome } from "./commands/command.ts";
import { featureOf } from "./commands/command-format.ts";
import { olderNodeError, olderNodeId, supports } from "./commands/features.ts";
import { type CommandOf, rejected } from "./commands/outcome.ts";
import type { Metadata, Proposal } from "./log/metadata.ts";
import type { FenceMark, Proposer } from "./log/proposer.ts";
import { loadState, type SnapshotProgress } from "./log/snapshot-loader.ts";
import { type SnapshotStats, Snapshotter } from "./log/snapshotter.ts";
import { LogTailer } from "./log/tailer.ts";
import { DatabaseClock } from "./membership/database-clock.ts";
import type { HeartbeatMonitor } from "./membership/heartbeat-monitor.ts";
import { HeartbeatReader } from "./membership/heartbeat-reader.ts";
import type { LeaseKeeper } from "./membership/lease-keeper.ts";
import { Membership, type MembershipSources } from "./membership/membership.ts";
import type { StreamEntry } from "./state/entries.ts";
import type { HashedRows } from "./state/state-hash.ts";
import type { View } from "./state/view.ts";
import type { MetadataState } from "./tables/state.ts";

/** Interval at which the log is polled if no notification arrives. */
export const LOG_POLL_MS = 250;

export interface MetadataLogOptions {
  readonly store: SqlStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Heartbeats are more frequent, and announce the store's presence. @default false */
  readonly hasFastFailover?: boolean;
  /** `--pause-retention`. @default false */
  readonly isRetentionPaused?: boolean;
  /** See `Metadata.needsConsentToExpire`. @default no stream needs it */
  readonly needsConsentToExpire?: (view: View, entry: StreamEntry) => boolean;
  /** Hears of loaded and changed rows. While the database responds quickly, the memory guard's own timer may not get a turn. */
  readonly memory?: TrafficMeter | undefined;
  /** Called after each page of the snapshot, and with null after each replayed row of the log. If it throws, so does `open`. */
  readonly onLoadProgress?: (progress: SnapshotProgress | null) => void;
  /** Called if this node is fenced, or the log or state cannot be trusted. The node must stop. */
  readonly onFatal: (error: unknown) => void;
}

type AppliedListener = (commands: readonly Command[], outcomes: readonly Outcome[], proposer: RegistrationName) => void;

/** Statistics about the command log as this node sees it, for operators. */
export interface MetadataStats {
  readonly appliedIndex: number;
  /** Rows in the log, as of the last read, that are not applied yet. */
  readonly unappliedCount: number;
  /** Monotonic time at which the last row was applied, or null if none has been since startup. */
  readonly lastAppliedMs: number | null;
  /** Commands waiting for a batch. */
  readonly waitingCount: number;
  /** Latency from proposing a command to applying it. */
  readonly proposals: DurationHistogram;
  readonly snapshot: SnapshotStats;
  readonly isLeaseHeld: boolean;
  /** Number of nodes whose state differs from this node's at the same index. */
  readonly differingCount: number;
}

/** The empty histogram reported before the node is registered. */
const NO_PROPOSALS = new DurationHistogram();

/** Attempts that `open` makes if the log keeps being truncated past the snapshot it just loaded. */
const OPEN_TRIES_MAX = 5;
/** A generous estimate of what it allocates to load or change a stream's row, including garbage. */
const ALLOCATED_BYTES_PER_ROW = 4 * KIB;

export class MetadataLog implements Metadata {
  /** Exists before this node registers, so that the time spent watching its predecessor counts. */
  readonly heartbeatReader: HeartbeatReader;
  readonly #options: MetadataLogOptions;
  readonly #state: MetadataState;
  readonly #tailer: LogTailer;
  readonly #tailLoop: BackgroundLoop;
  readonly #snapshotter: Snapshotter;
  readonly #databaseClock: DatabaseClock;
  readonly #unsubscribe: () => void;
  readonly #listeners = new Set<AppliedListener>();
  #membership: Membership | null = null;
  #lastAppliedMs: number | null = null;
  #failure: PicoError | null = null;
  /** False while `open` is running. Until then a failure rejects `open` instead of calling `onFatal`. */
  #isOpen = false;
  #isEnding = false;

  /**
   * Prepares the database, loads the snapshot and applies the log up to its current head. Rejects with `corrupt` or
   * `incompatible` if either cannot be trusted, and propagates database errors.
   */
  static async open(options: MetadataLogOptions): Promise<MetadataLog> {
    const { store, random } = options;
    const { clusterIdentity } = await store.open(randomHex(random, 16));
    const onPage = (progress: SnapshotProgress): void => {
      options.memory?.noteTraffic(SNAPSHOT_PAGE_ROWS * ALLOCATED_BYTES_PER_ROW);
      options.onLoadProgress?.(progress);
    };
    for (let tries = 1; ; tries++) {
      const log = new MetadataLog(options, await loadState(store, onPage), clusterIdentity);
      try {
        await log.#begin();
        return log;
      } catch (error) {
        await log.stop();
        // Another node wrote a snapshot and truncated the log between the two reads.
        if (!isPicoError(error, "fenced_node") || tries >= OPEN_TRIES_MAX) throw error;
      }
    }
  }

  private constructor(
    options: MetadataLogOptions,
    state: MetadataState,
    /** 32 hex digits that identify the cluster, chosen when the database was created. */
    readonly clusterIdentity: string,
  ) {
    const { store, clock, logger } = options;
    const onFatal = (error: unknown) => this.#fail(error);
    this.#options = options;
    this.#state = state;
    this.heartbeatReader = new HeartbeatReader(store, clock);
    this.#databaseClock = new DatabaseClock(clock);
    this.#snapshotter = new Snapshotter({ store, state, clock }, state.appliedIndex);
    const onApplied = (row: CommandRow, outcomes: readonly Outcome[]) => this.#handleRow(row, outcomes);
    const onRead = (atMs: number) => this.#membership?.proposer.noteRead(atMs);
    this.#tailer = new LogTailer({ store, state, clock, onApplied, onRead, onFatal });
    const round = () => this.#tailer.read();
    const task = "reading the metadata log";
    this.#tailLoop = new BackgroundLoop({ name: "log_tailer", task, intervalMs: LOG_POLL_MS, clock, logger, round, onFatal });
    this.#unsubscribe = store.onAppended(() => {
      // The result of this node's own insert delivers the row, so no read is needed.
      if (this.#membership?.proposer.isSending !== true) this.#tailLoop.wake();
    });
  }

  get view(): View {
    return this.#state;
  }

  get viewAgeMs(): number {
    return this.#options.clock.monotonicMs() - this.#tailer.readMs;
  }

  get registration(): RegistrationName | null {
    const name = this.#membership?.name ?? null;
    return name !== null && this.#state.registration(name) !== null ? name : null;
  }

  databaseNowMs(): number {
    return this.#databaseClock.nowMs();
  }

  get isDatabaseClockSteady(): boolean {
    return this.#databaseClock.isSteady;
  }

  get isRetentionPaused(): boolean {
    return this.#options.isRetentionPaused === true;
  }

  needsConsentToExpire(entry: StreamEntry): boolean {
    return this.#options.needsConsentToExpire?.(this.#state, entry) === true;
  }

  get databaseSteppedAtMs(): number {
    return this.#databaseClock.steppedAtMs;
  }

  databaseTimeAgoMs(ageMs: number): number {
    return this.#databaseClock.timeAgoMs(ageMs);
  }

  get isSnapshotBehind(): boolean {
    return this.isLeaseHeld && this.#snapshotter.isBehind;
  }

  get isProposalOverdue(): boolean {
    return this.#membership?.proposer.isOverdue ?? false;
  }

  get lastHeartbeat(): ClockReading | null {
    return this.#membership?.heartbeats.lastSuccess ?? null;
  }

  /** Monitors the heartbeats of other nodes. Null until this node is registered. */
  get heartbeatMonitor(): HeartbeatMonitor | null {
    return this.#membership?.monitor ?? null;
  }

  /** Sets the registrations that this node's heartbeats report as being recovered. */
  reportRecovering(victims: readonly RegistrationName[]): void {
    this.#membership?.reportRecovering(victims);
  }

  get isLeaseHeld(): boolean {
    return this.#membership?.lease.isHeld ?? false;
  }

  /** The lease as last read, or null before the first read. */
  get lease(): Lease | null {
    return this.#membership?.lease.lease ?? null;
  }

  /** Returns the lowest applied index among the live nodes, or 0 before this node is registered. Propagates database errors. */
  async appliedByAll(): Promise<number> {
    return (await this.#membership?.appliedByAll()) ?? 0;
  }

  /** The next ids that would be allocated. */
  get nextIds(): { readonly nextStreamId: number; readonly nextObjectId: number } {
    const { nextStreamId, nextObjectId } = this.#state.counters;
    return { nextStreamId, nextObjectId };
  }

  /** Index of the stored snapshot, as far as this node knows. */
  get snapshotIndex(): number {
    return this.#snapshotter.storedIndex;
  }

  get snapshotStats(): SnapshotStats {
    return this.#snapshotter.stats;
  }

  /** Hash of the state at the applied index. It is the same on every node at that index. */
  stateHash(): HashedRows & { readonly index: number } {
    return { index: this.#state.appliedIndex, ...this.#state.hash() };
  }

  /** Stats of the background loops. The registration's loops are included after `start`. */
  get loops(): readonly LoopStats[] {
    return [this.#tailLoop, ...(this.#membership?.loops ?? [])].map((loop) => loop.loopStats);
  }

  get stats(): MetadataStats {
    const { appliedIndex } = this.#state;
    const proposer = this.#membership?.proposer;
    return {
      appliedIndex,
      unappliedCount: Math.max(0, this.#tailer.span.head - appliedIndex),
      lastAppliedMs: this.#lastAppliedMs,
      waitingCount: proposer?.waitingCount ?? 0,
      proposals: proposer?.durations ?? NO_PROPOSALS,
      snapshot: this.#snapshotter.stats,
      isLeaseHeld: this.isLeaseHeld,
      differingCount: this.#membership?.differingCount ?? 0,
    };
  }

  /**
   * For a `fence` command, `fences` holds the victim and its observed heartbeat counter. If that has changed, the outcome is
   * `node_alive`.
   */
  propose(given: Command, fences: readonly FenceMark[] = []): Proposal {
    const command = this.#withoutExpiry(given);
    return this.#propose(command, (proposer) => proposer.propose(command, fences));
  }

  proposeUnderLease(command: Command): Proposal {
    return this.#propose(command, (proposer, lease) => proposer.propose(command, [], lease.claim()));
  }

  #propose(command: Command, send: (proposer: Proposer, lease: LeaseKeeper) => Proposal): Proposal {
    const unsupported = this.#checkPeerSupport(command);
    if (unsupported !== null) return neverSent(unsupported);
    if (this.#expiresOnUnsteadyClock(command)) {
      const reason = "cannot determine whether the stream has expired, because the database clock jumped or has not been read recently";
      return neverSent(new PicoError("unavailable", `${command.type} rejected: ${reason}; try again`, { retryAfterSeconds: 5 }));
    }
    // Queue nothing until `register` is applied. If it were rejected, a queued command would take its batch number and
    // permanently claim the registration's name in the log.
    if (this.#membership !== null && this.registration !== null) return send(this.#membership.proposer, this.#membership.lease);
    return neverSent(this.#failure ?? new PicoError("unavailable", "this node is not registered", { retryAfterSeconds: 1 }));
  }

  /**
   * An acquire must not delete its stream while retention is paused, nor if that needs consent. Streams without a deadline keep the command
   * that every node knows.
   */
  #withoutExpiry(command: Command): Command {
    if (command.type !== "acquire_stream") return command;
    const entry = this.#state.streamById(command.streamId);
    if (entry === null || this.#state.unownedDeadlineMs(entry) === null) return command;
    return this.isRetentionPaused || this.needsConsentToExpire(entry) ? { ...command, type: "acquire_expired_stream" } : command;
  }

  /** Whether the command is an acquire that would delete an expired stream based on an unsteady database clock. */
  #expiresOnUnsteadyClock(command: Command): boolean {
    if (command.type !== "acquire_stream" || this.isDatabaseClockSteady) return false;
    const entry = this.#state.streamById(command.streamId);
    const deadlineMs = entry === null ? null : this.#state.unownedDeadlineMs(entry);
    return deadlineMs !== null && this.databaseNowMs() >= deadlineMs;
  }

  /** Returns an error if another live node's build does not support the command, since reading it would stop that node. */
  #checkPeerSupport(command: Command): PicoError | null {
    const feature = featureOf(command);
    if (feature === undefined || supports(this.#state, feature)) return null;
    const nodeId = olderNodeId(this.#state, feature, this.#membership?.name.nodeId);
    return nodeId === null ? null : olderNodeError(feature, nodeId);
  }

  catchUp(): Promise<void> {
    return this.#tailer.catchUp();
  }

  /** Refreshes the estimate of the database clock. Propagates database errors. */
  async readDatabaseClock(): Promise<void> {
    const { clock, store } = this.#options;
    const sentMs = clock.monotonicMs();
    this.#databaseClock.observe(await store.nowMs(), sentMs);
  }

  rowIdAt(index: number): Promise<string | null> {
    return this.#options.store.rowIdAt(index);
  }

  onApplied(listener: AppliedListener): () => void {
    // Wrapped, so that subscribing the same function twice creates two independent subscriptions.
    const entry: AppliedListener = (commands, outcomes, proposer) => listener(commands, outcomes, proposer);
    this.#listeners.add(entry);
    return () => this.#listeners.delete(entry);
  }

  /**
   * Registers this node. `predecessorCounter` is the last observed heartbeat counter of the registration being replaced, or
   * null if a lock shows that its process is dead. `others` follow in the same row, and are rejected if the registration is.
   * Every release from the floor on must know them. `otherFences` has the victims of the `fence` commands among them.
   *
   * After a rejected outcome the node is not registered and may try another epoch. Throws the same errors as a proposal.
   */
  async register(
    command: CommandOf<"register">,
    predecessorCounter: number | null,
    others: readonly Command[] = [],
    otherFences: readonly FenceMark[] = [],
  ): Promise<Outcome> {
    assert(this.#membership === null, "a node registers once");
    const { node, replaces } = command;
    const lastEpoch = this.#state.node(node.nodeId)?.lastEpoch ?? 0;
    // The database would reject this too, but only until that registration's first row is truncated.
    if (this.#state.registration(node) !== null) return rejected("epoch_conflict", { lastEpoch });
    const membership = this.#newMembership(node, command.failoverTimeoutMs);
    this.#membership = membership;
    const fences = replaces === null ? [] : [{ victim: { nodeId: node.nodeId, nodeEpoch: replaces }, counter: predecessorCounter }];
    try {
      const registered = membership.proposer.propose(command, [...fences, ...otherFences]).outcome;
      for (const other of others) membership.proposer.propose(other);
      const outcome = await registered;
      if (outcome.applied) membership.startHeartbeats();
      else this.#membership = null;
      return outcome;
    } catch (error) {
      // The row was definitely not inserted, or this log has stopped.
      this.#membership = null;
      throw error;
    }
  }

  /** Starts the lease, snapshot, truncation and maintenance loops. Heartbeats have been running since registration. */
  start(sources: MembershipSources): void {
    assert(this.#membership !== null, "a node is registered before its loops start");
    this.#membership.start(sources);
  }

  /**
   * Ends this node's registration gracefully. `lastNumber` is its last WAL segment, which must be committed. Once the end is
   * applied, background work stops and nothing more can be proposed, but the log is still tailed until `stop`. Throws the same
   * errors as a proposal.
   */
  async end(lastNumber: number): Promise<Outcome> {
    const membership = this.#membership;
    assert(membership !== null, "only a registered node ends its registration");
    this.#isEnding = true;
    const { outcome } = membership.proposer.propose({ type: "end", victim: membership.name, lastNumber, successor: null });
    const ended = await outcome;
    if (ended.applied) await membership.leave();
    else this.#isEnding = false;
    return ended;
  }

  /** Stops all work. Queued proposals are rejected with `unavailable`, and those in flight with `unknown_outcome`. */
  async stop(): Promise<void> {
    this.#unsubscribe();
    this.#tailer.stop();
    this.#membership?.proposer.stop(nodeStopping(), false);
    await this.#membership?.stopLoops();
    await this.#tailLoop.stop();
  }

  async #begin(): Promise<void> {
    await this.readDatabaseClock();
    await this.#tailer.read();
    if (this.#failure !== null) throw this.#failure;
    this.#isOpen = true;
    this.#tailLoop.start();
  }

  #newMembership(name: RegistrationName, failoverTimeoutMs: number): Membership {
    const { store, clock, random, logger, hasFastFailover = false } = this.#options;
    return new Membership({
      name,
      failoverTimeoutMs,
      hasFastFailover,
      isRetentionPaused: this.isRetentionPaused,
      needsConsentToExpire: (entry) => this.needsConsentToExpire(entry),
      store,
      heartbeatReader: this.heartbeatReader,
      clock,
      random,
      logger,
      state: this.#state,
      snapshotter: this.#snapshotter,
      databaseClock: this.#databaseClock,
      logSpan: () => this.#tailer.span,
      onInserted: (row, previousRowId) => this.#tailer.offer(row, previousRowId),
      onFound: () => this.#tailLoop.wake(),
      onFatal: (error) => this.#fail(error),
    });
  }

  #handleRow(row: CommandRow, outcomes: readonly Outcome[]): void {
    const membership = this.#membership;
    this.#lastAppliedMs = this.#options.clock.monotonicMs();
    this.#options.memory?.noteTraffic(this.#state.changes().length * ALLOCATED_BYTES_PER_ROW);
    if (!this.#isOpen) this.#options.onLoadProgress?.(null);
    this.#snapshotter.noteApplied(row.commands.length);
    if (membership !== null && sameRegistration(row.proposer, membership.name)) membership.proposer.settle(row.batch, row.rowId, outcomes);
    membership?.noteApplied();
    for (const listener of [...this.#listeners]) {
      try {
        listener(row.commands, outcomes, row.proposer);
      } catch (error) {
        this.#options.logger.error("a listener of the metadata log failed", { error, index: row.index });
      }
    }
    this.#checkOwnRegistration(row.proposer);
  }

  /** Stops if this node's registration is no longer live. `by` is the proposer of the last applied row. */
  #checkOwnRegistration(by: RegistrationName): void {
    const membership = this.#membership;
    const state = membership === null ? undefined : this.#state.registration(membership.name)?.state;
    if (membership === null || state === undefined || state === "live") return;
    if (state === "ended" && this.#isEnding)
      membership.proposer.stop(new PicoError("fenced_node", "this node's registration has ended"), true);
    else this.#fail(fencedError(membership.name, by, "recorded in the command log"));
  }

  #fail(error: unknown): void {
    if (this.#failure !== null) return;
    this.#failure = isPicoError(error) ? error : new PicoError("internal", `the metadata log stopped: ${messageOf(error)}`, {}, error);
    this.#tailer.stop();
    const isFenced = isPicoError(error, "fenced_node");
    const stopError = isFenced
      ? this.#failure
      : new PicoError("unavailable", "the metadata log has stopped", { retryAfterSeconds: 1 }, error);
    this.#membership?.proposer.stop(stopError, this.#isDead());
    if (this.#isOpen) this.#options.onFatal(error);
  }

  /**
   * True once this node's fence or end has been applied. Any unsettled batch can then only come later in the log, where it is
   * rejected. A rejected heartbeat alone does not guarantee this.
   */
  #isDead(): boolean {
    const name = this.#membership?.name;
    const state = name === undefined ? undefined : this.#state.registration(name)?.state;
    return state === "fenced" || state === "ended";
  }
}

function neverSent(reason: PicoError): Proposal {
  const outcome = Promise.reject(reason);
  outcome.catch(() => undefined);
  return { outcome, isSent: false, withdraw: () => false };
}
