/**
 * Lets a job and its lease share one write. If a worker is waiting, and the source is on the coordinator's node, the queue ingests a job as
 * soon as it is in the node's WAL, before it is durable. The waiting receive then leases it, and the lease joins the same WAL segment.
 *
 * Invariants:
 * - A lease never survives without its job.
 * - No response shows a job before its record is durable.
 *
 * The first follows from the order of the WAL. Any record of the queue that knows of the job comes after the job in the same WAL. An entry
 * counts as durable, and is recovered, only together with all earlier ones, even if they are in other segments. Once the WAL has accepted
 * an append, that append cannot fail alone: it becomes durable, or nothing after it does. So a crash, a fence or a backup can find only what
 * it could find if the queue had waited: neither record, the job alone, or both.
 *
 * The second follows from the first. Ingesting moves the cursor, which is a change of the queue's state, and a response waits until all
 * changes are durable (`coordinator/coordinator.ts`). So does whatever the queue appends to other streams, or trims from them. Two counts
 * are given without such a write, and use `whenDurable` and `sizes` instead.
 *
 * Behind a backlog, the append goes to the scan for messages instead (`message-finder.ts`). An entry that it makes is such a change too.
 *
 * Meanwhile the cursor is beyond the source's durable tail. `ClusterStreams` hides that: a read of such records waits until they are durable.
 */

import type { OfferedAppend } from "../../../streams/service/early-reads.ts";
import type { QueueContext } from "../context.ts";
import type { Intake } from "./intake.ts";

/** How many jobs and deduplication ids a queue has in memory. */
interface Sizes {
  readonly jobs: number;
  readonly ids: number;
}

export class EarlyIntake {
  #listening: { readonly streamId: number; readonly stop: () => void } | null = null;
  /** The latest append that was ingested early. An append is offered only once the earlier ones are durable. */
  #latest: { readonly streamId: number; readonly end: number; readonly sizesBefore: Sizes } | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    /** Whether a worker is waiting, and may get a job now. */
    private readonly isAwaited: () => boolean,
  ) {
    context.ended.addEventListener("abort", () => this.#listening?.stop(), { once: true });
  }

  /**
   * Asks for the appends to the source, until the coordinator ends. A source of several streams gets none, because a read covers all of
   * them, and would wait whenever one of them is being written.
   */
  listen(): void {
    const { cluster, ended } = this.context;
    const streamId = this.intake.onlyStreamId;
    if (streamId === null || streamId === this.#listening?.streamId || ended.aborted) return;
    this.#listening?.stop();
    this.#listening = { streamId, stop: cluster.earlyReads.listen(streamId, this.#onOffer) };
  }

  /** Resolves once every job that the queue has ingested is durable. Returns null if they are already. */
  whenDurable(): Promise<void> | null {
    const latest = this.#latest;
    return latest === null ? null : this.context.cluster.earlyReads.whenDurableBelow(latest.streamId, latest.end);
  }

  /** The queue's sizes for a caller that cannot wait. While a job is not durable, they are those from before that job. */
  get sizes(): Sizes {
    const latest = this.#latest;
    const isPending = latest !== null && this.context.cluster.earlyReads.isBeingWritten(latest.streamId, latest.end);
    return isPending ? latest.sizesBefore : this.#currentSizes;
  }

  get #currentSizes(): Sizes {
    const { entries, ids, unfinishedIds } = this.context.state;
    return { jobs: entries.size, ids: ids.size + unfinishedIds.size };
  }

  readonly #onOffer = (offer: OfferedAppend): void => {
    const { state, inBackground } = this.context;
    if (this.isAwaited() || state.entries.takers.count > 0) inBackground(Promise.try(() => this.#ingest(offer)));
  };

  #ingest({ streamId, from, end, take }: OfferedAppend): void {
    const { messages } = this.intake;
    const isAtCursor = this.isAwaited() && this.intake.mayIngestAhead({ streamId, from });
    if (!isAtCursor && !messages.mayScanAhead({ streamId, from })) return;
    this.#latest = { streamId, end, sizesBefore: this.#currentSizes };
    if (isAtCursor) this.intake.ingestAhead({ streamId, from }, take());
    else messages.scanAhead({ streamId, from }, take());
    this.context.react();
  }
}
