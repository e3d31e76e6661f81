/**
 * Runs one queue on the owner of its hidden stream.
 *
 * The coordinator stays in memory while any message is leased, because only it can notice that the lease has expired.
 */

import { type Clock, POLL_TICK_MS, settlesWithin, type Timer } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import type { Random } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { hasFeature, supports } from "../../../metadata/commands/features.ts";
import { enableFeature, tryEnableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { isFifoQueue, type QueueSettingsInput } from "../../../wire/queue-settings.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { BaseCoordinator } from "../../coordination/base-coordinator.ts";
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { changed, StateLog, type StateLogDeps } from "../../coordination/state-log.ts";
import {
  type DeadLetterPage,
  type QueueDescription,
  type QueueInfo,
  queueOfStream,
  type Received,
  type ReceiveRequest,
  type Settlement,
} from "../queue-service.ts";
import { changedSettings } from "../settings.ts";
import { QUEUE_RECORD_VERSION, type QueueRecord, versionOfRecord } from "../state/record-format.ts";
import { advance } from "../state/settlement.ts";
import { type MessageStatus, QueueState } from "../state/state.ts";
import type { Floors, QueueContext } from "./context.ts";
import { discardMessages } from "./dead-letter-queue.ts";
import { DeadLetters } from "./dead-letters.ts";
import { applyDelay, keepDelay } from "./delays.ts";
import { Delivery } from "./delivery.ts";
import { findBusiestKey, findHeld } from "./diagnosis.ts";
import { Intake } from "./intake.ts";
import { Jobs } from "./jobs.ts";
import { Limiter } from "./limiter.ts";
import { Outputs } from "./outputs.ts";
import { hasCreatedSource, ownedStreams } from "./owned-streams.ts";
import { Receivers } from "./receivers.ts";
import { Records } from "./records.ts";
import { repairAfterRestore } from "./restore-repair.ts";
import { Scheduler } from "./scheduler.ts";
import { durableFloors, type TrimmerDeps, trimSettled } from "./trimmer.ts";

/** The interval between trims of the source. */
const UPKEEP_MS = 10_000;
/** While receives wait, due blocks and failed background work are tried again after this long. */
const RETRY_MS = 1000;
/** Workers could not extend their leases while the queue had no coordinator, so a new one gives them this long. */
const LEASE_GRACE_MS = 3000;
/** How long a description waits for the look ahead, which then goes on in the background. */
const LOOKAHEAD_WAIT_MS = 2000;
/** Each snapshot costs a trim, and a busy queue writes this much in about a second. */
const SNAPSHOT_AFTER_BYTES = 2 * MIB;

export interface CoordinatorDeps extends StateLogDeps, RestoreCheckDeps, TrimmerDeps {
  readonly log: Logger;
  readonly clock: Clock;
  readonly random: Random;
  readonly metadata: Metadata;
  readonly cluster: ClusterStreams;
  readonly onFatal: (error: unknown) => void;
}

export class Coordinator extends BaseCoordinator<QueueRecord> {
  readonly jobs: Jobs;
  readonly outputs: Outputs;
  readonly #context: QueueContext;
  readonly #intake: Intake;
  readonly scheduler: Scheduler;
  readonly #limiter: Limiter;
  readonly #receivers: Receivers;
  readonly #deadLetters: DeadLetters;
  readonly #delivery: Delivery;
  #timer: Timer | null = null;
  /** Monotonic times. */
  #timerAtMs = Number.POSITIVE_INFINITY;
  #upkeepAtMs: number;
  #isFilling = false;
  #isTrimming = false;
  /** A delete of the queue asks for its streams, and deletes them first. */
  #isDeleteExpected = false;
  #lastStall: string | null = null;
  #loggedLost: number;

  private constructor(
    private readonly deps: CoordinatorDeps,
    log: StateLog<QueueRecord>,
    private readonly state: QueueState,
  ) {
    super(deps.clock, log);
    const { clock, metadata, cluster } = deps;
    this.#context = {
      queue: queueOfStream(log.name),
      queueId: log.streamId,
      clock,
      view: metadata.view,
      state,
      cluster,
      records: new Records(cluster),
      ended: this.ended,
      nowMs: () => Math.floor(metadata.databaseNowMs()),
      store: () => this.#store(),
      react: () => this.react(),
      inBackground: (work) => void work.catch((error: unknown) => this.#noteFailure(error)),
    };
    this.scheduler = new Scheduler(this.#context, metadata);
    this.#limiter = new Limiter(this.#context);
    this.#intake = new Intake(this.#context);
    this.#receivers = new Receivers(clock, state.entries);
    this.#deadLetters = new DeadLetters(this.#context, deps.queues, (message) => this.outputs.noteDeath(message));
    const parts = { intake: this.#intake, limiter: this.#limiter, receivers: this.#receivers, deadLetters: this.#deadLetters };
    this.#delivery = new Delivery(this.#context, { ...parts, log, metadata, random: deps.random, write: () => this.#write() });
    this.jobs = new Jobs(this.#context, deps, this.#intake, this.#deadLetters);
    this.outputs = new Outputs(this.#context, this.jobs);
    this.#loggedLost = state.totals.lost;
    this.#upkeepAtMs = clock.monotonicMs() + UPKEEP_MS;
  }

  static async load(deps: CoordinatorDeps, streamName: string): Promise<Coordinator> {
    const { metadata } = deps;
    const state = new QueueState();
    const log = await StateLog.open<QueueRecord>(deps, streamName, QUEUE_RECORD_VERSION, (record) => state.apply(record), versionOfRecord);
    log.snapshotAfterBytes = SNAPSHOT_AFTER_BYTES;
    const nowMs = Math.floor(metadata.databaseNowMs());
    const depthOf = (streamId: number) =>
      state.cursors.get(streamId)?.end === null ? (metadata.view.streamById(streamId)?.segment?.segmentId ?? 0) : Number.MAX_SAFE_INTEGER;
    state.canStoreVersion2 = supports(metadata.view, "secondQueueRecord");
    state.finishLoad(nowMs, nowMs + Math.min(LEASE_GRACE_MS, state.config.settings.leaseMs), depthOf);
    await repairAfterRestore(deps, log, state);
    const change = state.takeChange();
    if (change !== null) log.write(change);
    await log.whenDurable();
    return new Coordinator(deps, log, state);
  }

  start(): void {
    this.react();
  }

  protected onEnd(): void {
    this.#timer?.cancel();
    this.#receivers.endAll();
  }

  async info(): Promise<QueueInfo> {
    this.#begin();
    return this.#stored(this.#info());
  }

  /** Notes that a create of the queue has made this stream as its source. */
  async adoptSource(sourceId: number): Promise<QueueInfo> {
    this.#begin();
    this.state.configure({ ...this.state.config, hasCreatedSource: true, sourceId });
    return this.#stored(this.#info());
  }

  async ownedStreams(): Promise<string[]> {
    this.#begin();
    await refreshView(this.deps.metadata);
    await this.#deadLetters.flush();
    this.#isDeleteExpected = true;
    return this.#stored(await ownedStreams(this.#context));
  }

  async update(input: QueueSettingsInput): Promise<QueueInfo> {
    const { state } = this;
    this.#begin();
    const isFifo = isFifoQueue(this.#context.queue, state.config.settings);
    // The messages that have been sent keep the old deduplication, as far as the queue reads ahead.
    if (input.deduplicationMs !== undefined) await this.#lookAhead();
    if (!isFifo && input.delayMs !== undefined && input.delayMs !== state.config.settings.delayMs) await this.#keepDelay();
    if (input.keyConcurrencyMax && !state.config.settings.keyConcurrencyMax) await this.#limiter.learnKeys();
    const settings = changedSettings(this.#context.queue, state.config.settings, input);
    if (settings.deadLetters !== state.config.settings.deadLetters) state.setTotals({ dead: 0 });
    state.configure({ ...state.config, settings, updatedAtMs: this.#context.nowMs() });
    state.entries.limitKeys(settings.keyConcurrencyMax);
    if (isFifo && input.delayMs !== undefined) await applyDelay(this.#context);
    return this.#stored(this.#info());
  }

  async #keepDelay(): Promise<void> {
    const { state, cluster, view } = this.#context;
    if (!hasFeature(view, "secondQueueRecord")) return this.#lookAhead();
    await enableFeature(this.deps.metadata, "secondQueueRecord", this.deps.clock);
    keepDelay(state, await cluster.requireTails(state.config.settings.source));
  }

  async describe(): Promise<QueueDescription> {
    const { state, cluster, nowMs, view } = this.#context;
    this.#begin();
    await refreshView(this.deps.metadata);
    await this.#lookAhead();
    await this.#deadLetters.catchUp();
    this.#intake.followView();
    const sealedEndOf = (streamId: number) => view.streamById(streamId)?.segment?.seal?.finalOffset;
    const growing = [...state.cursors].filter(([streamId, { end }]) => end === null && sealedEndOf(streamId) === undefined);
    const [tails, dead] = await Promise.all([cluster.tails(growing.map(([streamId]) => streamId)), this.#deadLetters.count()]);
    const causes = { held: await findHeld(this.#context), busiestKey: await findBusiestKey(this.#context) };
    let untaken = 0;
    for (const [streamId, { position, end }] of state.cursors) {
      const tail = end ?? sealedEndOf(streamId) ?? tails.get(streamId);
      if (typeof tail === "number") untaken += state.marks.countLeft(streamId, position, tail);
    }
    const counts = { ...causes, ...state.count(nowMs()), blocked: state.entries.counts.blocked };
    const stalled = this.#intake.stall ?? this.#deadLetters.failure ?? this.scheduler.failure ?? this.#intake.failure;
    const nodeId = this.deps.metadata.registration?.nodeId ?? 0;
    return this.#stored({ ...this.#info(), ...counts, ready: counts.ready + untaken, dead, lost: state.totals.lost, stalled, nodeId });
  }

  async settle(settlement: Settlement): Promise<readonly string[]> {
    this.#begin();
    return this.#delivery.settle(settlement);
  }

  async receive(request: ReceiveRequest, signal: AbortSignal): Promise<Received> {
    this.#begin();
    return this.#delivery.receive(request, signal);
  }

  async purge(what: "messages" | "dead"): Promise<number> {
    const { state, cluster } = this.#context;
    this.#begin();
    await refreshView(this.deps.metadata);
    if (what === "dead") return this.#stored(await this.#deadLetters.takeAll("purge"));
    const tails = await cluster.requireTails(state.config.settings.source);
    this.#intake.followView();
    const followed = this.outputs.unfinished();
    let count = 0;
    for (const [streamId, { position, end }] of state.cursors) {
      const tail = end ?? tails.get(streamId) ?? 0;
      count += state.discard(streamId, (offset, entry) => (end !== null || offset < tail) && entry?.state !== "dead");
      count += state.marks.countLeft(streamId, position, tail);
      if (tail > position) state.moveCursor(streamId, tail);
    }
    this.#intake.noteMove();
    state.ids.forget(() => true);
    while (state.ids.hasRemovals) await this.#store();
    await this.outputs.notePurge(followed);
    return this.#stored(count);
  }

  async redrive(): Promise<number> {
    this.#begin();
    await refreshView(this.deps.metadata);
    const count = await this.#deadLetters.takeAll("redrive").finally(() => this.#intake.noteMove());
    return this.#stored(count);
  }

  async deadLetters(cursor: string | null, limit: number): Promise<DeadLetterPage> {
    this.#begin();
    return this.#stored(await this.#deadLetters.list(cursor, limit));
  }

  /** Runs a request about single jobs. Looking ahead drops the duplicates among them. */
  async withJobs<Result>(request: (context: QueueContext) => Promise<Result>, looksAhead = true): Promise<Result> {
    this.#begin();
    if (looksAhead) await this.#lookAhead();
    const enabling = this.state.isWaitingForVersion2 ? tryEnableFeature(this.deps.metadata, "secondQueueRecord") : null;
    if (enabling !== null) this.#context.inBackground(enabling.then(() => this.#write()));
    return this.#stored(await request(this.#context));
  }

  /** This and `discard` serve the queues whose dead-letter queue this one is. */
  async statuses(streamId: number, offsets: readonly number[]): Promise<MessageStatus[]> {
    this.#begin();
    return this.#stored(offsets.map((offset) => this.state.statusOf(streamId, offset)));
  }

  async discard(streamId: number, offsets: readonly number[]): Promise<void> {
    this.#begin();
    await discardMessages(this.#context, this.#intake, streamId, offsets);
    await this.#store();
  }

  async floors(): Promise<Floors> {
    this.#intake.followView();
    return durableFloors(this.#context);
  }

  /** Does whatever the state calls for now, and sets the timer for what it will call for next. */
  react(): void {
    if (this.ended.aborted) return;
    const { state } = this.#context;
    const nowMs = this.#context.nowMs();
    advance(state, nowMs);
    const rateDueAtMs = this.#limiter.nextDueAtMs;
    this.#receivers.distribute();
    this.#deadLetters.move();
    let dueInMs = Math.min(this.scheduler.poll(nowMs), state.entries.nextDueAtMs) - nowMs;
    if (this.#receivers.size > 0) dueInMs = Math.min(dueInMs, rateDueAtMs - nowMs);
    if (this.#receivers.size > 0 && !this.#limiter.isReached) {
      const isBlockDue = state.blocks.nextDueAtMs <= nowMs;
      if (this.#intake.hasDueBlocks && !this.#isFilling) this.#fillInBackground();
      this.#intake.watch(() => this.#fillForWaiters());
      dueInMs = Math.min(dueInMs, isBlockDue ? RETRY_MS : state.blocks.nextDueAtMs - nowMs);
    }
    this.#wakeWithin(dueInMs);
  }

  #wakeWithin(dueInMs: number): void {
    const { clock } = this.deps;
    const monotonicMs = clock.monotonicMs();
    const atMs = Math.min(monotonicMs + dueInMs, this.#upkeepAtMs);
    if (atMs > this.#timerAtMs - 1) return;
    this.#timer?.cancel();
    this.#timerAtMs = atMs;
    // The upkeep of all queues shares its wake-ups.
    this.#timer = clock.schedule(Math.max(1, atMs - monotonicMs), () => this.#tick(), atMs === this.#upkeepAtMs ? "poll" : undefined);
  }

  async #fillForWaiters(): Promise<void> {
    if (this.#receivers.size > 0) await this.#intake.fill(() => this.#receivers.size === 0 || this.#limiter.isReached);
  }

  #fillInBackground(): void {
    this.#isFilling = true;
    const filled = this.#fillForWaiters().finally(() => {
      this.#isFilling = false;
    });
    this.#context.inBackground(filled);
  }

  #tick(): void {
    const nowMs = this.deps.clock.monotonicMs();
    this.#timerAtMs = Number.POSITIVE_INFINITY;
    if (nowMs >= this.#upkeepAtMs - POLL_TICK_MS) {
      this.#upkeepAtMs = nowMs + UPKEEP_MS;
      this.#keepUp(nowMs);
    }
    this.react();
  }

  #keepUp(monotonicMs: number): void {
    const { state, records, queue, inBackground } = this.#context;
    const { leased, reserved, dead } = state.entries.counts;
    const isBusy = this.#isTrimming || this.#deadLetters.isBeingTaken || leased + reserved + dead + this.#receivers.size > 0;
    if (isBusy || state.schedules.byName.size > 0) this.markUsed();
    this.#intake.followView();
    this.#write();
    if (monotonicMs >= this.idleAtMs) {
      this.end();
      return;
    }
    records.clear();
    inBackground(this.scheduler.keepUp());
    state.ids.forgetBefore(this.#intake.horizonMs - state.config.settings.deduplicationMs - UPKEEP_MS);
    const reason = this.#intake.stall ?? this.#deadLetters.failure ?? this.scheduler.failure;
    if (reason !== null && this.#lastStall === null) this.deps.log.warn("a queue is stalled", { queue, reason });
    this.#lastStall = reason;
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    const trimmed = trimSettled(this.#context, this.deps).finally(() => {
      this.#isTrimming = false;
    });
    inBackground(trimmed);
  }

  #begin(): void {
    if (this.ended.aborted) throw changed(this.log.name);
    this.markUsed();
    advance(this.state, this.#context.nowMs());
  }

  #info(): QueueInfo {
    const { settings, createdAtMs, updatedAtMs } = this.state.config;
    return { queueId: this.log.streamId, settings, hasCreatedSource: hasCreatedSource(this.#context), createdAtMs, updatedAtMs };
  }

  async #lookAhead(): Promise<void> {
    const looked = this.#intake.lookAhead();
    this.#context.inBackground(looked);
    await settlesWithin(this.deps.clock, looked, LOOKAHEAD_WAIT_MS);
  }

  #write(): void {
    this.state.canStoreVersion2 ||= supports(this.#context.view, "secondQueueRecord");
    const change = this.ended.aborted ? null : this.state.takeChange();
    if (change === null) return;
    this.write(change);
    this.#logLost();
  }

  protected writeSnapshot(): void {
    this.log.writeSnapshotInParts(this.state.snapshot(), () => this.#write(), this.ended);
  }

  #logLost(): void {
    const count = this.state.totals.lost - this.#loggedLost;
    if (count <= 0) return;
    this.#loggedLost += count;
    if (this.#isDeleteExpected && !this.deps.cluster.exists(this.state.config.settings.source)) return;
    const fields = { queue: this.#context.queue, source: this.state.config.settings.source, count };
    this.deps.log.warn("a queue lost unfinished messages to retention, a trim or a delete of its source", fields);
  }

  #store(): Promise<void> {
    const stored = this.confirm(() => this.#write());
    this.react();
    return stored;
  }

  async #stored<Result>(result: Result): Promise<Result> {
    await this.#store();
    return result;
  }

  #noteFailure(error: unknown): void {
    if (isPicoError(error)) this.deps.log.debug("background work of a queue failed", { queue: this.#context.queue, error });
    else this.deps.onFatal(error);
    if (this.#receivers.size > 0) this.#wakeWithin(RETRY_MS);
  }
}
