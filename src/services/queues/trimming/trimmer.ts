/**
 * Frees the storage of finished jobs. It trims the settled jobs from a queue's source, and the redriven or purged records from the
 * queue's own stream of dead letters. `trim-points.ts` says how far. This file trims, and stores which readers (consumer groups and
 * subscriptions) the queue is waiting for. `thinning-requests.ts` takes care of the finished jobs that a trim cannot reach.
 *
 * A lag is the note that one reader is behind in one partition, with its position and since when (`reader-lag-format.ts`). Its life:
 * 1. A trim finds the reader behind, and keeps its records. The lag is in memory only, and begins anew whenever the reader moves.
 * 2. After two minutes without a move, the lag is stored. The queue may then be unloaded, as `reader-lag-monitor.ts` watches the lag.
 * 3. After 7 days the lag is overdue, and the reader gets one more hour, its grace period (`grace-period.ts`).
 * 4. The reader times out (`isTimedOut`), and the queue trims past it. The lag stays, with that trim's reach in `skippedTo`.
 *
 * A reader is unreachable while its node cannot be asked. It then keeps its own lags, and its id is in `unreachableIds`. Besides, all such
 * readers together get one shared lag, and only that one has `isUnreachable` set.
 */

import { assert } from "../../../lib/assert.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { Needs, QueueContext, StreamOffsets } from "../core/context.ts";
import { trimsDeadLetters, trimsSource } from "../core/trim-rule.ts";
import { ownsDeadLetters } from "../dead-letters/owned-streams.ts";
import { awaitsErasure } from "../definitions/erased-letters.ts";
import { queueStreamName } from "../definitions/queue-service.ts";
import type { Cursor } from "../state/format/cursors.ts";
import { GracePeriod } from "./grace-period.ts";
import { findUntrimmedPrivateStream, trimPrivateJobs } from "./private-trim.ts";
import { changeOfLags, lagsOf, type ReaderLag } from "./reader-lag-format.ts";
import { isOverdue, isVoid } from "./reader-lag-rules.ts";
import { type ThinningDeps, ThinningRequests } from "./thinning-requests.ts";
import { findTrimPoints, type TrimPointDeps, thinningPointOf } from "./trim-points.ts";
import { durableNeeds, durableUnsettled } from "./unsettled.ts";

/**
 * Storing a lag takes a write to the cluster's metadata. A healthy reader is behind at nearly every trim, but moves within this time, and
 * so causes no such write.
 */
const STORE_AFTER_MS = 120_000;
const TIMED_OUT = "a queue stopped keeping records for a reader that has made no progress for 7 days; restart the reader, or delete it";

export type TrimmerDeps = TrimPointDeps & ThinningDeps;

/** Whether a stream that the queue trims still has records below its cursor. It is cheap, and does not check that they are settled. */
export function mayNeedTrim(context: QueueContext): boolean {
  const { state, view } = context;
  if (findUntrimmedPrivateStream(context) !== null) return true;
  if (!state.config.settings.trim) return false;
  const hasPassedRecords = (wanted: Cursor["kind"]): boolean =>
    state.cursors
      .entries()
      .some(([streamId, { kind, position }]) => kind === wanted && position > (view.streamById(streamId)?.startOffset ?? 0));
  return (hasPassedRecords("source") && trimsSource(context)) || (hasPassedRecords("letters") && trimsDeadLetters(context));
}

/** What a trimmer has learned and not stored. It is remembered while the queue is unloaded. */
export interface TrimProgress {
  readonly lags: readonly ReaderLag[];
  readonly unreachableIds: ReadonlySet<number>;
  readonly graceEnds: GracePeriod["ends"];
  readonly mustStayLoaded: boolean;
}

export class Trimmer {
  /** The lags that the last trim has found. */
  #lags: readonly ReaderLag[];
  /** The lagging readers whose positions the last trim could not fetch. */
  #unreachableIds: ReadonlySet<number> = new Set();
  #hasUnstoredOrOverdueLag = false;
  #isTrimming = false;
  #gracePeriod: GracePeriod;
  readonly thinning: ThinningRequests;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: TrimmerDeps,
  ) {
    const { clock, view, queueId } = context;
    // Start from the stored lags, except those from before a restore or a loss of data.
    this.#lags = lagsOf(view.streamById(queueId)).filter((lag) => !isVoid(view, lag));
    this.#gracePeriod = new GracePeriod(clock);
    this.thinning = new ThinningRequests(context, deps);
  }

  /** The lags of the readers that the queue is waiting for. */
  get activeLags(): ReaderLag[] {
    return this.#lags.filter(({ isTimedOut }) => !isTimedOut);
  }

  /**
   * Whether the queue must stay in memory, for one of three reasons:
   * - A lag is not stored yet, so nothing would load the queue again when its reader moves.
   * - A lag is overdue, and its grace period is being timed.
   * - The owner of the source has not finished thinning it.
   */
  get mustStayLoaded(): boolean {
    return this.#hasUnstoredOrOverdueLag || (this.thinning.isPending && !this.deps.metadata.isRetentionPaused);
  }

  get progress(): TrimProgress {
    return {
      lags: this.#lags,
      unreachableIds: this.#unreachableIds,
      graceEnds: this.#gracePeriod.ends,
      mustStayLoaded: this.#hasUnstoredOrOverdueLag,
    };
  }

  resume({ lags, unreachableIds, graceEnds, mustStayLoaded }: TrimProgress): void {
    this.#lags = lags;
    this.#unreachableIds = unreachableIds;
    this.#gracePeriod = new GracePeriod(this.context.clock, graceEnds);
    this.#hasUnstoredOrOverdueLag = mustStayLoaded;
  }

  /** Returns the lowest offset that this queue still needs in each stream that it reads. */
  neededOffsets(): Promise<Needs> {
    return durableNeeds(this.context, this.deps.cleaningLimits.thinningWaitMs);
  }

  /** Returns all offsets of a stream that this queue still needs. */
  unsettled(streamId: number): ReturnType<typeof durableUnsettled> {
    return durableUnsettled(this.context, streamId, this.deps.cleaningLimits.thinningRequestBytesMax);
  }

  get isTrimming(): boolean {
    return this.#isTrimming;
  }

  /** Trims in the background, unless that is in progress. */
  start(): void {
    if (this.#isTrimming) return;
    this.#isTrimming = true;
    const trimmed = this.trim().finally(() => {
      this.#isTrimming = false;
    });
    this.context.inBackground(trimmed);
  }

  /**
   * Trims as far as is allowed now. A trim is a command, so this fails or waits while the database is down. Run it in the background,
   * where that delays no job.
   */
  async trim(): Promise<void> {
    const { context, deps } = this;
    const { state, view, cluster } = context;
    const { source, deadLetters } = state.config.settings;
    if (deps.metadata.isRetentionPaused) return;
    // For each stream, the first offset that this queue needs, and how far the queue has read.
    const ownNeeds = mayNeedTrim(context) ? await this.neededOffsets() : [];
    const nowMs = Math.floor(deps.metadata.databaseNowMs());
    // The readers that have stood still since `expiredUpToMs` or longer have used up their grace period, and time out in this trim.
    const time = { nowMs, expiredUpToMs: this.#gracePeriod.update(this.#lagsThatCanExpire(), nowMs) };
    // Collects the lags in the source and in the dead letters, and replaces `#lags` at the end.
    let newLags: ReaderLag[] = [];
    for (const name of [source, deadLetters]) {
      const previous = this.#lags.filter(({ stream, streamId }) => stream === name && liveEntry(view, streamId) !== null);
      const isTrimmed = (): boolean => (name === source ? trimsSource(context) : trimsDeadLetters(context));
      // The queue trims a stream of dead letters only if it owns that stream.
      const canTrim = isTrimmed() && hasSettledRecords(context, name, ownNeeds) && (name === source || (await ownsDeadLetters(context)));
      // An erasure needs the settled records too, to tell which job a later dead letter was made of.
      if (canTrim && awaitsErasure(view, name)) {
        newLags = newLags.concat(previous);
        continue;
      }
      if (!canTrim) {
        // Nothing can be removed, so the queue waits for no reader, and those lags end. It keeps the ones that have timed out, or the next
        // finished job would wait another 7 days for the same reader.
        newLags = newLags.concat(previous.filter(({ isTimedOut }) => isTimedOut));
        if (name === source) this.thinning.update(new Map());
        continue;
      }
      const points = await findTrimPoints(context, deps, { name, ownNeeds, previous, time });
      // Only now is the view current, and so has any retention that was set before these jobs ended.
      if (!isTrimmed()) continue;
      const { offsets, thinning, lags, unreachableIds } = points;
      // An unreachable reader matters here only if it has a lag, old or new, so keep only those ids. After a node's start thousands of
      // readers may be unreachable, and each unloaded queue would otherwise keep a copy of that list.
      const laggingIds = new Set([...this.#lags, ...newLags, ...lags].map(({ readerId }) => readerId));
      this.#unreachableIds = laggingIds.intersection(unreachableIds);
      // Leave out the streams that are already trimmed that far, or are gone.
      const trims = [...offsets].filter(([streamId, offset]) => offset > (view.streamById(streamId)?.startOffset ?? offset));
      const neededOffsets = new Map(ownNeeds.map(([streamId, firstNeeded]) => [streamId, firstNeeded]));
      for (const [streamId, offset] of trims) {
        assert(offset <= (neededOffsets.get(streamId) ?? 0), "a trim removes only durably settled jobs");
      }
      await Promise.all(trims.map(([streamId, offset]) => cluster.trim(streamId, offset)));
      if (name === source) this.thinning.update(thinning);
      // A timeout sets `sinceMs` to the time of its trim, so these readers have timed out in this one.
      const justTimedOut = lags.filter(({ isTimedOut, sinceMs }) => isTimedOut && sinceMs === nowMs);
      this.#logTimeouts(justTimedOut);
      newLags = newLags.concat(lags);
    }
    this.#lags = newLags;
    await this.#storeLastingLags(nowMs);
    await trimPrivateJobs(context, ownNeeds);
  }

  /**
   * Works out again how far each stream of the source may be thinned. The stream's owner asks just before it commits a pass of thinning. It
   * changes no lag, and lets no further reader time out, which is why `expiredUpToMs` is minus infinity.
   */
  async thinningEnds(): Promise<StreamOffsets> {
    const { context, deps } = this;
    if (deps.metadata.isRetentionPaused || !mayNeedTrim(context)) return [];
    const name = context.state.config.settings.source;
    const ownNeeds = await this.neededOffsets();
    const time = { nowMs: Math.floor(deps.metadata.databaseNowMs()), expiredUpToMs: Number.NEGATIVE_INFINITY };
    const { thinning } = await findTrimPoints(context, deps, { name, ownNeeds, previous: this.#lags, time });
    return trimsSource(context) ? Array.from(thinning, ([streamId, { end }]) => [streamId, end]) : [];
  }

  /**
   * Returns the lags whose grace period may run:
   * - The lag of a reader that can be asked. An unreachable reader cannot commit while its node is down, so its hour must come later.
   * - The lag that all unreachable readers share, so that the queue does not wait forever for a node that stays down.
   */
  #lagsThatCanExpire(): ReaderLag[] {
    return this.#lags.filter(({ readerId, isUnreachable: isSharedLag }) => isSharedLag || !this.#unreachableIds.has(readerId));
  }

  /**
   * Stores the lags that must survive a restart: those that have lasted for `STORE_AFTER_MS`, and those whose readers have timed out, now
   * or earlier, which `skippedTo > 0` shows.
   */
  async #storeLastingLags(nowMs: number): Promise<void> {
    const { clock, view, queue, queueId, ended } = this.context;
    const lasting = this.#lags.filter(({ sinceMs, skippedTo }) => skippedTo > 0 || nowMs - sinceMs >= STORE_AFTER_MS);
    // Null if the stored lags are already these.
    const options = changeOfLags(view.streamById(queueId), lasting);
    // A lag counts as stored only once the view shows it. So after a write, the queue stays loaded until the next trim.
    const isAllStored = options === null && lasting.length === this.#lags.length;
    this.#hasUnstoredOrOverdueLag = !isAllStored || this.#lagsThatCanExpire().some((lag) => isOverdue(lag, nowMs));
    if (options === null || ended.aborted) return;
    // The command is rejected only if the queue has been deleted meanwhile, and then needs no lags.
    const proposal = this.deps.metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} });
    await awaitOutcome(clock, proposal, queueStreamName(queue));
  }

  /** Logs once for each reader and stream or topic, however many of its partitions have a lag. */
  #logTimeouts(lags: readonly ReaderLag[]): void {
    const { log, readers } = this.deps;
    const byReader = new Map(lags.map((lag) => [`${lag.readerId} ${lag.stream}`, lag]));
    for (const { readerId, stream, isUnreachable } of byReader.values()) {
      const reader = readers.nameOf(readerId);
      if (reader === null) continue;
      log.warn(TIMED_OUT, { queue: this.context.queue, stream, [reader.kind]: reader.name, ...(isUnreachable && { isUnreachable }) });
    }
  }
}

/** Whether a trim or thinning could remove records, as far as this queue is concerned. */
function hasSettledRecords({ state, view }: QueueContext, name: string, needs: Needs): boolean {
  const streams = new Map(streamsOf(view, name).map((entry) => [entry.streamId, entry]));
  return needs.some(([streamId, firstNeeded, progress]) => {
    const entry = streams.get(streamId);
    if (entry === undefined) return false;
    return firstNeeded > entry.startOffset || (state.isSource(streamId) && thinningPointOf(view, entry, [progress]) !== null);
  });
}
