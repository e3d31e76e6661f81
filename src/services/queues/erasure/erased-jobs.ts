/**
 * Cancels the jobs whose records an erasure has removed from the queue's source. It runs once those records are gaps for every reader.
 *
 * The search has two phases, and goes through each in steps of one page:
 * 1. The source. A job that the queue has ingested is erased if its record is missing. The backlog needs no search, because the cursor
 *    passes over gaps.
 * 2. The streams of dead letters, which still have copies of the erased jobs. Such a job is dead, or has been redriven.
 *
 * A job only moves forward, from the source to a dead letter and after a redrive to a later one. So a search in that order misses none,
 * if it goes on to the new dead letters whenever it has met an erased one.
 *
 * Nothing about the search is stored. The caller passes each step the progress that the previous one has returned, which stays valid if
 * the queue is unloaded or moves, because a response waits until the step's changes are durable.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { unavailable } from "../../../lib/errors.ts";
import { causeOfMissing, erasedEndOf, type QueueContext, type StreamOffsets } from "../core/context.ts";
import { type EndingJob, jobAtPosition, jobOfRecord } from "../core/endings/ending-job.ts";
import { type CauseOfMissing, endJobs } from "../core/endings/endings.ts";
import type { Intake } from "../core/intake/intake.ts";
import { hasUnknownResult, learnResults } from "../core/stored-result.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import { isErasedLetter } from "../definitions/erased-letters.ts";
import { fromDeadLetter, isDeadLetterOf } from "../definitions/record-headers.ts";
import { ingestedOffsets, readRecords } from "../jobs/job-list.ts";
import type { Outputs } from "../results/outputs.ts";
import type { Position } from "../state/entries/entry.ts";
import type { Watchers } from "../workflows/children/watchers.ts";

const PAGE_RECORDS = 1000;
const LISTED_STATES = ["ready", "delayed", "leased", "dead"] as const;

/** The offsets of a stream from `from` up to, but not including, `to`. */
interface StreamRange {
  readonly streamId: number;
  readonly from: number;
  readonly to: number;
}

/** How far a search has got. It is sent between nodes. */
export interface SearchProgress {
  readonly phase: "source" | "letters";
  /** What is left to search in this phase. */
  readonly ranges: readonly StreamRange[];
  /** Where the latest ranges of dead letters end. */
  readonly letterTails: StreamOffsets;
  /** Whether those ranges have had an erased job, which may have died again beyond them. */
  readonly hasMetErasedLetter: boolean;
}

interface SearchedPage {
  /** The offset at which the search of the stream goes on. */
  readonly next: number;
  readonly hasErasedLetter: boolean;
}

interface ErasedJobsDeps {
  readonly intake: Intake;
  readonly deadLetters: DeadLetters;
  readonly outputs: Outputs;
  readonly watchers: Watchers;
}

export class ErasedJobs {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: ErasedJobsDeps,
  ) {}

  /** Takes the next step, or the first one if `progress` is null. Returns the same progress if the step must be repeated later. */
  async step(progress: SearchProgress | null): Promise<SearchProgress | "finished"> {
    this.deps.intake.followView();
    let next = progress ?? (await this.#begin());
    const [range, ...others] = next.ranges;
    if (range !== undefined) {
      const page = await (next.phase === "source" ? this.#searchSource(range) : this.#searchLetters(range));
      const ranges = page.next < range.to ? [{ ...range, from: page.next }, ...others] : others;
      next = { ...next, ranges, hasMetErasedLetter: next.hasMetErasedLetter || page.hasErasedLetter };
    }
    if (next.ranges.length > 0) return next;
    if (next.phase === "source") await this.#notifyWaitersOfBacklog();
    else if (!next.hasMetErasedLetter) return "finished";
    return this.#continueWithLetters(next.letterTails);
  }

  async #begin(): Promise<SearchProgress> {
    const { state, view, records } = this.context;
    // A read that began before the records were removed can still make jobs of them.
    await this.deps.intake.whenReadsEnd();
    records.clear();
    const ranges = [...state.cursors.keys()]
      .map((streamId) => ({ streamId, from: 0, to: erasedEndOf(view.streamById(streamId)) }))
      .filter(({ streamId, to }) => state.isSource(streamId) && state.firstUnsettledOffset(streamId) < to);
    return { phase: "source", ranges, letterTails: [], hasMetErasedLetter: false };
  }

  async #searchSource({ streamId, from, to }: StreamRange): Promise<SearchedPage> {
    const { state } = this.context;
    const offsets = LISTED_STATES.flatMap((listed) => [...ingestedOffsets(state, listed, streamId, from).take(PAGE_RECORDS)])
      .filter((offset) => offset < to)
      .sort((left, right) => left - right)
      .slice(0, PAGE_RECORDS);
    if (offsets.length === 0) return { next: to, hasErasedLetter: false };

    const found = await readRecords(this.context, streamId, offsets);
    const missing = [...found].filter(([, record]) => record === null).map(([offset]) => ({ streamId, offset }));
    const { cancelled = [], compacted = [] } = Object.groupBy(missing, (position) => causeOfMissing(this.context, position));
    const jobAt = (position: Position): EndingJob | null => (state.hasJobAt(position) ? jobAtPosition(state, position) : null);
    // In the compacted part of a stream, the job may not be an erased one. It can never be delivered again, but its worker may finish it.
    const jobUnlessLeased = (position: Position): EndingJob | null =>
      state.entries.find(streamId, position.offset)?.state === "leased" ? null : jobAt(position);
    const isDone = (await this.#end(cancelled, "cancelled", jobAt)) && (await this.#end(compacted, "compacted", jobUnlessLeased));
    return { next: isDone ? Math.max(...found.keys()) + 1 : from, hasErasedLetter: false };
  }

  /** The queue never sees the erased jobs of its backlog, so whatever waits for a job there must check whether that still exists. */
  async #notifyWaitersOfBacklog(): Promise<void> {
    const { state, view, nowMs } = this.context;
    const { outputs, watchers } = this.deps;
    state.noteUnknownJobsEnded();
    // A job can get signals before it has run.
    state.stepCleanups.add(null, nowMs());
    watchers.checkAllAgain();
    for (const origin of state.lookups.jobsWithOutput()) {
      const streamId = state.sourceIdOf(origin.segmentId);
      if (streamId === undefined || origin.offset >= erasedEndOf(view.streamById(streamId))) continue;
      if (origin.offset >= (state.cursors.get(streamId)?.position ?? 0)) await outputs.addMissingEnd(origin);
    }
  }

  /** Plans the search of the dead letters from `searchedTails` on. That includes the streams which the queue has used earlier. */
  async #continueWithLetters(searchedTails: StreamOffsets): Promise<SearchProgress | "finished"> {
    const { state } = this.context;
    const hasHadDeadLetters = state.totals.lastBatch !== 0;
    if (!hasHadDeadLetters) return "finished";
    const searched = new Map(searchedTails);
    const letterTails = [...(await this.deps.deadLetters.reader.index.readTails())];
    const ranges = letterTails
      .map(([streamId, to]) => ({ streamId, from: searched.get(streamId) ?? 0, to }))
      .filter(({ from, to }) => from < to);
    return ranges.length === 0 ? "finished" : { phase: "letters", ranges, letterTails, hasMetErasedLetter: false };
  }

  async #searchLetters({ streamId, from, to }: StreamRange): Promise<SearchedPage> {
    const { state, view, records, queueId } = this.context;
    const start = Math.max(from, state.lookups.startOffsetOf(streamId));
    if (start >= to) return { next: to, hasErasedLetter: false };

    const page = await records.readRange(streamId, start, Math.min(to, start + PAGE_RECORDS));
    const letters = page.records.filter((record) => isDeadLetterOf(queueId, record) && isErasedLetter(view, record));
    if (letters.length === 0) return { next: page.next, hasErasedLetter: false };

    // The dead letters go first, so that none of them can be redriven after the redriven jobs have been cancelled.
    await this.deps.deadLetters.actions.cancelErased(streamId, letters);
    const isUnread = ({ offset }: StoredRecord): boolean =>
      !state.hasJobAt({ streamId, offset }) && state.statusOf(streamId, offset) === "waiting";
    if (letters.some(isUnread)) state.overrides.requireRoom(streamId);
    const positions = letters.map((letter) => ({ streamId, offset: letter.offset, letter }));
    const isDone = await this.#end(positions, "cancelled", ({ letter, ...position }) => this.#takeRedriven(position, letter));
    return { next: isDone ? page.next : from, hasErasedLetter: true };
  }

  /** Returns the job that a redrive has made of the dead letter, or null if there is none. One that is unread gets an override. */
  #takeRedriven(position: Position, letter: StoredRecord): EndingJob | null {
    const { state, queue } = this.context;
    const { streamId, offset } = position;
    if (!state.hasJobAt(position)) {
      if (state.isRemoved(position) || state.statusOf(streamId, offset) === "settled") return null;
      state.overrides.put({ streamId, offset, override: "skip" });
    }
    const attempts = state.entries.find(streamId, offset)?.attempts ?? 0;
    return { ...jobOfRecord(queue, fromDeadLetter(letter), position, attempts), isErased: true };
  }

  /**
   * Ends the jobs at these positions, except those for which `takeJob` returns null. Returns false if some must wait, because
   * their results or their dead letters are being stored.
   */
  async #end<Erased extends Position>(
    positions: readonly Erased[],
    cause: CauseOfMissing,
    takeJob: (position: Erased) => EndingJob | null,
  ): Promise<boolean> {
    const { state, nowMs } = this.context;
    const { appender } = this.deps.deadLetters;
    const entryAt = ({ streamId, offset }: Position) => state.entries.find(streamId, offset);
    const isBeingAppended = (position: Position): boolean => entryAt(position)?.state === "dead" && entryAt(position)?.batchNumber !== 0;
    if (positions.some(isBeingAppended)) await appender.catchUp();
    await learnResults(
      this.context,
      positions.flatMap((position) => entryAt(position) ?? []),
    );

    const endable = positions.filter((position) => !isBeingAppended(position) && !hasUnknownResult(this.context, entryAt(position)));
    const jobs = endable.flatMap((position) => takeJob(position) ?? []);
    endJobs(state, jobs, cause, nowMs());
    if (appender.failure !== null && positions.some(isBeingAppended)) throw unavailable(appender.failure);
    return endable.length === positions.length;
  }
}
