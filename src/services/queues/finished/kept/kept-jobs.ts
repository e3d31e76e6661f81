/**
 * Looks up and lists a queue's kept jobs. With the setting `keepFinishedMs`, a queue keeps each job that has an id, steps or an output, and
 * that succeeds, is cancelled or is taken as a message. A duplicate has its original instead. Of a dead job with an id, it keeps only the
 * ending, which a lookup finds once the dead letter has gone, and which no list shows.
 *
 * The jobs are the records of a hidden stream (`kept-format.ts`), in the order of their endings. They get there in the same batches as the
 * records of the setting `finishedJobs` (`../appender.ts`). The first batch creates the stream, retention bounds its age and its size, and it
 * is deleted after its queue. An erasure may leave gaps in it.
 *
 * A result is not copied. It stays in the job's output, so it goes when that expires or is discarded.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { settlesWithin } from "../../../../lib/clock.ts";
import { unavailable } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { isSameOrigin, type JobOrigin } from "../../../../wire/jobs.ts";
import { parsePageCursor, type QueueContext } from "../../core/context.ts";
import { isKeptWithoutContent } from "../../core/endings/finished-jobs.ts";
import { keptStreamName } from "../../definitions/kept-stream-names.ts";
import type { KeptJob, KeptListRequest, KeptPage, StepListOptions, StepPage } from "../../definitions/queue-service.ts";
import { firstOriginOf, hasJobId } from "../../definitions/record-headers.ts";
import { hashOfId, hashOfOrigin } from "./index-page.ts";
import { fromKeptRecord, stepsOfKeptRecord } from "./kept-format.ts";
import type { KeptIndex } from "./kept-index.ts";
import { listCopiedSteps } from "./kept-steps.ts";

/** A page of the index gets its time from the owner of its stream, whose clock may be behind that of the source's owner. */
const CLOCK_SKEW_MS = 60_000;
/** Workers and monitors need a queue's description, so it does not wait for a failover of the kept jobs. */
const OLDEST_WAIT_MS = 1000;

interface Found {
  readonly job: KeptJob;
  readonly stored: StoredRecord;
}

export class KeptJobs {
  /** The first record at this trim point of the stream. */
  #oldest: { readonly streamId: number; readonly startOffset: number; readonly timestampMs: number } | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly appender: { readonly failure: string | null; flush(): Promise<boolean> },
    private readonly index: KeptIndex,
  ) {}

  /** Null while the queue has kept no job. */
  get #stream(): StreamEntry | null {
    const { state, view, queueId } = this.context;
    return state.keepsFinishedJobs ? view.streamByName(keptStreamName(queueId)) : null;
  }

  /** Retention removes records a little late, so the jobs that have ended before this time are hidden. */
  get #expiredBeforeMs(): number {
    return this.context.nowMs() - this.context.state.config.settings.keepFinishedMs;
  }

  /** Also finds a job by where it was first sent, if a redrive has moved it. */
  async findByOrigin(origin: JobOrigin): Promise<KeptJob | null> {
    return (await this.#findByOrigin(origin))?.job ?? null;
  }

  /** Returns the job that has ended last among those with this id. */
  async findById(id: string): Promise<KeptJob | null> {
    if (!this.context.state.keepsFinishedJobs) return null;
    const hasAllEndings = await this.appender.flush();
    for await (const { job } of this.#readCandidates(hashOfId(id), 0)) {
      if (!hasJobId(job.record, id)) continue;
      if (hasAllEndings) return job;
      const reason = this.appender.failure ?? "the latest finished jobs are still being stored";
      throw unavailable(`a later job with this id may have ended, and is not kept yet; use the job's reference, or try again: ${reason}`);
    }
    return null;
  }

  /** Returns null if the job is not kept. As before its end, a duplicate has the steps of its original, and a message those of its taker. */
  async listSteps(origin: JobOrigin, from: number, pageBytes = MIB, { withMarks = false }: StepListOptions = {}): Promise<StepPage | null> {
    let found = await this.#findByOrigin(this.context.state.originalOf(origin) ?? origin);
    if (found?.job.takenBy !== undefined) found = await this.#findByOrigin(found.job.takenBy);
    if (found === null || isKeptWithoutContent(found.job.outcome)) return null;
    const page = listCopiedSteps(stepsOfKeptRecord(found.stored), from, pageBytes, withMarks);
    return found.job.stepsOmitted === true ? { ...page, stepsOmitted: true } : page;
  }

  async #findByOrigin(origin: JobOrigin): Promise<Found | null> {
    const { state, queue } = this.context;
    if (!state.keepsFinishedJobs) return null;
    // Clients that poll for the ends of their jobs would otherwise make each batch small.
    if (state.finished.mayHave(origin)) await this.appender.flush();
    let moved: Found | null = null;
    for await (const found of this.#readCandidates(hashOfOrigin(origin), origin.timestampMs - CLOCK_SKEW_MS)) {
      // A job that has died may have gone on as a copy.
      if (isSameOrigin(found.job.origin, origin)) return found.job.outcome === "dead" ? (moved ?? found) : found;
      // Any sender can set the header with the first reference, so it counts only if no other job has this origin itself.
      if (isSameOrigin(firstOriginOf(queue, found.job.record) ?? found.job.origin, origin)) moved ??= found;
    }
    return moved;
  }

  /** Yields the jobs that may have a name with this hash, newest first. */
  async *#readCandidates(hash: number, sinceMs: number): AsyncGenerator<Found> {
    const stream = this.#stream;
    if (stream === null) return;
    for await (const offset of this.index.findOffsets(stream, hash, sinceMs)) {
      const stored = await this.context.records.loadOne({ streamId: stream.streamId, offset });
      const job = stored === null ? null : this.#decode(stored);
      if (stored === null || job === null) continue;
      if (job.endedAtMs < this.#expiredBeforeMs) return;
      yield { job, stored };
    }
  }

  /** If a rerun has replaced the job that took a message, the message leads to the replacement. */
  #decode(stored: StoredRecord): KeptJob | null {
    const { state } = this.context;
    const job = fromKeptRecord(stored);
    return job?.takenBy === undefined ? job : { ...job, takenBy: state.takerOf(job.origin) ?? state.reruns.latestOf(job.takenBy) };
  }

  /** Returns one page, which may be short or empty and still have a `next`. A cursor names the offset at which the page begins or ends. */
  async list({ cursor, limit, order, sinceMs = 0 }: KeptListRequest): Promise<KeptPage> {
    const { cluster, records } = this.context;
    const [cursorStreamId, cursorOffset] = parsePageCursor(cursor);
    if (cursor === null) await this.appender.flush();
    const stream = this.#stream;
    if (stream === null || (cursor !== null && cursorStreamId !== stream.streamId)) return { jobs: [], next: null };
    const { streamId, startOffset } = stream;
    const fromMs = Math.max(sinceMs, this.#expiredBeforeMs);
    const tail = await records.tailOf(streamId);
    const toPage = (stored: readonly StoredRecord[], nextOffset: number | null): KeptPage => ({
      jobs: stored
        .flatMap((record) => this.#decode(record) ?? [])
        .filter(({ endedAtMs, outcome }) => endedAtMs >= fromMs && !isKeptWithoutContent(outcome)),
      next: nextOffset === null ? null : `${streamId}-${nextOffset}`,
    });

    if (order === "newest") {
      const to = cursor === null ? tail : Math.min(tail, cursorOffset);
      const { from, stored } = await this.#readBefore(stream, to, limit);
      const hasOlder = from > startOffset && (stored[0]?.timestampMs ?? fromMs) >= fromMs - CLOCK_SKEW_MS;
      return toPage(stored.toReversed(), hasOlder ? from : null);
    }
    const starts =
      cursor === null ? await cluster.knownTails([streamId], { sinceMs: Math.max(0, Math.floor(fromMs) - CLOCK_SKEW_MS) }) : null;
    const from = Math.max(startOffset, starts?.get(streamId) ?? cursorOffset);
    const to = Math.min(tail, from + limit);
    const page = await records.readRange(streamId, from, to);
    const next = Math.min(page.next, to);
    return toPage(
      page.records.filter(({ offset }) => offset < to),
      next < tail ? next : null,
    );
  }

  /** Reads the last records below `to`, as many as one read returns, and at most `limit`. */
  async #readBefore({ streamId, startOffset }: StreamEntry, to: number, limit: number) {
    for (let from = Math.max(startOffset, to - limit); ; ) {
      const page = await this.context.records.readRange(streamId, from, to);
      if (page.next >= to) return { from, stored: page.records.filter(({ offset }) => offset < to) };
      // The records are too large for one read. So ask for as many as this one has returned, or for half, whichever is fewer.
      from = to - Math.min(page.next - from, Math.ceil((to - from) / 2));
    }
  }

  /** Returns about when the oldest kept job has ended, or undefined if there is none, or that cannot be read now. */
  async findOldestEndMs(): Promise<number | undefined> {
    const stream = this.#stream;
    if (stream === null) return undefined;
    const { streamId, startOffset } = stream;
    if (this.#oldest?.streamId !== streamId || this.#oldest.startOffset !== startOffset) {
      const reading = this.context.cluster.timestampsAt(new Map([[streamId, startOffset]]));
      if (!(await settlesWithin(this.context.clock, reading, OLDEST_WAIT_MS))) return undefined;
      const timestampMs = (await reading).get(streamId);
      if (timestampMs === undefined) return undefined;
      this.#oldest = { streamId, startOffset, timestampMs };
    }
    return Math.max(this.#oldest.timestampMs, Math.floor(this.#expiredBeforeMs));
  }
}
