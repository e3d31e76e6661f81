/**
 * Cancels, in the children's queue, the children of a parent that has ended.
 *
 * That needs no right, because both sides have agreed: the parent's call names the job, and the job's header names the parent. So a call
 * cannot cancel a stranger's job, even as the original of its duplicate, and a forged header puts only its own job at risk.
 */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { type JobOrigin, parseRef } from "../../../wire/jobs.ts";
import { UNTRACKED } from "../../coordination/tracked-change.ts";
import type { Jobs } from "../jobs/jobs.ts";
import { firstOriginOf, originOf, parentOf } from "../message-format.ts";
import type { QueueContext } from "../messages/context.ts";
import type { Job } from "../queue-service.ts";
import { stepStreamName } from "../steps/step-format.ts";
import type { ParentFinder } from "./parent-finder.ts";
import type { Parents } from "./parents.ts";

const CONCURRENT_CANCELS_MAX = 16;

export class ChildCanceller {
  constructor(
    private readonly context: QueueContext,
    private readonly jobs: Jobs,
    private readonly parents: Parents,
    private readonly finder: ParentFinder,
  ) {}

  async cancel(parentQueueId: number | null, parent: string, refs: readonly string[]): Promise<void> {
    // Someone could choose a queue's name so that its jobs pass for those of another queue.
    if (this.finder.queuesOf(parent).some((queueId) => queueId !== parentQueueId)) return;
    const children = refs.flatMap((ref) => parseRef(ref) ?? []);
    const dead = await mapConcurrently(children, CONCURRENT_CANCELS_MAX, ({ prefix, ...child }) => this.#cancelOne(parent, child));
    const { state, queue, queueId } = this.context;
    if (!state.config.hasCalls) return;
    const streams = dead
      .filter((job) => job !== null)
      .map((job) => stepStreamName(queueId, firstOriginOf(queue, job.record) ?? originOf(job)));
    await mapConcurrently([...new Set(streams)], CONCURRENT_CANCELS_MAX, (stream) => this.parents.cancelCalls(stream));
  }

  /** Returns the child if it is dead. It then stays, because its letter shows what went wrong, but its own children must go. */
  async #cancelOne(parent: string, child: JobOrigin): Promise<Job | null> {
    const { state, clock } = this.context;
    // Reads from the cache never wait for I/O, so the cancels would block other requests.
    await new Promise<void>((resolve) => clock.soon(resolve));
    try {
      await this.jobs.dropIfDuplicate(child);
      const original = state.originalOf(child) ?? child;
      // `cancelIf` asks again after it has dropped the duplicates in the backlog.
      const isOwn = ({ record }: Job): boolean => parentOf(record) === parent && !state.duplicateLinks.isNeededByOthers(original, parent);
      const found = await this.jobs.cancelIf(original, (job) => job.state !== "dead" && isOwn(job), UNTRACKED);
      return found?.state === "dead" && isOwn(found) ? found : null;
    } catch (error) {
      if (!isPicoError(error, "not_found")) throw error;
      return null;
    }
  }
}
