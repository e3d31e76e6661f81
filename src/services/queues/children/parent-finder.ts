/** Finds, in the children's queue, the parent that a header names. A parent has steps until it ends, so the view suffices for that. */
import { liveEntry } from "../../../metadata/live-entry.ts";
import { type JobOrigin, parseRef, refPrefixOf } from "../../../wire/jobs.ts";
import type { QueueContext } from "../messages/context.ts";
import { queueOfStream, queueStreamName } from "../queue-service.ts";
import { stepStreamName } from "../steps/step-format.ts";

/** A purge cancels the children of many parents, and must not list all queues for each. */
const QUEUE_LIST_AGE_MS_MAX = 1000;

export class ParentFinder {
  /** The queues whose references have the prefix that was last asked for. */
  #listed: { readonly prefix: string; readonly queueIds: readonly number[]; readonly atMs: number } | null = null;

  constructor(private readonly context: QueueContext) {}

  /** Returns the ids of the queues that have steps under this reference. It has only a short hash of its queue's name, so several may. */
  queuesOf(parent: string): number[] {
    const first = parseRef(parent);
    if (first === null) return [];
    const { view, cluster } = this.context;
    // A queue may have been deleted since the list was made, and its steps stay until its children are cancelled.
    const hasSteps = (queueId: number): boolean => liveEntry(view, queueId) !== null && cluster.exists(stepStreamName(queueId, first));
    return this.#queuesWith(first.prefix).filter(hasSteps);
  }

  /** Lets the output of an ended job expire, and returns true, unless it is a redriven child that one of its parents may still ask for. */
  releaseOutput(job: JobOrigin): boolean {
    const { duplicateLinks, redrivenChildren } = this.context.state;
    const parent = redrivenChildren.parentOf(job);
    if (parent === undefined) return true;
    // Sorting puts the parents of one queue together, so that they share one listing of the queues.
    const parents = [parent, ...duplicateLinks.parentsOf(job)].sort();
    if (parents.some((each) => this.queuesOf(each).length > 0)) return false;
    redrivenChildren.forget(job);
    return true;
  }

  #queuesWith(prefix: string): readonly number[] {
    const { view, clock } = this.context;
    const atMs = clock.monotonicMs();
    if (this.#listed?.prefix !== prefix || atMs - this.#listed.atMs > QUEUE_LIST_AGE_MS_MAX) {
      const queues = view.listStreams(queueStreamName(""), null, Number.POSITIVE_INFINITY);
      const queueIds = queues.filter(({ name }) => refPrefixOf(queueOfStream(name)) === prefix).map(({ streamId }) => streamId);
      this.#listed = { prefix, queueIds, atMs };
    }
    return this.#listed.queueIds;
  }
}
