/**
 * Asks the owners of a queue's source to thin it.
 *
 * A trim removes only the start of a stream, so one job that waits for weeks keeps all later records stored. Thinning removes the
 * finished jobs after it, and keeps the unfinished ones at their offsets. `trim-points.ts` says how far, and
 * `streams/cleaning/thinner.ts` does the work on the stream's owner.
 *
 * For example, the job at offset 5 sleeps for a month, and all others below 1000 have finished. The request says to keep offset 5, and
 * everything from 1000 on. The owner replies `done`, or `later` if it has work left, and the request is then repeated.
 *
 * Invariant: a request keeps every job that any queue of the source has not durably settled. A settled job never needs its record in
 * the source again, so an outdated request only keeps too much.
 *
 * Thinning reaches only the records that have been uploaded, and that upload may come after the queue's last use. So until the owner
 * is done, the queue stays in memory. It also sets an option on its hidden stream, by which `reader-lag-monitor.ts` loads it after a
 * restart.
 */
import { queueStreamType } from "../../../domain/queue-stream-type.ts";
import type { CleaningLimits } from "../../../engine/cleaning/base-writer.ts";
import { encodeKept, mergeRuns, runsOf } from "../../../engine/cleaning/offset-runs.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import type { ThinningReply, ThinningRequest } from "../../streams/cleaning/thinner.ts";
import type { OtherQueues, QueueContext } from "../core/context.ts";
import { awaitsThinning, queuesOf } from "../definitions/directory.ts";
import { queueStreamName } from "../definitions/queue-service.ts";
import type { ThinningPoint } from "./trim-points.ts";
import { durableUnsettled } from "./unsettled.ts";

/**
 * Building a request takes time in proportion to the unsettled jobs. So the pause between requests doubles for as long as the owner
 * thins nothing.
 */
const PAUSE_MS_MIN = 5000;
const PAUSE_MS_MAX = 60_000;

export interface ThinningDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly queues: OtherQueues;
  readonly cleaningLimits: CleaningLimits;
  readonly thinAtOwner: OwnerCall<ThinningRequest, ThinningReply>;
}

interface LastRequest {
  readonly point: ThinningPoint;
  readonly reply: ThinningReply;
  /**
   * The id of the stream's base at the time of the request. The base holds the records that thinning has kept, and each pass of thinning
   * makes a new one. So another id shows that the owner has thinned since.
   */
  readonly baseId: number | undefined;
  /** When the request was sent, on the monotonic clock. */
  readonly atMs: number;
  /** How long after `atMs` the request may be repeated. */
  readonly pauseMs: number;
}

export class ThinningRequests {
  /** By stream id. */
  readonly #last = new Map<number, LastRequest>();
  /** By stream id, how far each stream may be thinned, as of the last trim. */
  #points: ReadonlyMap<number, ThinningPoint> = new Map();
  #isAsking = false;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: ThinningDeps,
  ) {}

  /** Whether requests are in flight, or the stored option `awaitsThinning` says that an owner has work left. */
  get isPending(): boolean {
    return this.#isAsking || awaitsThinning(this.context.view.streamById(this.context.queueId));
  }

  /** Whether the last trim has found a long-waiting job with finished jobs after it, in a stream that can be thinned. */
  isWanted(streamId: number): boolean {
    return this.#points.has(streamId);
  }

  /** Call it after each trim, with the streams that may be thinned. It works in the background, so that a slow store delays no trim. */
  update(points: ReadonlyMap<number, ThinningPoint>): void {
    this.#points = points;
    if (this.#isAsking) return;
    for (const streamId of this.#last.keys()) if (!points.has(streamId)) this.#last.delete(streamId);
    if (points.size === 0 && !this.isPending) return;
    this.#isAsking = true;
    const asked = this.#askAll(points).finally(() => {
      this.#isAsking = false;
    });
    this.context.inBackground(asked);
  }

  /** Sends the requests that are due. Then it sets the option `awaitsThinning` if an owner has work left, and otherwise removes it. */
  async #askAll(points: ReadonlyMap<number, ThinningPoint>): Promise<void> {
    const { clock, view, queue, queueId, ended } = this.context;
    let hasWorkLeft = false;
    // One at a time, so that only one request is in memory.
    for (const [streamId, point] of points) {
      if ((await this.#askIfDue(streamId, point)) === "later") hasWorkLeft = true;
    }
    // Stop if the queue no longer runs here, or if the option already has the right value.
    if (ended.aborted || hasWorkLeft === awaitsThinning(view.streamById(queueId))) return;
    const options = { awaitsThinning: hasWorkLeft ? true : null };
    const proposal = this.deps.metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} });
    await awaitOutcome(clock, proposal, queueStreamName(queue));
  }

  /** Returns "done" if the owner has nothing to do for now, or "later" if the request must be repeated. */
  async #askIfDue(streamId: number, point: ThinningPoint): Promise<ThinningReply> {
    const { clock, view, queue } = this.context;
    const last = this.#last.get(streamId);
    // An `end` of 0 says that a group or subscription has not got past the first unsettled job, so nothing may be thinned yet. That counts
    // as "done", because the queue is then waiting for the reader, and asks again after the trim that sees it move.
    if (point.end === 0) return "done";
    // The owner has finished the last request, and nothing has changed since.
    if (last?.reply === "done" && Bun.deepEquals(last.point, point)) return "done";
    const baseId = view.streamById(streamId)?.base?.streamId;
    const hasMadeNoProgress = last?.reply === "later" && last.baseId === baseId;
    const atMs = clock.monotonicMs();
    if (hasMadeNoProgress && atMs < last.atMs + last.pauseMs) return "later";
    const reply = await this.#ask(streamId, point.end).catch((error: unknown): ThinningReply => {
      if (!isPicoError(error)) throw error;
      this.deps.log.debug("failed to ask for the source of a queue to be thinned", { queue, error });
      return "later";
    });
    const pauseMs = hasMadeNoProgress ? Math.min(2 * last.pauseMs, PAUSE_MS_MAX) : PAUSE_MS_MIN;
    this.#last.set(streamId, { point, reply, baseId, atMs, pauseMs });
    return reply;
  }

  /** Merges the unsettled offsets of all queues of the source, and asks the stream's owner to keep only those below `end`. */
  async #ask(streamId: number, end: number): Promise<ThinningReply> {
    const { state, view, queueId } = this.context;
    const { queues, thinAtOwner, cleaningLimits } = this.deps;
    const { source } = state.config.settings;
    const bytesMax = cleaningLimits.thinningRequestBytesMax;
    const queueIds = queuesOf(view, source).map((queue) => queue.streamId);
    // `kept` is some ranges of offsets, and everything from `kept.end` on. It starts without ranges, and each queue adds its own. If they
    // outgrow `bytesMax`, `encodeKept` lowers the end, which only keeps more.
    let kept = encodeKept([], end, bytesMax);
    for (const id of queueIds) {
      const unsettled =
        id === queueId ? await durableUnsettled(this.context, streamId, bytesMax) : (await queues.unsettled(id, [streamId]))?.result;
      // That queue has just been deleted.
      if (unsettled === undefined) return "later";
      kept = encodeKept(mergeRuns(runsOf(kept), runsOf(unsettled)), Math.min(kept.end, unsettled.end), bytesMax);
    }
    const response = await thinAtOwner(streamId, { queueId, queueType: queueStreamType(source), queueIds, kept });
    // Without a response the stream is gone, and there is nothing to thin.
    return response?.result ?? "done";
  }
}
