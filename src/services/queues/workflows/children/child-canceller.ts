/**
 * Cancels the children of a parent job that has ended. It runs in the children's queue. A parent lists its children in calls, which are
 * records among its steps. For example, when a user cancels a parent:
 *
 * 1. The parent's fate (`fate.ts`) becomes `ending`. Its children are kept from starting (`../ancestors/child-gate.ts`, which asks
 *    `judge`).
 * 2. The parent's queue runs its "cleanup" (`cancel-calls.ts`), which sends the children in the parent's calls to `cancel`.
 * 3. The fate becomes `removed`. A child may still be left, because a worker can die after sending children but before storing its call.
 *    When such a child is about to start, it is cancelled if it has the default id of a child, which begins with the parent's reference
 *    (`judge`, then `cancelUnlisted`).
 *
 * The cancel needs no permission, because both sides have agreed to it: the parent's call names the job, and the job's `pico-parent` header
 * names the parent. So a call cannot cancel an unrelated job, not even by sending a duplicate of it, and a forged header endangers only its
 * own job.
 *
 * The cancel may come long after the parent's end. A child that has been redriven since then is spared, because a user wants it to run.
 */

import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { type JobOrigin, parseRef } from "../../../../wire/jobs.ts";
import { UNTRACKED } from "../../../coordination/tracked-change.ts";
import type { QueueContext } from "../../core/context.ts";
import { queuesOf } from "../../definitions/directory.ts";
import type { Job } from "../../definitions/queue-service.ts";
import { firstOriginOf, hasChildId, originOf, parentOf } from "../../definitions/record-headers.ts";
import { stepStreamName } from "../../definitions/step-stream-names.ts";
import { type Found, ignoreMissingJob, type Jobs } from "../../jobs/jobs.ts";
import { CHILD_WAIT_MS_MAX, type StoppingFate } from "./fate.ts";
import type { ParentFinder } from "./parent-finder.ts";
import type { Parents } from "./parents.ts";

const CONCURRENT_CANCELS_MAX = 16;

interface ChildCancellerDeps {
  readonly jobs: Jobs;
  readonly parents: Parents;
  readonly finder: ParentFinder;
}

export type Verdict = "start" | "wait" | "cancel";

interface EndedParent {
  readonly ref: string;
  /** Children that were redriven after this time are spared. So 0 spares every redriven child. */
  readonly endedAtMs: number;
}

export class ChildCanceller {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: ChildCancellerDeps,
  ) {}

  /**
   * Decides whether a job whose parent has died or ended may start, must wait or is cancelled. `fate` is the parent's.
   * `../ancestors/parent-fates.ts` also asks this about a job whose own child is about to start, as that child shares the verdict.
   */
  judge(found: Found, parentRef: string, fate: StoppingFate): Verdict {
    const { state, view, queue, nowMs } = this.context;
    const { record } = found.job;
    // After the cleanup, use 0 to spare any redriven job. The end that counts may be that of a distant ancestor, whose time only the
    // cleanup knew, and the cleanup has already cancelled the listed jobs that were redriven before it.
    // A death is stamped when its letter is stored, so a redrive in the same millisecond has come after it.
    const endedAtMs = { removed: 0, ending: fate.atMs, dead: fate.atMs - 1 }[fate.state];
    const parent = { ref: parentRef, endedAtMs };
    if (!this.#endsWithParent(parent, firstOriginOf(queue, record) ?? originOf(found.job), found)) return "start";
    if (fate.state !== "removed") return "wait";
    // The cleanup is over, and has not cancelled this job, so no stored call lists it. The default id proves that the parent has sent it.
    // But if several queues read the source, neither the id nor the header says which of them the parent has called.
    const isOnlyQueue = queuesOf(view, state.config.settings.source).length === 1;
    if (isOnlyQueue && hasChildId(record, parentRef)) return "cancel";
    // Nothing proves that the job is this parent's child. But the parent's worker may still send a late call that lists the job and gets it
    // cancelled, so the job waits for a while. It does not if such a call is unlikely to come to this queue: the source has several queues,
    // and no parent is polling this one for children (`isTracking`).
    const mayGetLateCall = isOnlyQueue || state.watchedEnds.isTracking;
    return mayGetLateCall && nowMs() - fate.atMs < CHILD_WAIT_MS_MAX ? "wait" : "start";
  }

  /** Cancels children that no call lists, and for which `judge` has returned `cancel`. */
  async cancelUnlisted(parentRef: string, children: readonly JobOrigin[]): Promise<void> {
    await mapConcurrently(children, CONCURRENT_CANCELS_MAX, (child) => this.#cancelOne({ ref: parentRef, endedAtMs: 0 }, child));
    await this.context.store();
  }

  /** Serves the request of a parent's cleanup. `refs` are the children, and `parentQueueId` is null if that queue has been deleted. */
  async cancel(parentQueueId: number | null, parentRef: string, refs: readonly string[], endedAtMs: number): Promise<void> {
    const { state, queue, queueId } = this.context;
    const parent = { ref: parentRef, endedAtMs };
    // Do nothing if a queue other than the sender has steps under the parent's reference, since the real parent may be alive there. A
    // reference has only a short hash of its queue's name, so someone could name a queue so that its jobs pass for those of another.
    if (await this.deps.finder.hasSteps(parentRef, parentQueueId)) return;
    const dead = await mapConcurrently(originsOf(refs), CONCURRENT_CANCELS_MAX, (child) => this.#cancelOne(parent, child));
    // Dead children stay, but their own children must be cancelled. They have none unless a job of this queue has ever made a call.
    if (!state.config.hasCalls) return;
    const stepsOfDeadChildren = dead
      .filter((job) => job !== null)
      .map((job) => stepStreamName(queueId, firstOriginOf(queue, job.record) ?? originOf(job)));
    await mapConcurrently([...new Set(stepsOfDeadChildren)], CONCURRENT_CANCELS_MAX, (stream) =>
      this.deps.parents.cancelCalls(stream, parent.endedAtMs),
    );
  }

  /**
   * Cancels one child, or returns it if it is dead. A dead child stays, because its dead letter shows what went wrong, but the caller
   * must cancel its own children.
   */
  async #cancelOne(parent: EndedParent, child: JobOrigin): Promise<Job | null> {
    const { clock } = this.context;
    // Let other requests run. Cached reads never wait for I/O, so a long series of cancels would otherwise block the event loop.
    await new Promise<void>((resolve) => clock.soon(resolve));
    try {
      const original = await this.#originalOf(child);
      // This is a function because `cancelIf` tests the job again after it has dropped the duplicates in the backlog. One of those may show
      // that another sender needs the job.
      const shouldCancel = (found: Found): boolean => found.job.state !== "dead" && this.#endsWithParent(parent, original, found);
      const found = await this.deps.jobs.cancelIf(original, shouldCancel, UNTRACKED, parent.endedAtMs);
      if (found === null) return null;
      return found.job.state === "dead" && this.#endsWithParent(parent, original, found) ? found.job : null;
    } catch (error) {
      return ignoreMissingJob(error);
    }
  }

  /** Returns the earlier job that the child duplicates, or else the child itself. */
  async #originalOf(child: JobOrigin): Promise<JobOrigin> {
    await this.deps.jobs.dropIfDuplicate(child);
    return this.context.state.originalOf(child) ?? child;
  }

  /**
   * Whether the parent's end cancels this job. It does if the job names that parent, no other sender shares the job through a duplicate,
   * and the job has not been redriven since that end.
   */
  #endsWithParent(parent: EndedParent, original: JobOrigin, found: Found): boolean {
    const { duplicateLinks } = this.context.state;
    if (parentOf(found.job.record) !== parent.ref || duplicateLinks.isNeededByOthers(original, parent.ref)) return false;
    const redrivenAtMs = this.redriveTimeOf(found);
    return redrivenAtMs === null || redrivenAtMs <= parent.endedAtMs;
  }

  /** Returns when the job was redriven, or null if it is dead or has never been redriven. */
  redriveTimeOf({ streamId, offset, job }: Found): number | null {
    const { state, ledger, queue, nowMs } = this.context;
    if (job.state === "dead") return null;
    // There are two kinds of redrive. The first appends a copy to the source, as a rerun does too. The copy's timestamp is the time of the
    // redrive.
    const isCopy = firstOriginOf(queue, job.record) !== null || state.reruns.findByReplacement(originOf(job)) !== undefined;
    if (state.isSource(streamId)) return isCopy ? job.record.timestampMs : null;
    // The second kind runs the job from its dead letter. If the job has no entry and the time is not known, it counts as just redriven.
    const entry = state.entries.find(streamId, offset);
    if (entry === undefined) return state.deferred.find(streamId, offset)?.sinceMs ?? ledger.redriveTimeOf(streamId, offset) ?? nowMs();
    // `sinceMs` is the time of the redrive, until a snooze overwrites it. The first delivery after the redrive (0 if there has been none)
    // is then the closest time that the queue has.
    return entry.firstReceivedAtMs === 0 ? entry.sinceMs : Math.min(entry.sinceMs, entry.firstReceivedAtMs);
  }
}

function originsOf(refs: readonly string[]): JobOrigin[] {
  return refs.flatMap((ref) => parseRef(ref) ?? []).map(({ prefix, ...origin }) => origin);
}
