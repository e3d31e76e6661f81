/**
 * Frees the storage of finished jobs. It trims the settled messages from a queue's source, and the redriven or purged letters from the
 * queue's own stream of dead letters. `trim-points.ts` says how far. This file trims, and stores which readers the queue is waiting for.
 * `thinning-requests.ts` takes care of the finished jobs that a trim cannot reach.
 */

import { assert } from "../../../lib/assert.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { streamsOf } from "../../cluster/units.ts";
import { ownsDeadLetters } from "../letters/owned-streams.ts";
import type { Floors, Needs, QueueContext } from "../messages/context.ts";
import { queueStreamName } from "../queue-service.ts";
import { LastHour } from "./grace-period.ts";
import { changeOfHolds, type Hold, holdsOf } from "./reader-lag-format.ts";
import { isOverdue, isVoid } from "./reader-lag-rules.ts";
import { type ThinningDeps, ThinningRequests } from "./thinning-requests.ts";
import { findTrimPoints, type TrimPointDeps, thinningPointOf } from "./trim-points.ts";
import { durableNeeds } from "./unsettled.ts";

/** Storing a hold takes a command. A healthy reader is behind at nearly every trim, but moves within this time, and so costs none. */
const STORE_AFTER_MS = 120_000;
const PASSED_OVER = "a queue stopped keeping records for a reader that has made no progress for 7 days; restart the reader, or delete it";

export type TrimmerDeps = TrimPointDeps & ThinningDeps;

/** Whether the queue trims, and some records below its cursors are still stored. It is cheap, and does not check that they are settled. */
export function mayNeedTrim({ state, view }: QueueContext): boolean {
  if (!state.config.settings.trim) return false;
  return state.cursors.entries().some(([streamId, { position }]) => position > (view.streamById(streamId)?.startOffset ?? 0));
}

export class Trimmer {
  /** As of the last trim. */
  #holds: readonly Hold[];
  #unreachableIds: ReadonlySet<number> = new Set();
  #holdsBeforeDelete: readonly Hold[] = [];
  #mustStayLoaded = false;
  readonly #lastHour: LastHour;
  readonly #thinning: ThinningRequests;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: TrimmerDeps,
  ) {
    const { clock, view, queueId, ended } = context;
    this.#holds = holdsOf(view.streamById(queueId)).filter((hold) => !isVoid(view, hold));
    this.#lastHour = new LastHour(clock);
    this.#thinning = new ThinningRequests(context, deps);
    ended.addEventListener("abort", () => this.#logUnreadAtDelete());
  }

  /** The holds of the readers that the queue is waiting for. */
  get activeHolds(): Hold[] {
    return this.#holds.filter(({ isPassedOver }) => !isPassedOver);
  }

  /** Whether a hold is not stored yet, so that nothing would load the queue again, or is in its last hour, or thinning is pending. */
  get mustStayLoaded(): boolean {
    return this.#mustStayLoaded || (this.#thinning.isPending && !this.deps.metadata.isRetentionPaused);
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
    const ownNeeds = mayNeedTrim(context) ? await durableNeeds(context, deps.cleaningLimits.thinningWaitMs) : [];
    const nowMs = Math.floor(deps.metadata.databaseNowMs());
    const time = { nowMs, expiredUpToMs: this.#lastHour.update(this.#holdsThatCanExpire(), nowMs) };
    let current: Hold[] = [];
    for (const name of [source, deadLetters]) {
      const previous = this.#holds.filter(({ stream, streamId }) => stream === name && liveEntry(view, streamId) !== null);
      const canTrim = hasSettledRecords(context, name, ownNeeds) && (name === source || (await ownsDeadLetters(context)));
      if (!canTrim) {
        // No reader holds anything back, but the queue must remember the ones that it has passed over.
        current = current.concat(previous.filter(({ isPassedOver }) => isPassedOver));
        if (name === source) this.#thinning.update(new Map());
        continue;
      }
      const points = await findTrimPoints(context, deps, { name, ownNeeds, previous, time });
      const { offsets, thinning, holds, purgedReaders, unreachableIds } = points;
      this.#unreachableIds = unreachableIds;
      const due = [...offsets].filter(([streamId, offset]) => offset > (view.streamById(streamId)?.startOffset ?? offset));
      const floors = new Map(ownNeeds.map(([streamId, floor]) => [streamId, floor]));
      for (const [streamId, offset] of due) {
        assert(offset <= (floors.get(streamId) ?? 0), "a trim removes only durably settled jobs");
      }
      await Promise.all(due.map(([streamId, offset]) => cluster.trim(streamId, offset)));
      if (name === source) this.#thinning.update(thinning);
      const justPassedOver = holds.filter(({ isPassedOver, sinceMs }) => isPassedOver && sinceMs === nowMs);
      this.#warn(PASSED_OVER, justPassedOver);
      this.#warn("a purge of a queue discarded records that a reader had not read", purgedReaders);
      current = current.concat(holds);
    }
    this.#holds = current;
    await this.#storeLastingHolds(nowMs);
  }

  /** Whether the last trim has found a sleeper with finished jobs behind it, in a stream that can be thinned. */
  wouldThin(streamId: number): boolean {
    return this.#thinning.isWanted(streamId);
  }

  /** Works out again how far each stream of the source may be thinned. It changes no hold, and passes no further reader over. */
  async thinningEnds(): Promise<Floors> {
    const { context, deps } = this;
    if (deps.metadata.isRetentionPaused || !mayNeedTrim(context)) return [];
    const name = context.state.config.settings.source;
    const ownNeeds = await durableNeeds(context, deps.cleaningLimits.thinningWaitMs);
    const time = { nowMs: Math.floor(deps.metadata.databaseNowMs()), expiredUpToMs: Number.NEGATIVE_INFINITY };
    const { thinning } = await findTrimPoints(context, deps, { name, ownNeeds, previous: this.#holds, time });
    return Array.from(thinning, ([streamId, { end }]) => [streamId, end]);
  }

  /** Call it before a delete of the queue removes its streams. Like a purge, that does not wait for readers, but it logs them. */
  expectDelete(): void {
    this.#holdsBeforeDelete = this.activeHolds;
  }

  /** A reader cannot commit while its node is down, so its last hour must come after that. The hold of all such readers bounds the wait. */
  #holdsThatCanExpire(): Hold[] {
    return this.#holds.filter(({ readerId, isUnreachable }) => isUnreachable || !this.#unreachableIds.has(readerId));
  }

  async #storeLastingHolds(nowMs: number): Promise<void> {
    const { clock, view, queue, queueId, ended } = this.context;
    const lasting = this.#holds.filter(({ sinceMs, skippedTo }) => skippedTo > 0 || nowMs - sinceMs >= STORE_AFTER_MS);
    const options = changeOfHolds(view.streamById(queueId), lasting);
    const isAllStored = options === null && lasting.length === this.#holds.length;
    this.#mustStayLoaded = !isAllStored || this.#holdsThatCanExpire().some((hold) => isOverdue(hold, nowMs));
    if (options === null || ended.aborted) return;
    // The command is rejected only if the queue has been deleted meanwhile, and then needs no holds.
    const proposal = this.deps.metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} });
    await awaitOutcome(clock, proposal, queueStreamName(queue));
  }

  #logUnreadAtDelete(): void {
    const deleted = this.#holdsBeforeDelete.filter(({ streamId }) => liveEntry(this.context.view, streamId) === null);
    this.#warn("a queue was deleted with records that a reader had not read; keepSource would have kept them", deleted);
  }

  /** Logs one line for all partitions of a reader. */
  #warn(message: string, holds: readonly Pick<Hold, "readerId" | "stream" | "isUnreachable">[]): void {
    const { log, readers } = this.deps;
    const byReader = new Map(holds.map((hold) => [`${hold.readerId} ${hold.stream}`, hold]));
    for (const { readerId, stream, isUnreachable } of byReader.values()) {
      const reader = readers.nameOf(readerId);
      if (reader === null) continue;
      log.warn(message, { queue: this.context.queue, stream, [reader.kind]: reader.name, ...(isUnreachable && { isUnreachable }) });
    }
  }
}

/** Whether a trim or thinning could remove records, as far as this queue is concerned. */
function hasSettledRecords({ state, view }: QueueContext, name: string, needs: Needs): boolean {
  const streams = new Map(streamsOf(view, name).map((entry) => [entry.streamId, entry]));
  return needs.some(([streamId, floor, reach]) => {
    const entry = streams.get(streamId);
    if (entry === undefined) return false;
    return floor > entry.startOffset || (state.isSource(streamId) && thinningPointOf(view, entry, [reach]) !== null);
  });
}
