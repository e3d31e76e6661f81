/**
 * Searches one queue for erased jobs, and cancels them. `service/erased-job-removal.ts` decides which searches run, and in which order.
 * There are four kinds, and each goes in steps of one page:
 * - `gaps`: the queue's source has been erased. A job that the queue has ingested is erased if its record is missing. The backlog needs no
 *   search, because the cursor passes over gaps.
 * - `copies`: the source receives dead letters or finished jobs, and still has those of erased jobs. Each is a job of this queue, in any state.
 * - `letters`: the queue's own streams of dead letters and of private jobs. An erased job there is dead, or runs from that record.
 * - `finished`: the queue's streams of finished jobs that other queues read. It cancels nothing, and only tells whether they have a copy.
 *
 * Nothing about the search is stored. The caller passes each step the progress that the previous one has returned, which stays valid if
 * the queue is unloaded or moves, because a response waits until the step's changes are durable.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { unavailable } from "../../../lib/errors.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { causeOfMissing, erasedEndOf, type QueueContext, type StreamOffsets, sentJobOfEntry } from "../core/context.ts";
import { type EndingJob, jobAtPosition, jobOfRecord } from "../core/endings/ending-job.ts";
import { type CauseOfMissing, endJobs } from "../core/endings/endings.ts";
import type { Intake } from "../core/intake/intake.ts";
import { hasUnknownResult, learnResults } from "../core/stored-result.ts";
import type { DeadLetters } from "../dead-letters/wiring.ts";
import { queuesOf } from "../definitions/directory.ts";
import { isErasedRecord } from "../definitions/erased-letters.ts";
import { isDeadLetterOf } from "../definitions/record-headers.ts";
import type { Finished } from "../finished/wiring.ts";
import { ingestedOffsets, readRecords } from "../jobs/job-list.ts";
import type { Outputs } from "../results/outputs.ts";
import type { Position } from "../state/entries/entry.ts";
import type { Watchers } from "../workflows/children/watchers.ts";
import { finishedStreamsOf } from "./copy-streams.ts";
import { type ErasureReach, isErasedCopy } from "./erased-copies.ts";
import { storeFinishedJobs } from "./queue-remains.ts";

const PAGE_RECORDS = 1000;
const LISTED_STATES = ["ready", "delayed", "leased", "dead"] as const;

/** The offsets of a stream from `from` up to, but not including, `to`. */
interface StreamRange {
  readonly streamId: number;
  readonly from: number;
  readonly to: number;
}

export interface Search extends ErasureReach {
  readonly kind: "gaps" | "copies" | "letters" | "finished";
  /** Where the previous search of this kind has ended in this queue. */
  readonly searchedTails: StreamOffsets;
}

/** How far a search has got. It is sent between nodes. */
export interface SearchProgress {
  /** What is left to search. The search has ended once this is empty. */
  readonly ranges: readonly StreamRange[];
  /** Where the search ends. */
  readonly tails: StreamOffsets;
  /** Whether it has met a copy of an erased job, which may have been copied again by then. */
  readonly hasMetCopy: boolean;
}

interface SearchedPage {
  /** The offset at which the search of the stream goes on. */
  readonly next: number;
  readonly hasCopy: boolean;
}

interface ErasedJobsDeps {
  readonly intake: Intake;
  readonly deadLetters: DeadLetters;
  readonly finished: Finished;
  readonly outputs: Outputs;
  readonly watchers: Watchers;
}

export class ErasedJobs {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: ErasedJobsDeps,
  ) {}

  /** Takes the next step, or the first one if `progress` is null. Returns the same progress if the step must be repeated later. */
  async step(search: Search, progress: SearchProgress | null): Promise<SearchProgress | null> {
    this.deps.intake.followView();
    if (progress === null && search.kind === "finished" && !(await storeFinishedJobs(this.deps.finished))) return null;
    let next = progress ?? (await (search.kind === "gaps" ? this.#planGaps() : this.#planCopies(search)));
    const [range, ...others] = next.ranges;
    if (range !== undefined) {
      const page = await (search.kind === "gaps" ? this.#searchGaps(range) : this.#searchCopies(search, range));
      const ranges = page.next < range.to ? [{ ...range, from: page.next }, ...others] : others;
      next = { ...next, ranges, hasMetCopy: next.hasMetCopy || page.hasCopy };
    }
    if (next.ranges.length === 0 && search.kind === "gaps") await this.#notifyWaitersOfBacklog();
    return next;
  }

  async #planGaps(): Promise<SearchProgress> {
    const { state, view, records } = this.context;
    // A read that began before the records were removed can still make jobs of them.
    await this.deps.intake.whenReadsEnd();
    records.clear();
    const ranges = [...state.cursors.keys()]
      .map((streamId) => ({ streamId, from: 0, to: erasedEndOf(view.streamById(streamId)) }))
      .filter(({ streamId, to }) => state.isSource(streamId) && state.firstUnsettledOffset(streamId) < to);
    return { ranges, tails: [], hasMetCopy: false };
  }

  async #searchGaps({ streamId, from, to }: StreamRange): Promise<SearchedPage> {
    const { state } = this.context;
    const offsets = LISTED_STATES.flatMap((listed) => [...ingestedOffsets(state, listed, streamId, from).take(PAGE_RECORDS)])
      .filter((offset) => offset < to)
      .sort((left, right) => left - right)
      .slice(0, PAGE_RECORDS);
    if (offsets.length === 0) return { next: to, hasCopy: false };

    const found = await readRecords(this.context, streamId, offsets);
    const missing = [...found].filter(([, record]) => record === null).map(([offset]) => ({ streamId, offset }));
    const { cancelled = [], compacted = [] } = Object.groupBy(missing, (position) => causeOfMissing(this.context, position));
    const jobAt = (position: Position): EndingJob | null => (state.hasJobAt(position) ? jobAtPosition(state, position) : null);
    // In the compacted part of a stream, the job may not be an erased one. It can never be delivered again, but its worker may finish it.
    const jobUnlessLeased = (position: Position): EndingJob | null =>
      state.entries.find(streamId, position.offset)?.state === "leased" ? null : jobAt(position);
    const isDone = (await this.#end(cancelled, "cancelled", jobAt)) && (await this.#end(compacted, "compacted", jobUnlessLeased));
    return { next: isDone ? Math.max(...found.keys()) + 1 : from, hasCopy: false };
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

  /** A search of the dead letters includes the streams which the queue has used earlier. */
  async #planCopies({ kind, searchedTails }: Search): Promise<SearchProgress> {
    const { state } = this.context;
    if (kind === "letters" && !state.hasHadLetters) return { ranges: [], tails: [], hasMetCopy: false };
    const tails = await this.#tailsFor(kind);
    // A segment that has just been added needs its cursor.
    this.deps.intake.followView();
    const searched = new Map(searchedTails);
    const firstOffsetOf = (streamId: number): number => (kind === "copies" ? state.firstUnsettledOffset(streamId) : 0);
    const ranges = tails
      .map(([streamId, to]) => ({ streamId, from: Math.max(searched.get(streamId) ?? 0, firstOffsetOf(streamId)), to }))
      .filter(({ from, to }) => from < to);
    return { ranges, tails, hasMetCopy: false };
  }

  async #tailsFor(kind: Search["kind"]): Promise<StreamOffsets> {
    const { state, view, cluster } = this.context;
    if (kind === "letters") return [...(await this.deps.deadLetters.reader.index.readTails())];
    const hasReaders = (name: string): boolean => queuesOf(view, name).length > 0;
    const names = kind === "copies" ? [state.config.settings.source] : finishedStreamsOf(this.context).filter(hasReaders);
    return (await Promise.all(names.map((name) => cluster.requireTails(name)))).flatMap((tails) => [...tails]);
  }

  async #searchCopies(search: Search, { streamId, from, to }: StreamRange): Promise<SearchedPage> {
    const { state, view, records, queueId } = this.context;
    const start = Math.max(from, state.lookups.startOffsetOf(streamId));
    if (start >= to) return { next: to, hasCopy: false };

    const page = await records.readRange(streamId, start, Math.min(to, start + PAGE_RECORDS));
    const candidates = page.records.filter((record) => search.kind !== "letters" || isDeadLetterOf(queueId, record));
    const verdicts = await Promise.all(
      candidates.map((record) => isErasedRecord(view, streamId, record) || isErasedCopy(this.context, search, record)),
    );
    const copies = candidates.filter((_, at) => verdicts[at]);
    if (copies.length === 0 || search.kind === "finished") return { next: page.next, hasCopy: copies.length > 0 };

    // The dead letters go first, so that none of them can be redriven after the redriven jobs have been cancelled.
    if (search.kind === "letters") {
      if (!(await this.#finishBatchOfLetters())) return { next: from, hasCopy: true };
      await this.deps.deadLetters.actions.cancelErased(streamId, copies);
    }
    if (!supports(view, "queueRecord10")) await this.#makeRoomForOverrides(streamId, copies);
    const positions = copies.map((record) => ({ streamId, offset: record.offset, record }));
    const isDone = await this.#end(positions, "cancelled", ({ record, ...position }) => this.#takeJob(position, record));
    return { next: isDone ? page.next : from, hasCopy: true };
  }

  /** Release 0.11.0 needs one of the limited overrides for each erased record that the queue has not read. */
  async #makeRoomForOverrides(streamId: number, copies: readonly StoredRecord[]): Promise<void> {
    const { state } = this.context;
    const isUnread = ({ offset }: StoredRecord): boolean =>
      !state.hasJobAt({ streamId, offset }) && state.statusOf(streamId, offset) === "waiting";
    // A job that has been read needs no override. A dead-letter queue often has no worker, which would free some.
    if (state.overrides.isFull(streamId)) await this.deps.intake.fillBeyondBudget(() => !copies.some(isUnread));
    if (copies.some(isUnread)) state.overrides.requireRoom(streamId);
  }

  /**
   * A dead letter can be read before its queue has counted it, and until then the queue may append it again. So this waits for the batch
   * that is being appended, and returns false if that takes long.
   */
  async #finishBatchOfLetters(): Promise<boolean> {
    const { appender } = this.deps.deadLetters;
    const batch = [...this.context.state.entries.dead].filter(({ batchNumber }) => batchNumber !== 0);
    if (batch.length > 0) await appender.catchUp();
    const isFinished = batch.every(({ state }) => state !== "dead");
    if (!isFinished && appender.failure !== null) throw unavailable(appender.failure);
    return isFinished;
  }

  /** Returns the job that the queue has made or will make of the record, or null if there is none. One that is unread gets an override. */
  #takeJob(position: Position, record: StoredRecord): EndingJob | null {
    const { state, view, queue } = this.context;
    const { streamId, offset } = position;
    if (!state.hasJobAt(position)) {
      if (state.isRemoved(position) || state.statusOf(streamId, offset) === "settled") return null;
      if (supports(view, "queueRecord10")) state.overrides.skipErased(streamId, offset);
      else state.overrides.put({ streamId, offset, override: "skip" });
    }
    const attempts = state.entries.find(streamId, offset)?.attempts ?? 0;
    return { ...jobOfRecord(queue, sentJobOfEntry(this.context, position, record), position, attempts), isErased: true };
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
