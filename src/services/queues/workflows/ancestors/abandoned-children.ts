/**
 * Finds the dead children that a bulk redrive must skip. Their parent or an earlier ancestor has abandoned them: it has ended, or has gone
 * on without them (`../children/failed-calls.ts`). Say a payment has died, and its parent has released the stock. A redrive would charge the
 * card, and the order would stay unpaid.
 *
 * A dead job whose id a newer job has taken counts as abandoned too, even if it is not a child (`jobs/id-takeovers.ts`). So do its
 * descendants, whose work the newer job repeats.
 *
 * The children's queue asks the parents' queue, which reads the parents' steps, and asks in turn about their own parents.
 */
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { requireCurrentView } from "../../../../metadata/log/refresh-view.ts";
import { formatRef, isSameOrigin, type JobOrigin, parseRef, refPrefixOf } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import { isCreatedThroughSqs } from "../../core/endings/sqs-queue.ts";
import { deadJobIdOf } from "../../dead-letters/id-conflicts.ts";
import type { DeadLetterReader } from "../../dead-letters/reader.ts";
import type { Job } from "../../definitions/queue-service.ts";
import { callerOf, firstOriginOf, originOf } from "../../definitions/record-headers.ts";
import type { IdTakeovers } from "../../jobs/id-takeovers.ts";
import { ignoreMissingJob, type Jobs } from "../../jobs/jobs.ts";
import { FailedCalls } from "../children/failed-calls.ts";
import type { ParentQueues } from "../children/parent-queues.ts";
import type { ChildOfParent, RequestDeps } from "../children/requests.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import { ANCESTORS_MAX } from "./fate-requests.ts";

/** Each lookup holds a job's record, or a page of its steps. */
const CONCURRENT_LOOKUPS_MAX = 16;

type SentJob = Pick<Job, "record" | "segmentId" | "deadAtMs">;

interface AbandonedChildrenDeps extends RequestDeps {
  readonly parentQueues: ParentQueues;
  readonly jobs: Jobs;
  readonly letters: DeadLetterReader;
  readonly idTakeovers: IdTakeovers;
  readonly streams: StepStreams;
}

interface Question {
  /** The index of the job that is asked about. */
  readonly at: number;
  readonly prefix: string;
  readonly child: ChildOfParent;
}

/** What a parent's steps say about its children that have given it no result. */
interface ParentCalls {
  readonly calls: readonly { readonly queue: string; readonly isOver: boolean; readonly hasParentGoneOn: boolean }[];
  readonly isOverByChild: ReadonlyMap<string, boolean>;
}

interface KeptCalls extends ParentCalls {
  /** Names the parent, and changes with everything that the calls depend on. */
  readonly version: string;
  readonly recordCount: number;
}

export class AbandonedChildren {
  /** Those of the largest parent that was read lately. A redrive asks about its children page by page, and each page would read all its steps. */
  #keptCalls: KeptCalls | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: AbandonedChildrenDeps,
  ) {}

  /** Frees the memory of an earlier redrive. */
  keepUp(): void {
    this.#keptCalls = null;
  }

  /** Tells for each job of this queue whether it is abandoned. Throws if the queue of a parent is unavailable. */
  async check(jobs: readonly SentJob[], generation = 1): Promise<boolean[]> {
    if (generation > ANCESTORS_MAX) return jobs.map(() => false);
    const questions = jobs.flatMap((job, at) => this.#questionsAbout(job, at));
    const verdicts = jobs.map(() => false);
    for (const { at } of questions) verdicts[at] = true;
    // One parent that still wants the child is enough. Several may share it, and several queues may have the prefix of one.
    for (const [prefix, ofPrefix] of Map.groupBy(questions, (question) => question.prefix)) {
      if (this.deps.parentQueues.idsWith(prefix).length === 0) await requireCurrentView(this.deps.metadata);
      for (const queueId of this.deps.parentQueues.idsWith(prefix)) {
        const done = await this.deps.childRequests.findAbandoned(queueId, [ofPrefix.map(({ child }) => child), generation]);
        for (const [index, { at }] of ofPrefix.entries()) if (done?.result[index] === false) verdicts[at] = false;
      }
    }
    const isSqsQueue = isCreatedThroughSqs(this.context.state.config.settings);
    const ids = jobs.map((job, at) => (verdicts[at] || job.deadAtMs === undefined ? null : deadJobIdOf(job, isSqsQueue)));
    const areTakenOver = await this.deps.idTakeovers.check(ids);
    return verdicts.map((isAbandoned, at) => isAbandoned || areTakenOver[at] === true);
  }

  /** Like `check`, for jobs that a client has named. One that has ended is not abandoned. */
  async checkOrigins(origins: readonly JobOrigin[]): Promise<boolean[]> {
    const verdicts = origins.map(() => false);
    const children: { readonly at: number; readonly job: SentJob }[] = [];
    await mapConcurrently([...origins.entries()], CONCURRENT_LOOKUPS_MAX, async ([at, origin]) => {
      const found = await this.deps.jobs.findJobOrCopy(origin).catch(ignoreMissingJob);
      if (found !== null) children.push({ at, job: withoutBody(found.job) });
    });
    const ofChildren = await this.check(children.map(({ job }) => job));
    for (const [index, { at }] of children.entries()) verdicts[at] = ofChildren[index] === true;
    return verdicts;
  }

  /** Tells the queue of these children which of them their parents in this queue have abandoned. */
  async answer(children: readonly ChildOfParent[], generation: number): Promise<boolean[]> {
    const verdicts = children.map(() => true);
    const byParent = Map.groupBy(children.entries(), ([, { parent }]) => formatRef("", parent));
    const waitingParents: { readonly job: SentJob; readonly indexes: readonly number[] }[] = [];
    await mapConcurrently([...byParent.values()], CONCURRENT_LOOKUPS_MAX, async (ofParent) => {
      const first = ofParent[0]?.[1].parent;
      const parent = first === undefined ? null : await this.#readParent(first);
      if (parent === null) return;
      const indexes = ofParent.flatMap(([at, child]) => (parent.wants(child) ? [at] : []));
      if (indexes.length > 0) waitingParents.push({ job: parent.job, indexes });
    });
    const parents = waitingParents.map(({ job }) => job);
    const ofParents = await this.check(parents, generation + 1);
    for (const [index, { indexes }] of waitingParents.entries()) for (const at of indexes) verdicts[at] = ofParents[index] === true;
    return verdicts;
  }

  /** Whether this job, whose steps are in `stream`, may have gone on without a child that has given it no result. */
  async hasAbandonedCall(stream: string, parent: Job): Promise<boolean> {
    const { calls } = await this.deps.streams.withLock(stream, () => this.#readCalls(stream, parent));
    return calls.some(({ hasParentGoneOn }) => hasParentGoneOn);
  }

  #questionsAbout(job: SentJob, at: number): Question[] {
    const caller = callerOf(job.record);
    if (caller === null) return [];
    const { state, queue } = this.context;
    const first = firstOriginOf(queue, job.record) ?? originOf(job);
    const origins = [first, ...state.reruns.predecessorsOf(first)];
    const refs = origins.map((origin) => formatRef(refPrefixOf(queue), origin));
    return [...new Set([caller, ...state.duplicateLinks.parentsOf(first)])].flatMap((parentRef) => {
      const parsed = parseRef(parentRef);
      if (parsed === null) return [];
      const { prefix, ...parent } = parsed;
      return [{ at, prefix, child: { parent, queue, refs } }];
    });
  }

  /** Returns null if the parent has ended. A rerun's replacement has the calls that it has kept. */
  async #readParent(first: JobOrigin): Promise<{ readonly job: SentJob; wants(child: ChildOfParent): boolean } | null> {
    const { jobs, letters, streams } = this.deps;
    const latest = this.context.state.reruns.latestOf(first);
    const found = await jobs.findJobOrCopy(latest).catch(ignoreMissingJob);
    if (found === null || (found.job.deadAtMs !== undefined && (await letters.statusOf(found)) === "finished")) return null;
    const stream = streams.nameOf(latest);
    const { calls, isOverByChild } = await streams.withLock(stream, () => this.#readCalls(stream, found.job));
    const wants = ({ queue, refs }: ChildOfParent): boolean => {
      const isListedAsOver = refs.map((ref) => isOverByChild.get(ref)).find((isOver) => isOver !== undefined);
      if (isListedAsOver !== undefined) return !isListedAsOver;
      // The child belongs to a call that the rerun has dropped.
      if (!isSameOrigin(latest, first)) return false;
      // Its call is not stored yet, or lists a duplicate of it.
      const ofQueue = calls.filter((call) => call.queue === queue);
      return ofQueue.length === 0 || ofQueue.some(({ isOver }) => !isOver);
    };
    return { job: withoutBody(found.job), wants };
  }

  /** Runs under the lock of the parent's steps. */
  async #readCalls(stream: string, parent: Job): Promise<ParentCalls> {
    const { streams } = this.deps;
    const recordCount = await streams.tailOf(stream);
    const version = JSON.stringify([stream, recordCount, parent.state, parent.failedStep, parent.error]);
    if (this.#keptCalls?.version === version) return this.#keptCalls;
    const failedCalls = new FailedCalls();
    for await (const [, step] of streams.readAll(stream)) failedCalls.add(step);
    const isOverByChild = new Map<string, boolean>();
    const calls = failedCalls.list(parent).map(({ queue, children, hasParentGoneOn, hasEnded }) => {
      // A running parent that has got a call's failure may be acting on it now.
      const isOver = hasParentGoneOn || (parent.state === "leased" && hasEnded);
      for (const { ref } of children) isOverByChild.set(ref, isOver);
      return { queue, isOver, hasParentGoneOn };
    });
    if (recordCount >= (this.#keptCalls?.recordCount ?? 0)) this.#keptCalls = { version, recordCount, calls, isOverByChild };
    return { calls, isOverByChild };
  }
}

/** Thousands of jobs are held at once, and only their headers matter. */
function withoutBody({ record, segmentId, deadAtMs }: SentJob): SentJob {
  return { record: { ...record, body: null }, segmentId, ...(deadAtMs !== undefined && { deadAtMs }) };
}
