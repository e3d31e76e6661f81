/**
 * Replaces a dead job with a new one that starts with some of its steps. The steps of a job are named after its reference, so the order is:
 *
 * 1. Append the replacement to the source, with a header that marks it as one (`definitions/rerun-mark.ts`).
 * 2. Copy the kept steps to it.
 * 3. Commit: one write of the state discards the dead letter, and links the dead job to the replacement (`RerunLinks`).
 *
 * Invariants:
 * - Only a replacement with a link runs. The queue skips the record of any other (`core/intake/replacements.ts`), so a crash before the
 *   commit leaves just the dead job, and another queue on the same source runs nothing. While the rerun is in progress, its record may
 *   get an entry, which is withheld until the rerun ends, and is removed if it has failed.
 * - The dead job's steps are locked from the first read until the commit. So a signal is either copied, or follows the link.
 */
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { isPicoError, type PicoError, unavailable } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { requireFeature } from "../../../metadata/commands/features.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import { formatRef, isSameOrigin, type JobOrigin, refPrefixOf } from "../../../wire/jobs.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { Effects } from "../../coordination/tracked-change.ts";
import { adviceForMoreRoom } from "../core/capacity.ts";
import { jobAtPosition, jobOfDeadLetter } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import type { Intake } from "../core/intake/intake.ts";
import { reconsiderId } from "../core/intake/unfinished-id.ts";
import { isListed } from "../dead-letters/reader.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import { isErasedLetter, isErasedRecord } from "../definitions/erased-letters.ts";
import type { PreviewOptions, RerunPreview, RerunRequest, RerunStep } from "../definitions/queue-service.ts";
import { firstOriginOf, originOf, parentOf } from "../definitions/record-headers.ts";
import { newRerunMark } from "../definitions/rerun-mark.ts";
import { throwIfLost } from "../jobs/job-survival.ts";
import type { Found, Jobs } from "../jobs/jobs.ts";
import type { JobStreamsContext } from "../results/storage/job-streams.ts";
import { SETTLED_RERUNS_MAX } from "../state/deduplication/rerun-links.ts";
import type { RerunRow } from "../state/format/record.ts";
import type { Parents } from "../workflows/children/parents.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";
import { cannotRerun } from "./cannot-rerun.ts";
import { findFailures } from "./final-failures.ts";
import { type ForgottenCompensation, findForgottenCompensation, refusalOf } from "./forgotten-compensation.ts";
import { chooseKeptSteps, type KeptSteps, requireNoStoredSteps } from "./kept-steps.ts";
import { toReplacement } from "./replacement-record.ts";
import { StepCopier } from "./step-copier.ts";

export interface RerunsDeps {
  readonly random: Random;
  readonly intake: Intake;
  readonly jobs: Jobs;
  readonly deadLetters: DeadLetters;
  readonly streams: StepStreams;
  readonly parents: Pick<Parents, "trackKeptCalls">;
}

interface Plan extends KeptSteps {
  readonly finalFailures: RerunStep[];
  /** Unless this is null, the rerun must be forced. */
  readonly compensation: ForgottenCompensation | null;
}

interface DeadJob extends Found {
  /** Its dead letter. */
  readonly record: NonNullable<Found["record"]>;
  /** Where it was first sent, which names its steps. */
  readonly first: JobOrigin;
}

interface AppendedRerun {
  readonly keptCount: number;
  /** The id of the replacement's record. */
  readonly id: string;
  readonly replacement: JobOrigin;
  readonly appended: NewRecord;
  readonly request: RerunRequest;
}

export class Reruns {
  /** Whether the state has been told to withhold uncommitted replacements. A queue without reruns is spared that test. */
  #hasRegisteredFilter = false;

  constructor(
    private readonly context: JobStreamsContext,
    private readonly deps: RerunsDeps,
  ) {}

  /** Finishes what the reruns of an earlier coordinator have left undone. */
  start(): void {
    const { state, inBackground } = this.context;
    this.#settleUncommitted(null);
    for (const row of state.reruns.all()) if (row.isInDeadLetterQueue) inBackground(this.#withdrawLetter(row));
  }

  async preview(origin: JobOrigin, from: string | null, options: PreviewOptions = {}): Promise<RerunPreview> {
    const { streams } = this.deps;
    const stream = streams.nameOf((await this.#findDead(origin)).first);
    return streams.withLock(stream, async () => {
      const dead = await this.#findDead(origin);
      const { preview, finalFailures, compensation } = await this.#plan(dead, from, options);
      return { ...preview, ...(finalFailures.length > 0 && { finalFailures }), ...(compensation !== null && { needsForce: true }) };
    });
  }

  /** Returns the replacement. A repeat returns the same one. */
  async run(origin: JobOrigin, request: RerunRequest, effects: Effects): Promise<JobOrigin> {
    const { reruns } = this.context.state;
    const digest = digestOf(request);
    if (reruns.find(origin) === undefined) {
      await this.#replace(origin, request, effects).catch((error: unknown) => {
        // A repeat of this request may have overtaken it.
        if (!isPicoError(error, "conflict") || reruns.find(origin) === undefined) throw error;
      });
    }
    const row = reruns.find(origin);
    if (row === undefined || row.digest !== digest) throw this.#notDead(origin);
    await this.#withdrawLetter(row);
    return row.replacement;
  }

  async #replace(origin: JobOrigin, request: RerunRequest, effects: Effects): Promise<void> {
    const { state, queue, queueId, nowMs } = this.context;
    const { streams, random } = this.deps;
    const { first } = await this.#findDead(origin);
    const stream = streams.nameOf(first);
    await streams.withLock(stream, async () => {
      // The job may have changed during the wait for the lock.
      const dead = await this.#findDead(origin);
      const { offsets, hasOpenCall, compensation } = await this.#plan(dead, request.from, { ...request, hasEdit: request.edit !== null });
      if (compensation !== null && request.isForced !== true) throw refusalOf(compensation);
      const serial = Math.floor(random.fraction() * Number.MAX_SAFE_INTEGER);
      const mark = newRerunMark({ source: state.config.settings.source, queue, queueId, atMs: nowMs() }, serial);
      const { id } = mark;
      this.#open(id);
      let replacement: JobOrigin | null = null;
      try {
        // An erasure may have begun while the steps were read.
        this.#requireNotErased(dead.streamId, dead.record);
        const appended = toReplacement(dead.job.record, mark, request.edit);
        replacement = await this.#append(appended);
        await new StepCopier(this.context, streams).copy(stream, offsets, replacement);
        await this.#commit(dead, { id, replacement, appended, request, keptCount: offsets.length }, effects);
        if (hasOpenCall) this.deps.parents.trackKeptCalls(replacement);
      } catch (error) {
        if (replacement !== null && state.reruns.findByReplacement(replacement) === undefined) state.stepCleanups.add(replacement, nowMs());
        // Whatever has become of an append, the job is still dead, and the request can be repeated.
        throw isPicoError(error, "unknown_outcome") ? unavailable(`the job was not rerun: ${error.message}`) : error;
      } finally {
        this.#close(id, null);
      }
    });
  }

  /** Throws unless the job is dead, and the queue can replace it. */
  async #findDead(origin: JobOrigin): Promise<DeadJob> {
    const { state, view, queue } = this.context;
    const { jobs, deadLetters } = this.deps;
    await deadLetters.appender.catchUp();
    const found = await jobs.findJobOrCopy(origin);
    if (found === null) await throwIfLost(this.context, origin);
    if (found?.job.state !== "dead") throw this.#notDead(origin);
    const { record, job } = found;
    if (record === null || job.deadAtMs === undefined) {
      throw unavailable(deadLetters.appender.failure ?? "the job's dead letter is being stored");
    }
    if (!isListed(await deadLetters.reader.statusOf(found))) throw this.#notDead(origin);
    this.#requireNotErased(found.streamId, record);
    if (streamsOf(view, state.config.settings.source).some(({ settings }) => isCompacted(settings))) {
      const problem = "the queue's source is compacted, so a rerun would remove any later record with the job's key";
      throw cannotRerun(`${problem}; redrive the job, or send a new one`);
    }
    // The links of waiting replacements cannot be forgotten, so their number needs a limit.
    if (state.reruns.size >= state.sleepersMax + 2 * SETTLED_RERUNS_MAX && this.#waitingCount >= state.sleepersMax) {
      const problem = `the queue has its limit of ${state.sleepersMax} reruns that have not ended`;
      throw cannotRerun(`${problem}; ${adviceForMoreRoom(state)}`);
    }
    return { ...found, record, first: firstOriginOf(queue, job.record) ?? originOf(job) };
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

  #notDead(origin: JobOrigin): PicoError {
    const { state, queue } = this.context;
    if (state.reruns.find(origin) === undefined) return cannotRerun("the job is not dead, and only a dead job can be rerun");
    const latest = formatRef(refPrefixOf(queue), state.reruns.latestOf(origin));
    return cannotRerun(`the job has already been rerun, and goes on as ${latest}; rerun that job if it dies`);
  }

  async #plan({ first, job }: DeadJob, from: string | null, { hasEdit, keepsSteps }: PreviewOptions): Promise<Plan> {
    const { streams } = this.deps;
    const stream = streams.nameOf(first);
    const outlines = await new StepCopier(this.context, streams).readOutlines(stream);
    if (hasEdit && from === null && !keepsSteps) requireNoStoredSteps(outlines);
    const steps = { outlines, summary: await streams.summaryOf(stream), failedStep: job.failedStep };
    const kept = chooseKeptSteps(steps, from, keepsSteps);
    // A node of release 0.11.0 could cancel those children with the old job.
    if (kept.hasOpenCall) requireFeature(this.context.view, "openKeptCalls");
    const { final, abandonedCalls } = await findFailures(streams, stream, job);
    return { ...kept, finalFailures: final, compensation: findForgottenCompensation(steps, abandonedCalls, from, kept) };
  }

  async #append(record: NewRecord): Promise<JobOrigin> {
    const { state, cluster } = this.context;
    const { source, deadLetters } = state.config.settings;
    const sent = await cluster.appendCopies(source, deadLetters, [record], null);
    return { segmentId: sent.segmentId ?? 0, offset: sent.offset, timestampMs: sent.timestampMs };
  }

  async #commit(dead: DeadJob, { id, replacement, appended, request, keptCount }: AppendedRerun, effects: Effects): Promise<void> {
    const { state, queue, nowMs } = this.context;
    const { streamId, offset, record, job, first } = dead;
    const current = originOf(job);
    const parent = parentOf(job.record);
    // The replacement may be in a partition that the queue has not seen yet.
    if (state.sourceIdOf(replacement.segmentId) === undefined) await this.deps.jobs.findLatest(replacement);
    const isReplaced = await this.deps.deadLetters.actions.replaceOne(streamId, record, ({ hasDeadLetterQueue }) => {
      this.deps.intake.followView();
      if (state.hasLeftSource(replacement)) throw unavailable("a purge or a trim has removed the job's replacement during its rerun");
      effects.noteStateChange();
      // The sender's id stays taken, so that a repeat of the send is still a duplicate, and leads to the replacement.
      endJobs(state, [{ ...jobOfDeadLetter(queue, record), keepsId: true }], "cancelled", nowMs());
      state.reruns.set({
        replaced: isSameOrigin(first, current) ? [first] : [first, current],
        replacement,
        digest: digestOf(request),
        letter: { streamId, offset },
        keptCount,
        ...(parent !== null && { parent }),
        ...(hasDeadLetterQueue && { isInDeadLetterQueue: true }),
        ...(request.edit !== null && { isEdited: true }),
      });
      reconsiderId(this.context, replacement, appended);
      this.#close(id, replacement);
    });
    if (!isReplaced) throw this.#notDead(current);
  }

  #open(id: string): void {
    const { reruns, entries } = this.context.state;
    if (!this.#hasRegisteredFilter) entries.withholdIf((entry) => reruns.isUncommitted(entry));
    this.#hasRegisteredFilter = true;
    reruns.open(id);
  }

  /** `committed` is the replacement, or null if the rerun has failed. A second call does nothing. */
  #close(id: string, committed: JobOrigin | null): void {
    this.context.state.reruns.close(id);
    this.#settleUncommitted(committed);
  }

  /** Releases the entry of the committed replacement, and removes the other jobs whose reruns are over. */
  #settleUncommitted(committed: JobOrigin | null): void {
    const { state, nowMs } = this.context;
    for (const { streamId, offset } of state.reruns.takeClosed()) {
      const entry = state.entries.find(streamId, offset);
      if (committed?.offset === offset && committed.segmentId === state.segmentIdOf(streamId)) {
        if (entry !== undefined) state.entries.reconsider(entry);
      } else if (entry !== undefined || state.deferred.find(streamId, offset) !== undefined) {
        // No client knows this job, and this cause gives it neither an outcome nor a record among the finished jobs.
        endJobs(state, [jobAtPosition(state, { streamId, offset })], "discarded", nowMs());
      }
    }
  }

  /** Takes the dead letter out of the dead-letter queue. That follows the commit, so that a crash cannot leave the job in neither queue. */
  async #withdrawLetter({ isInDeadLetterQueue, ...row }: RerunRow): Promise<void> {
    if (isInDeadLetterQueue) await this.deps.deadLetters.actions.withdrawReplaced(row.letter, () => this.context.state.reruns.set(row));
  }
}

/** Tells a repeat of a request from another rerun of the same job. */
function digestOf({ from, keepsSteps, edit }: RerunRequest): string {
  const start = keepsSteps || from;
  const text = JSON.stringify(edit === null ? [start] : [start, edit.bodyBase64]);
  return new Bun.CryptoHasher("sha256").update(text).digest("base64url").slice(0, 16);
}
