/**
 * Looks up, cancels and retries single jobs, on the queue's coordinator.
 *
 * A job only moves forward: from its record in the source to a dead letter, and after each redrive perhaps to a later one. A letter is
 * appended before the previous record is given up, so a search in that order cannot miss a job that moves meanwhile.
 */
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { enableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import { type JobOrigin, type JobState, TRIMMED_ORIGIN } from "../../../wire/jobs.ts";
import { streamsOf } from "../../cluster/units.ts";
import { originOf, toRedriven, wantsOutput } from "../message-format.ts";
import type { OtherQueues, QueueContext } from "../messages/context.ts";
import { findDeadLetterQueue } from "../messages/dead-letter-queue.ts";
import type { DeadLetters } from "../messages/dead-letters.ts";
import { freeIds, idsOf } from "../messages/freed-ids.ts";
import type { Intake } from "../messages/intake.ts";
import { noteMovedLetter } from "../messages/moved-jobs.ts";
import { hasStoredResult, mayHaveResult, succeedWithResult } from "../messages/stored-result.ts";
import { noteTakenLetters } from "../messages/taken-letters.ts";
import type { FoundJob, Job } from "../queue-service.ts";
import { noteEnd } from "../state/endings.ts";
import { MARKS_MAX } from "../state/marks.ts";
import type { Mark } from "../state/record-format.ts";
import { type JobSummary, jobAt, readRecords, summaryOf } from "./job-list.ts";
import { LetterIndex, type Located } from "./letter-index.ts";

interface Held extends Located {
  readonly job: Job;
  /** The dead-letter queue in which the job waits, if it does. */
  readonly holderId: number | null;
}

export class Jobs {
  readonly #letters: LetterIndex;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: { readonly metadata: Metadata; readonly queues: OtherQueues },
    private readonly intake: Intake,
    private readonly deadLetters: DeadLetters,
  ) {
    this.#letters = new LetterIndex(context);
  }

  async find(origin: JobOrigin): Promise<FoundJob> {
    return (await this.#findHeld(origin))?.job ?? { state: "done", ended: this.context.state.history.find(origin) };
  }

  /** Finds a job that has output and an entry in the source, without a read. Returns null for any other, which `findLatest` then finds. */
  summaryOfOutputJob({ segmentId, offset, timestampMs }: JobOrigin): JobSummary | null {
    const { state } = this.context;
    this.intake.followView();
    const streamId = this.#streamIdOf(segmentId);
    const entry = streamId === undefined ? undefined : state.entries.find(streamId, offset);
    return entry?.sentAtMs === timestampMs && entry.traits?.hasOutput === true ? summaryOf(this.context, entry) : null;
  }

  /** Returns the job as it was before, or null if it was done. A cancel finds a job done if its result is stored. */
  async change(origin: JobOrigin, action: "cancel" | "retry"): Promise<Job | null> {
    const { state, clock } = this.context;
    await enableFeature(this.deps.metadata, "secondQueueRecord", clock);
    for (;;) {
      await this.deadLetters.catchUp();
      const held = await this.#findHeld(origin);
      if (held === null) return null;
      const hasResult = action === "cancel" && mayHaveResult(this.context, held.job) && (await hasStoredResult(this.context, held.job));
      const job = jobAt(this.context, held);
      if (job?.state !== held.job.state) continue;
      const entry = state.entries.find(held.streamId, held.record.offset);
      if (entry !== undefined && job.state !== "dead" && action === "cancel" && (hasResult || entry.hasResult)) {
        succeedWithResult(this.context, entry, held.record);
        return null;
      }
      if (job.state !== "dead") this.#changeWaiting(held, job.state, action);
      else if (this.deadLetters.isBeingTaken || entry !== undefined) {
        throw unavailable(this.deadLetters.failure ?? "the job's dead letter is being moved");
      } else if (held.holderId === null) this.#changeLetter(held, action);
      else await this.#changeHeldLetter(held, held.holderId, action);
      // Nothing is awaited between a change of the state and this, so that they share a record.
      if (action === "cancel") this.#noteCancel(job);
      return job;
    }
  }

  #noteCancel(job: Job): void {
    const { state, nowMs } = this.context;
    const { record, attempts } = job;
    freeIds(this.context, idsOf(this.context, [record]));
    const origin = originOf(job);
    noteEnd(state, { origin, outcome: "cancelled", endedAtMs: nowMs(), attempts, duplicateOf: null, owesEvent: wantsOutput(record) });
  }

  #changeWaiting(held: Held, from: JobState, action: "cancel" | "retry"): void {
    if (action === "retry" && from !== "delayed") return;
    const { state, nowMs } = this.context;
    const { streamId, record } = held;
    const entry = state.entries.find(streamId, record.offset);
    const block = state.blocks.find(streamId, record.offset);
    if (block !== undefined) {
      state.blocks.retain(block, (offset) => offset !== record.offset);
      if (action === "retry") this.intake.takeNow(streamId, record);
    } else if (entry === undefined) this.#mark(held, action === "retry" ? "now" : "skip");
    else if (action === "retry") state.entries.reschedule(entry, Math.min(entry.sinceMs, nowMs()), 0, nowMs());
    else state.entries.remove(entry);
  }

  #changeLetter(letter: Located, action: "cancel" | "retry"): void {
    const { state, view } = this.context;
    const { streamId, record } = letter;
    this.#mark(letter, "skip");
    const start = view.streamById(streamId)?.startOffset ?? 0;
    const { position = start, end = start } = state.cursors.get(streamId) ?? {};
    // The cursor follows if the oldest letters are gone, so that their marks are freed and their records can be trimmed.
    let next = position;
    while (state.marks.of(streamId)?.has(next) === true) next += 1;
    state.moveCursor(streamId, next, Math.max(next, end ?? 0));
    this.intake.noteMove();
    if (action === "retry") this.intake.takeNow(streamId, record);
    state.setTotals({ dead: Math.max(0, state.totals.dead - 1) });
  }

  /** For a letter that waits in a dead-letter queue. */
  async #changeHeldLetter({ streamId, record }: Located, holderId: number, action: "cancel" | "retry"): Promise<void> {
    const { state, cluster, store } = this.context;
    const { source, deadLetters } = state.config.settings;
    // A coordinator that has been replaced must not change other streams.
    await store();
    if (action === "retry") await cluster.appendCopies(source, deadLetters, [toRedriven(streamId, record)], null);
    await this.deps.queues.discard(holderId, [streamId, [record.offset]]);
    noteTakenLetters(this.context, streamId, { from: record.offset, to: record.offset + 1, offsets: [record.offset] });
    if (action === "retry") noteMovedLetter(this.context, record);
    state.setTotals({ dead: Math.max(0, state.totals.dead - 1) });
  }

  #mark({ streamId, record }: Located, mark: Mark): void {
    const { marks } = this.context.state;
    if ((marks.of(streamId)?.size ?? 0) >= MARKS_MAX) {
      const remedy = "let the workers catch up, or purge or redrive them all";
      throw new PicoError(
        "conflict",
        `${MARKS_MAX} jobs of the backlog or dead letters have been changed singly, which is the limit; ${remedy}`,
      );
    }
    marks.put([streamId, record.offset, mark]);
  }

  /** A letter that a worker of the dead-letter queue has taken is no longer held. */
  async #findHeld(origin: JobOrigin): Promise<Held | null> {
    const { queues } = this.deps;
    const found = await this.findLatest(origin);
    if (found === null) return null;
    const holder = found.job.deadAtMs === undefined ? null : await findDeadLetterQueue(this.context, queues);
    if (holder === null) return { ...found, holderId: null };
    const status = (await queues.statuses(holder.id, [found.streamId, [found.record.offset]]))?.result[0] ?? "waiting";
    if (status === "settled") return null;
    if (!holder.allowsMoves) return { ...found, holderId: null };
    return status === "waiting" ? { ...found, holderId: holder.id } : null;
  }

  /** Finds the job as this queue left it, whatever a dead-letter queue has done with it since. */
  async findLatest(origin: JobOrigin): Promise<Omit<Held, "holderId"> | null> {
    if (origin.timestampMs === TRIMMED_ORIGIN.timestampMs) return null;
    for (let found = await this.#findInSource(origin); ; ) {
      const job = found === null ? null : jobAt(this.context, found);
      if (found !== null && job !== null) return { ...found, job };
      // A dead letter has no outcome, so a job that has one need not be looked for among them.
      if (this.context.state.history.find(origin) !== null) return null;
      const letter = await this.#letters.find(origin);
      if (letter === null || (letter.streamId === found?.streamId && letter.record.offset === found.record.offset)) return null;
      found = letter;
    }
  }

  /** Returns null if the queue has finished with that record. */
  async #findInSource(origin: JobOrigin): Promise<Located | null> {
    const { state, cluster } = this.context;
    const { segmentId, offset, timestampMs } = origin;
    if (this.#streamIdOf(segmentId) === undefined) await requireCurrentView(this.deps.metadata);
    this.intake.followView();
    const streamId = this.#streamIdOf(segmentId);
    if (streamId === undefined) return null;
    if (state.statusOf(streamId, offset) === "settled" && state.entries.find(streamId, offset) === undefined) return null;
    const position = state.cursors.get(streamId)?.position ?? 0;
    const tail = offset < position ? position : ((await cluster.tails([streamId])).get(streamId) ?? 0);
    if (tail instanceof PicoError) throw tail;
    const record = offset < tail ? (await readRecords(this.context, streamId, [offset])).get(offset) : undefined;
    if (record === null) return null;
    if (record?.timestampMs === timestampMs) return { streamId, record };
    // Another job has the position now. A range of purged offsets cannot tell the two apart, but a row of the history can.
    const outcome = state.history.find(origin)?.outcome;
    if (outcome !== undefined && outcome !== "purged") return null;
    throw new PicoError("not_found", "the queue has no job with this reference; its source may have been created again or restored");
  }

  #streamIdOf(segmentId: number): number | undefined {
    const { state, view } = this.context;
    return streamsOf(view, state.config.settings.source).find(({ segment }) => (segment?.segmentId ?? 0) === segmentId)?.streamId;
  }
}
