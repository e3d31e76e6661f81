/**
 * Replaces a dead job with a new one that starts with some of its steps. The steps of a job are named after its reference, so the order is:
 *
 * 1. Append the replacement to the queue's private jobs (`dead-letters/private-jobs.ts`). The source does not change, because its other
 *    readers would count the job twice.
 * 2. Copy the kept steps to it.
 * 3. Commit: one write of the state discards the dead letter, starts the replacement, and links the dead job to it (`RerunLinks`).
 *
 * A request that names a taken message reruns its taker. The new body then goes into the copy of the steps (`message-edits.ts`).
 *
 * Invariants:
 * - Only a replacement with a link runs, so a crash before the commit leaves just the dead job.
 * - The dead job's steps are locked from the first read until the commit. So a signal is either copied, or follows the link.
 */
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { isPicoError, type PicoError, unavailable } from "../../../lib/errors.ts";
import { requireFeature } from "../../../metadata/commands/features.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { formatRef, isSameOrigin, type JobOrigin, refPrefixOf } from "../../../wire/jobs.ts";
import type { Effects } from "../../coordination/tracked-change.ts";
import { adviceForMoreRoom } from "../core/capacity.ts";
import { jobAtPosition, jobOfDeadLetter } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import type { PrivateJob } from "../dead-letters/private-jobs.ts";
import { isListed } from "../dead-letters/reader.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import { isErasedLetter, isErasedRecord } from "../definitions/erased-letters.ts";
import type { PreviewOptions, RerunPreview, RerunRequest, RerunStep } from "../definitions/queue-service.ts";
import { firstOriginOf, originOf, parentOf } from "../definitions/record-headers.ts";
import { throwIfLost } from "../jobs/job-survival.ts";
import type { Found, Jobs } from "../jobs/jobs.ts";
import type { JobStreamsContext } from "../results/storage/job-streams.ts";
import { SETTLED_RERUNS_MAX } from "../state/deduplication/rerun-links.ts";
import type { RerunRow } from "../state/format/record.ts";
import type { Parents } from "../workflows/children/parents.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";
import { cannotRerun } from "./cannot-rerun.ts";
import { recallDeadTaker } from "./dead-takers.ts";
import { findFailures } from "./final-failures.ts";
import { type ForgottenCompensation, findForgottenCompensation, refusalOf } from "./forgotten-compensation.ts";
import { chooseKeptSteps, type KeptSteps, requireNoStoredSteps } from "./kept-steps.ts";
import { ambiguousEdit, cutAtMessage, messageNeedsEdit, toMessageEdit } from "./message-edits.ts";
import { toReplacement } from "./replacement-record.ts";
import { StepCopier } from "./step-copier.ts";

export interface RerunsDeps {
  readonly metadata: Metadata;
  readonly jobs: Jobs;
  readonly deadLetters: DeadLetters;
  readonly streams: StepStreams;
  readonly parents: Pick<Parents, "trackKeptCalls">;
}

interface Plan extends KeptSteps {
  readonly finalFailures: RerunStep[];
  /** Unless this is null, the rerun must be forced. */
  readonly compensation: ForgottenCompensation | null;
  /** The number of the job's messages, or 0 if the request names one of them. Unless it is 0, a new body must be forced. */
  readonly takenCount: number;
}

/** What a request is about. */
interface Target {
  /** The job that is replaced. */
  readonly origin: JobOrigin;
  /** If the request names a message which that job has taken, the message's reference. */
  readonly messageRef: string | null;
}

interface DeadJob extends Found, Pick<Target, "messageRef"> {
  /** Its dead letter. */
  readonly record: NonNullable<Found["record"]>;
  /** Where it was first sent, which names its steps. */
  readonly first: JobOrigin;
}

interface AppendedRerun {
  readonly keptCount: number;
  readonly replacement: PrivateJob;
  readonly request: RerunRequest;
  /** Throws if an unfinished job has the id of the dead one. */
  readonly requireFreeId: () => void;
}

export class Reruns {
  constructor(
    private readonly context: JobStreamsContext,
    private readonly deps: RerunsDeps,
  ) {}

  /** Finishes what the reruns of an earlier coordinator have left undone. */
  start(): void {
    const { state, nowMs, inBackground } = this.context;
    const uncommitted = state.reruns.takeUncommitted().filter((position) => state.hasJobAt(position));
    // No client knows these jobs, and this cause gives them neither an outcome nor a record among the finished jobs.
    for (const position of uncommitted) endJobs(state, [jobAtPosition(state, position)], "discarded", nowMs());
    for (const row of state.reruns.all()) if (row.isInDeadLetterQueue) inBackground(this.#withdrawLetter(row));
  }

  async preview(named: JobOrigin, from: string | null, options: PreviewOptions = {}): Promise<RerunPreview> {
    const { streams } = this.deps;
    const target = await this.#findTarget(named, options.hasEdit === true);
    const stream = streams.nameOf((await this.#findDead(target)).first);
    return streams.withLock(stream, async () => {
      const dead = await this.#findDead(target);
      const { preview, finalFailures, compensation, takenCount } = await this.#plan(dead, from, options);
      return {
        ...preview,
        ...(finalFailures.length > 0 && { finalFailures }),
        ...(compensation !== null && { needsForce: true }),
        ...(takenCount > 0 && { takenMessages: takenCount }),
      };
    });
  }

  /** Returns the replacement. A repeat returns the same one. */
  async run(named: JobOrigin, request: RerunRequest, effects: Effects): Promise<JobOrigin> {
    const { reruns } = this.context.state;
    const target = await this.#findTarget(named, request.edit !== null);
    const { origin } = target;
    const digest = digestOf(request, target.messageRef);
    // A message leads to the latest replacement of its taker, so a repeat finds the job that it has made itself.
    const previous = target.messageRef === null ? undefined : reruns.findByReplacement(origin);
    if (previous?.digest === digest) return this.#repeatMessageEdit(previous);
    if (reruns.find(origin) === undefined) {
      await this.#replace(target, request, effects).catch((error: unknown) => {
        // A repeat of this request may have overtaken it.
        if (!isPicoError(error, "conflict") || reruns.find(origin) === undefined) throw error;
      });
    }
    const row = reruns.find(origin);
    if (row === undefined || row.digest !== digest) throw this.#notDead(target);
    await this.#withdrawLetter(row);
    return row.replacement;
  }

  async #findTarget(named: JobOrigin, hasEdit: boolean): Promise<Target> {
    const { state } = this.context;
    if (state.totals.taken !== undefined) await this.#recallTaker(named);
    const taker = state.takerOf(named);
    if (taker === null) return { origin: named, messageRef: null };
    if (!hasEdit) throw messageNeedsEdit(this.#refOf(taker));
    return { origin: taker, messageRef: this.#refOf(named) };
  }

  /** The queue may have forgotten that the job was taken. */
  async #recallTaker(job: JobOrigin): Promise<void> {
    const { state } = this.context;
    const { jobs, deadLetters, streams } = this.deps;
    await jobs.dropIfDuplicate(job);
    if (state.linkOf(job) !== null || state.history.find(job) !== null) return;
    await deadLetters.appender.catchUp();
    if ((await jobs.findJobOrCopy(job)) === null) await recallDeadTaker(this.context, { letters: deadLetters.reader, streams }, job);
  }

  /** If the replacement has died, the request may be a new one. It must then neither repeat any steps nor seem to have had an effect. */
  async #repeatMessageEdit(row: RerunRow): Promise<JobOrigin> {
    await this.#withdrawLetter(row);
    if ((await this.deps.jobs.findJobOrCopy(row.replacement))?.job.state !== "dead") return row.replacement;
    const problem = `the message has this value already, and the job ${this.#refOf(row.replacement)} has died with it`;
    throw cannotRerun(`${problem}; pass another value, or redrive or rerun that job`);
  }

  async #replace(target: Target, request: RerunRequest, effects: Effects): Promise<void> {
    const { state, jobStreams, nowMs } = this.context;
    const { streams, deadLetters, metadata } = this.deps;
    const { messageRef } = target;
    const messageEdit = messageRef === null || request.edit === null ? null : toMessageEdit(messageRef, request.edit);
    const bodyEdit = messageRef === null ? request.edit : null;
    const { first } = await this.#findDead(target);
    const stream = streams.nameOf(first);
    await streams.withLock(stream, async () => {
      // The job may have changed during the wait for the lock.
      const dead = await this.#findDead(target);
      // A node of release 0.11.0 runs a private job, but does not erase it. No erasure applies to a job without a key.
      if (dead.record.key !== null) requireFeature(this.context.view, "keyedReruns");
      const plan = await this.#plan(dead, request.from, { ...request, hasEdit: request.edit !== null });
      if (request.isForced !== true) requireNoForceNeeded(plan, request);
      const { offsets, hasOpenCall } = plan;
      const requireFreeId = await deadLetters.idConflicts.prepareCheck(dead.record);
      requireFreeId();
      const toRecord = (replacement: JobOrigin): NewRecord => toReplacement(state.config.settings.source, dead.job, replacement, bodyEdit);
      await deadLetters.privateJobs.add(toRecord, async (replacement) => {
        try {
          // An erasure that began before the replacement was made may not find it, so the view must show every such erasure.
          await refreshView(metadata);
          this.#requireNotErased(dead.streamId, dead.record);
          await jobStreams.withJobRecord(streams.nameOf(replacement.origin), replacement.record, () =>
            new StepCopier(this.context, streams).copy(stream, offsets, replacement.origin, messageEdit),
          );
          await this.#commit(dead, { replacement, request, keptCount: offsets.length, requireFreeId }, effects);
          if (hasOpenCall) this.deps.parents.trackKeptCalls(replacement.origin);
        } catch (error) {
          if (state.reruns.findByReplacement(replacement.origin) === undefined) state.stepCleanups.add(replacement.origin, nowMs());
          // Whatever has become of an append of steps, the job is still dead, and the request can be repeated.
          throw isPicoError(error, "unknown_outcome") ? unavailable(`the job was not rerun: ${error.message}`) : error;
        }
      });
    });
  }

  /** Throws unless the job is dead, and the queue can replace it. */
  async #findDead(target: Target): Promise<DeadJob> {
    const { origin, messageRef } = target;
    const { state, queue } = this.context;
    const { jobs, deadLetters } = this.deps;
    await deadLetters.appender.catchUp();
    const found = await jobs.findJobOrCopy(origin);
    if (found === null) await throwIfLost(this.context, origin);
    if (found?.job.state !== "dead") throw this.#notDead(target);
    const { record, job } = found;
    if (record === null || job.deadAtMs === undefined) {
      throw unavailable(deadLetters.appender.failure ?? "the job's dead letter is being stored");
    }
    if (!isListed(await deadLetters.reader.statusOf(found))) throw this.#notDead(target);
    this.#requireNotErased(found.streamId, record);
    // The links of waiting replacements cannot be forgotten, so their number needs a limit.
    if (state.reruns.size >= state.sleepersMax + 2 * SETTLED_RERUNS_MAX && this.#waitingCount >= state.sleepersMax) {
      const problem = `the queue has its limit of ${state.sleepersMax} reruns that have not ended`;
      throw cannotRerun(`${problem}; ${adviceForMoreRoom(state)}`);
    }
    return { ...found, record, messageRef, first: firstOriginOf(queue, job.record) ?? originOf(job) };
  }

  /** The replacement would be a later record with the erased key and body, which the erasure leaves alone. */
  #requireNotErased(streamId: number, letter: StoredRecord): void {
    const { view } = this.context;
    if (isErasedLetter(view, letter) || isErasedRecord(view, streamId, letter))
      throw cannotRerun("the job is being erased; send a new job");
  }

  get #waitingCount(): number {
    const { state } = this.context;
    return state.reruns.all().reduce((count, { replacement }) => count + Number(!state.hasLeftSource(replacement)), 0);
  }

  #refOf(origin: JobOrigin): string {
    return formatRef(refPrefixOf(this.context.queue), origin);
  }

  #notDead({ origin, messageRef }: Target): PicoError {
    const { state } = this.context;
    const latest = this.#refOf(state.reruns.latestOf(origin));
    if (messageRef !== null) {
      return cannotRerun(`the job was taken as a message by ${latest}, which is not dead; it can be corrected only while that job is dead`);
    }
    if (state.reruns.find(origin) === undefined) return cannotRerun("the job is not dead, and only a dead job can be rerun");
    return cannotRerun(`the job has already been rerun, and goes on as ${latest}; rerun that job if it dies`);
  }

  async #plan({ first, job, messageRef }: DeadJob, from: string | null, { hasEdit, keepsSteps }: PreviewOptions): Promise<Plan> {
    const { streams } = this.deps;
    const stream = streams.nameOf(first);
    const outlines = await new StepCopier(this.context, streams).readOutlines(stream);
    if (hasEdit && messageRef === null && from === null && !keepsSteps) requireNoStoredSteps(outlines);
    const steps = { outlines, summary: await streams.summaryOf(stream), failedStep: job.failedStep };
    const kept = chooseKeptSteps(steps, from, keepsSteps, messageRef === null ? 0 : cutAtMessage(steps, messageRef));
    // A node of release 0.11.0 could cancel those children with the old job.
    if (kept.hasOpenCall) requireFeature(this.context.view, "openKeptCalls");
    const { final, abandonedCalls } = await findFailures(streams, stream, job);
    const takenCount = messageRef === null ? steps.summary.waits.takenCount : 0;
    return { ...kept, takenCount, finalFailures: final, compensation: findForgottenCompensation(steps, abandonedCalls, kept) };
  }

  async #commit(dead: DeadJob, { replacement, request, keptCount, requireFreeId }: AppendedRerun, effects: Effects): Promise<void> {
    const { state, queue, nowMs } = this.context;
    const { streamId, offset, record, job, first, messageRef } = dead;
    const current = originOf(job);
    const parent = parentOf(job.record);
    const { actions, privateJobs } = this.deps.deadLetters;
    const isReplaced = await actions.replaceOne(streamId, record, ({ hasDeadLetterQueue }) => {
      privateJobs.requireStartable(replacement);
      requireFreeId();
      effects.noteStateChange();
      // The replacement takes the sender's id, so that a repeat of the send is a duplicate, and leads to the replacement.
      endJobs(state, [{ ...jobOfDeadLetter(queue, record), keepsId: true }], "cancelled", nowMs());
      state.reruns.set({
        replaced: isSameOrigin(first, current) ? [first] : [first, current],
        replacement: replacement.origin,
        storedAt: { streamId: replacement.streamId, offset: replacement.offset },
        digest: digestOf(request, messageRef),
        letter: { streamId, offset },
        keptCount,
        ...(parent !== null && { parent }),
        ...(hasDeadLetterQueue && { isInDeadLetterQueue: true }),
        ...(request.edit !== null && messageRef === null && { isEdited: true }),
      });
      privateJobs.start(replacement);
    });
    if (!isReplaced) throw this.#notDead({ origin: current, messageRef });
  }

  /** Takes the dead letter out of the dead-letter queue. That follows the commit, so that a crash cannot leave the job in neither queue. */
  async #withdrawLetter({ isInDeadLetterQueue, ...row }: RerunRow): Promise<void> {
    if (isInDeadLetterQueue) await this.deps.deadLetters.actions.withdrawReplaced(row.letter, () => this.context.state.reruns.set(row));
  }
}

function requireNoForceNeeded({ compensation, takenCount }: Plan, { edit }: RerunRequest): void {
  const refusal = compensation === null ? null : refusalOf(compensation);
  if (edit !== null && takenCount > 0) throw ambiguousEdit(takenCount, refusal);
  if (refusal !== null) throw refusal;
}

/** Tells a repeat of a request from another rerun of the same job. */
function digestOf({ from, keepsSteps, edit }: RerunRequest, messageRef: string | null): string {
  const start = keepsSteps || from;
  const text = JSON.stringify(edit === null ? [start] : [start, edit.bodyBase64]) + (messageRef ?? "");
  return new Bun.CryptoHasher("sha256").update(text).digest("base64url").slice(0, 16);
}
