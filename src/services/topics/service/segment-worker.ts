/**
 * Does what the command log asks of this node's segments: splits and merges, closing and deleting, and removing sealed segments that
 * have no records left. The lease holder does the same for unowned segments. The view determines what is pending, so the work
 * completes whatever happens to the node that requested it.
 */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import { RESHAPE_TIMEOUT_MS, TRANSFER_TIMEOUT_MS } from "../../../domain/limits.ts";
import { BackgroundLoop } from "../../../lib/async/background-loop.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { isTransferPending } from "../../../metadata/apply/ownership.ts";
import { isRemovable } from "../../../metadata/apply/topic.ts";
import type { RejectionCode } from "../../../metadata/commands/command.ts";
import type { ReshapeAction } from "../../../metadata/commands/topic-commands.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import { pendingRequestOf, type ReshapeRequest, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { isSegment } from "../../../metadata/tables/topic-table.ts";
import { listenerOf } from "../../ownership/owner-listener.ts";
import type { OwnerLiveness } from "../../ownership/owner-liveness.ts";
import { type SegmentChanges, tooManyToMerge } from "../../streams/service/segment-changes.ts";
import { relievesSegment } from "../policy/overload.ts";
import type { Dispatcher } from "../segments/dispatcher.ts";
import type { Cut } from "../segments/load-sample.ts";
import type { HotKeyWatch } from "./hot-keys.ts";

/** Interval of the fallback poll. Applied commands wake the loop. */
const POLL_MS = 1000;
const TASKS_MAX = 256;
/** One of a topic's first segments that is sealed without a record can still be seen for this long, unless retention is shorter. */
const EMPTY_SEGMENT_KEPT_MS = 10 * 60_000;

/** The rejections of a reshape that a retry would meet again. */
const SKIP_REASONS: Partial<Readonly<Record<RejectionCode, string>>> = {
  segment_limit: "the topic's minimum or maximum number of segments does not allow it",
  topic_state: "the topic is closed or being deleted",
  gc_held: "garbage collection is held for a backup",
  layout: "the segments have changed",
};

export interface SegmentWorkerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
  readonly changes: SegmentChanges;
  readonly dispatcher: Pick<Dispatcher, "send">;
  readonly cut: (entry: SegmentEntry) => Cut;
  readonly hotKeys: Pick<HotKeyWatch, "refresh" | "heatOf">;
  /** Resolves once the mirror has the command log up to this index. Undefined if there is no mirror. */
  readonly whenMirrored?: ((index: number) => Promise<void>) | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** What this node has done as an owner since it started. */
export type ReshapeStats = Record<ReshapeAction | "skipped", number>;

interface Task {
  /** The view's index when the task started. */
  readonly index: number;
  /** A round has found work for the segment in a later view. */
  isOutdated: boolean;
}

export class SegmentWorker {
  readonly loop: BackgroundLoop;
  readonly stats: ReshapeStats = { split: 0, merge: 0, skipped: 0 };
  /** The tasks in flight, by stream id. */
  readonly #tasks = new Map<number, Task>();
  /** Why each split was requested that a hot key has prevented, by stream id. Kept while the segment is overloaded. */
  readonly #preventedSplits = new Map<number, string>();
  #hasWork = false;
  /** Whether the last round reached `TASKS_MAX`, so that segments may be waiting for a turn. */
  #isAtTaskLimit = false;

  constructor(private readonly deps: SegmentWorkerDeps) {
    const { clock, log: logger, metadata, onFatal } = deps;
    const round = async () => this.#round();
    this.loop = new BackgroundLoop({
      name: "topic_segments",
      task: "changing topic segments",
      intervalMs: POLL_MS,
      clock,
      logger,
      round,
      onFatal,
    });
    metadata.onApplied((commands, outcomes) => {
      const isNewWork = commands.some(({ type }) => type === "mark_topic" || type === "request_reshape");
      if ((isNewWork || this.#hasWork) && outcomes.some(({ applied }) => applied)) this.loop.wake();
    });
  }

  #round(): void {
    const { metadata, changes, hotKeys } = this.deps;
    const { topics } = metadata.view;
    hotKeys.refresh();
    const [marked, requested] = [[...topics.marked()], [...topics.requested()]];
    this.#hasWork = marked.length + requested.length > 0;
    for (const topic of marked) {
      if (this.#tasks.size >= TASKS_MAX) break;
      if (topic.status === "deleting")
        for (const entry of topics.segmentsOf(topic.topicId)) this.#start(entry, () => changes.remove(entry));
      else for (const entry of this.#unclosed(topic)) this.#start(entry, () => changes.close(entry));
    }
    for (const entry of requested) this.#start(entry, () => this.#reshape(entry));
    this.#reviewPreventedSplits();
    for (const entry of topics.drained()) {
      if (!isRemovable(metadata.view, entry) || !this.#isOldEnough(entry)) continue;
      this.#hasWork = true;
      this.#start(entry, () => this.#removeDrained(entry));
    }
    this.#isAtTaskLimit = this.#tasks.size >= TASKS_MAX;
  }

  /**
   * A queue drops its cursor in a removed segment, and a group ignores commits for one. Their state survives a restore from the mirror, so
   * they would read the segment again if that brought it back with its records. The seal and the trim are therefore mirrored first.
   */
  async #removeDrained(entry: SegmentEntry): Promise<void> {
    const { metadata, changes, whenMirrored } = this.deps;
    if (whenMirrored !== undefined) await whenMirrored(metadata.view.appliedIndex);
    await changes.remove(entry);
  }

  /** An upload can record the last close before its owner confirms it, and only a confirmation closes the topic. */
  #unclosed(topic: TopicEntry): readonly SegmentEntry[] {
    const active = this.deps.metadata.view.topics.activeOf(topic);
    const open = active.filter(({ isClosed }) => !isClosed);
    return open.length > 0 ? open : active.slice(0, 1);
  }

  #isOldEnough({ segment: { seal, parents }, settings }: SegmentEntry): boolean {
    if (seal === null || seal.finalOffset > 0 || parents.length > 0) return true;
    return (
      this.deps.metadata.databaseNowMs() - seal.atMs >= Math.min(settings.retention?.ms ?? EMPTY_SEGMENT_KEPT_MS, EMPTY_SEGMENT_KEPT_MS)
    );
  }

  /** Starts the task if this node is responsible for the segment and has no task for it. A failed task is retried in a later round. */
  #start(entry: SegmentEntry, task: () => Promise<void>): void {
    if (entry.isDeleted) return;
    const { metadata, log, onFatal } = this.deps;
    const { streamId, name } = entry;
    const isResponsible = metadata.view.ownerOf(entry) === null ? metadata.isLeaseHeld : this.#isOwn(entry);
    const index = metadata.view.appliedIndex;
    const running = this.#tasks.get(streamId);
    // A task may end without any I/O. Repeating it on the same view would be an endless loop that blocks the node.
    if (running !== undefined && running.index < index) running.isOutdated = true;
    if (!isResponsible || running !== undefined || this.#tasks.size >= TASKS_MAX) return;
    this.#tasks.set(streamId, { index, isOutdated: false });
    void task()
      .catch((error: unknown) => {
        if (isPicoError(error)) log.debug("failed to change a topic segment; will retry", { stream: name, error });
        else onFatal(error);
      })
      .then(() => {
        const isOutdated = this.#tasks.get(streamId)?.isOutdated === true;
        this.#tasks.delete(streamId);
        const freesTurn = this.#isAtTaskLimit && metadata.view.appliedIndex > index;
        if (isOutdated || freesTurn) this.loop.wake();
      });
  }

  #isOwn(entry: SegmentEntry): boolean {
    const { view, registration } = this.deps.metadata;
    const ownership = view.ownerOf(entry);
    return ownership !== null && sameRegistration(ownership.owner.name, registration);
  }

  /** The owner of a merge's lower segment carries it out. */
  async #reshape(entry: SegmentEntry): Promise<void> {
    const { metadata } = this.deps;
    const { request } = entry.segment;
    const nowMs = metadata.databaseNowMs();
    if (request === null) return;
    if (pendingRequestOf(entry.segment, nowMs) === null) return this.#skip(request, "it could not be done in time");
    if (request.streamIds[0] !== entry.streamId) return;
    const parents = request.streamIds.map((streamId) => metadata.view.streamById(streamId)).filter(isSegment);
    if (parents.length < request.streamIds.length) return;
    if (parents.some((parent) => isTransferPending(metadata.view, parent, nowMs))) return;
    const [, partner] = parents;
    if (partner === undefined) return this.#split(entry, request);
    if (metadata.view.ownerOf(partner) !== null && !this.#isOwn(partner)) return this.#fetchIfMergeFits(partner, request);
    return this.#replace(parents, [entry.segment.lo, partner.segment.hi], request);
  }

  #split(entry: SegmentEntry, request: ReshapeRequest): Promise<void> {
    const { lo, hi } = entry.segment;
    const cut = this.deps.cut(entry);
    if (cut.hotKeyShare !== null && !request.isManual && !relievesSegment(cut, this.deps.hotKeys.heatOf(entry.streamId) ?? 0)) {
      this.#preventedSplits.set(entry.streamId, request.reason);
      return this.#skip(request, `hot key: one key carries ${Math.round(cut.hotKeyShare * 100)}% of the load, and a key cannot be split`);
    }
    if (hi - lo < 2) return this.#skip(request, "its range holds a single hash");
    return this.#replace([entry], [lo, cut.at, hi], request);
  }

  /** The lease holder waits for minutes after a skipped split, and only the owner can see that the key's neighbours have become busy. */
  #reviewPreventedSplits(): void {
    const { metadata, hotKeys, cut } = this.deps;
    for (const [streamId, reason] of this.#preventedSplits) {
      const entry = metadata.view.streamById(streamId);
      const heat = hotKeys.heatOf(streamId);
      if (heat === null || !isSegment(entry)) this.#preventedSplits.delete(streamId);
      else if (entry.segment.request === null && relievesSegment(cut(entry), heat))
        this.#start(entry, () => this.#requestSplit(entry, reason));
    }
  }

  async #requestSplit({ streamId }: SegmentEntry, reason: string): Promise<void> {
    const { metadata } = this.deps;
    this.#preventedSplits.delete(streamId);
    const deadlineMs = Math.ceil(metadata.databaseNowMs() + RESHAPE_TIMEOUT_MS);
    await metadata.propose({ type: "request_reshape", streamIds: [streamId], reason, isManual: false, deadlineMs }).outcome;
  }

  /** A producer that both segments have counts twice here. A segment whose owner does not say counts as empty, until the merge checks it. */
  async #fetchIfMergeFits(partner: SegmentEntry, request: ReshapeRequest): Promise<void> {
    const { metadata, dispatcher, changes } = this.deps;
    const { view } = metadata;
    const parts = request.streamIds.map((streamId) => ({ streamId }));
    const question = { parts, sinceMs: null, countsProducersAtMs: metadata.databaseNowMs() };
    const results = await dispatcher.send("locate", question, listenerOf(view, partner.streamId));
    const segment = view.streamById(partner.streamId)?.segment;
    if (segment === undefined || pendingRequestOf(segment, metadata.databaseNowMs())?.deadlineMs !== request.deadlineMs) return;
    const slots = results.reduce((sum, result) => sum + (result.kind === "done" ? (result.value.producerSlots ?? 0) : 0), 0);
    if (slots > changes.mergedSlotsMax) return this.#skip(request, tooManyToMerge(changes.mergedSlotsMax).message);
    return this.#fetch(partner);
  }

  async #fetch({ streamId }: SegmentEntry): Promise<void> {
    const { metadata, liveness } = this.deps;
    const self = metadata.registration;
    if (self === null || !liveness.takesStreams(self)) return;
    const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
    await metadata.propose({ type: "start_transfer", streamId, toNodeId: self.nodeId, deadlineMs }).outcome;
  }

  /** `bounds` are the children's boundaries, ascending. */
  async #replace(parents: readonly SegmentEntry[], bounds: readonly number[], request: ReshapeRequest): Promise<void> {
    const { changes, log } = this.deps;
    const ranges = bounds.slice(1).map((hi, at) => ({ lo: bounds[at] ?? 0, hi }));
    try {
      const outcome = await changes.reshape(parents, ranges, request.reason);
      const skipReason = outcome.applied ? undefined : SKIP_REASONS[outcome.code];
      if (skipReason !== undefined) return await this.#skip(request, skipReason);
      if (!outcome.applied) return;
      this.stats[actionOf(request)] += 1;
      log.info(parents.length === 1 ? "segment split" : "segments merged", {
        streams: parents.map(({ name }) => name).join(", "),
        reason: request.reason,
      });
    } catch (error) {
      if (!isPicoError(error, "capacity_exceeded")) throw error;
      await this.#skip(request, error.message);
    }
  }

  async #skip(request: ReshapeRequest, reason: string): Promise<void> {
    const outcome = await this.deps.metadata.propose({
      type: "skip_reshape",
      action: actionOf(request),
      streamIds: request.streamIds,
      reason,
    }).outcome;
    if (outcome.applied) this.stats.skipped += 1;
  }
}

function actionOf({ streamIds }: ReshapeRequest): ReshapeAction {
  return streamIds.length === 1 ? "split" : "merge";
}
