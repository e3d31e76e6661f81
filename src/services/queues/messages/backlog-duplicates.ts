/**
 * Drops a job's duplicates from the *backlog*: the part of the source that the queue has not yet *taken*, or read into its state. A
 * duplicate repeats the unique name of a waiting job, or an id within its *window*, which lasts `deduplicationMs`.
 *
 * A queue normally recognises a duplicate only when its cursor gets there. That is too late in two cases:
 *
 * - A request is about to free an id or a unique name. Suppose that a job was sent twice with one id, and is cancelled while the second
 *   copy is deep in the backlog. The cancel frees the id, so that copy would run, and a corrected job with the same id would be dropped.
 * - A lookup, a signal or a read of output names a duplicate in the backlog. Its reference leads to the original only once it is dropped.
 *
 * The *holder* is the job that has an id or name, and its *namesakes* are the records with the same one. A namesake is dropped with a
 * *mark* (`state/entries/offset-overrides.ts`), which makes the cursor skip it. The queue would have dropped it anyway, so no harm is done
 * if the request then fails.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { type EndingJob, isComplete } from "../endings/ending-job.ts";
import { endJobs } from "../endings/endings.ts";
import { attemptsMaxOf, checkRetention, dueTimeOf, messageIdOf, parentOf, wantsOutput } from "../message-format.ts";
import { digestOf, isWithinWindow, type JobTimes, lateAllowanceMsOf } from "../state/deduplication/message-ids.ts";
import { OVERRIDES_MAX } from "../state/entries/offset-overrides.ts";
import { BacklogIndex } from "./backlog-index.ts";
import type { QueueContext } from "./context.ts";
import { delaysOf } from "./delays.ts";
import { deduplicationKeysOf, sentTimeForName, timesOf } from "./duplicates.ts";

/** A stream has room for `OVERRIDES_MAX` marks. Duplicates may use half, so that users can still cancel or retry jobs in the backlog. */
const DUPLICATES_MAX = OVERRIDES_MAX / 2;
const PAGE_BYTES_MAX = 4 * MIB;

/** A job with the digests of its id and of its unique name. */
interface KeyedJob {
  readonly origin: JobOrigin;
  readonly times: JobTimes;
  readonly hasOutput: boolean;
  readonly id: string | null;
  readonly name: string | null;
  /** Absent unless its record has been read. */
  readonly parent?: string | null;
}

export class BacklogDuplicates {
  readonly index: BacklogIndex;

  constructor(private readonly context: QueueContext) {
    this.index = new BacklogIndex(context);
  }

  /** Drops the duplicates of dead jobs before a purge frees their ids. Only ids matter, because a dead job holds no unique name. */
  async dropDuplicatesOfLetters(jobs: readonly EndingJob[]): Promise<void> {
    const holders = jobs.flatMap(({ origin, hasOutput, ids: own }): KeyedJob[] => {
      const id = own?.digest ?? null;
      if (id === null || !isComplete(origin)) return [];
      const times = this.#timesIfHeld(id, origin);
      return times === null ? [] : [{ origin, times, hasOutput: hasOutput === true, id, name: null }];
    });
    for (const [segmentId, ofSegment] of Map.groupBy(holders, ({ origin }) => origin.segmentId)) {
      const streamId = this.context.state.sourceIdOf(segmentId);
      if (streamId !== undefined) this.#drop(streamId, ofSegment, await this.#findNamesakes(streamId, ofSegment));
    }
  }

  /** Drops the duplicates of one job, which may itself be in the backlog. `record` is the job as it was sent, and not its dead letter. */
  async dropDuplicatesOf(origin: JobOrigin, record: StoredRecord): Promise<void> {
    const { uniques } = this.context.state;
    const streamId = this.context.state.sourceIdOf(origin.segmentId);
    if (streamId === undefined) return;
    const job = this.#describe(streamId, origin, record);
    if (job.id === null && job.name === null) return;
    const namesakes = await this.#findNamesakes(streamId, [job]);
    if (this.#isUnread(streamId, origin.offset)) {
      if (this.#willHold(streamId, job, record, namesakes)) this.#drop(streamId, [job], namesakes);
      return;
    }
    const heldTimes = job.id === null ? null : this.#timesIfHeld(job.id, origin);
    const id = heldTimes === null ? null : job.id;
    const name = job.name !== null && uniques.isWaitingAs(job.name, streamId, origin.offset) ? job.name : null;
    this.#drop(streamId, [{ ...job, times: heldTimes ?? job.times, id, name }], namesakes);
  }

  /** Drops this job now if it is in the backlog, and the queue would drop it as a duplicate on getting there. */
  async dropIfDuplicate(origin: JobOrigin): Promise<void> {
    const streamId = this.context.state.sourceIdOf(origin.segmentId);
    if (streamId === undefined || !this.#isUnread(streamId, origin.offset)) return;
    const record = await this.#readRecord(streamId, origin);
    if (record === null) return;
    const job = this.#describe(streamId, origin, record);
    if (job.id === null && job.name === null) return;
    const earlier = (await this.#findNamesakes(streamId, [job])).filter((other) => other.origin.offset < origin.offset);
    // An earlier job in the backlog may become the id's new holder, so those with the same id are decided first. Earlier jobs that share
    // only the unique name do not affect this one, and are left until the queue takes them.
    const ofSameId = earlier.filter((other) => other.id !== null && other.id === job.id);
    this.#drop(streamId, this.#takenHoldersOf(job, record), [...ofSameId, job]);
    if (!this.#isUnread(streamId, origin.offset)) return;
    // The original may be in the backlog too.
    const first = earlier.find((other) => this.#isUnread(streamId, other.origin.offset) && this.#repeats(job, other));
    if (first === undefined) return;
    const firstRecord = await this.#readRecord(streamId, first.origin);
    if (firstRecord !== null) await this.dropDuplicatesOf(first.origin, firstRecord);
  }

  /** Whether the record is in the backlog, and within the window of an id that a taken job holds. */
  repeatsIngestedJob(streamId: number, record: StoredRecord): boolean {
    const { state } = this.context;
    const { offset, timestampMs } = record;
    if (!state.isSource(streamId) || !this.#isUnread(streamId, offset)) return false;
    const origin = { segmentId: state.segmentIdOf(streamId) ?? 0, offset, timestampMs };
    const job = this.#describe(streamId, origin, record);
    return job.id !== null && !state.ids.belongsTo(job.id, origin) && this.#isWithinWindow(job, state.ids.timesOf(job.id));
  }

  /** Returns the jobs that the queue has taken, and that hold this job's id or unique name. */
  #takenHoldersOf({ id, name }: KeyedJob, record: StoredRecord): KeyedJob[] {
    const { ids, uniques, originals } = this.context.state;
    const holders: KeyedJob[] = [];
    const messageId = messageIdOf(record);
    if (id !== null && messageId !== null) {
      const origin = ids.jobOf(messageId);
      const times = ids.timesOf(id);
      if (origin !== null && times !== null) holders.push({ origin, times, hasOutput: originals.hasOutput(id), id, name: null });
    }
    const holderOfName = name === null ? null : uniques.originalAt(name, sentTimeForName(record));
    if (holderOfName !== null) {
      const { segmentId, offset, timestampMs, hasOutput } = holderOfName;
      holders.push({ origin: { segmentId, offset, timestampMs }, times: { timestampMs, createdAtMs: null }, hasOutput, id: null, name });
    }
    return holders;
  }

  /** Returns null if the source has no such job. */
  async #readRecord(streamId: number, { offset, timestampMs }: JobOrigin): Promise<StoredRecord | null> {
    const { cluster, records } = this.context;
    const tail = (await cluster.tails([streamId])).get(streamId) ?? 0;
    if (tail instanceof PicoError) throw tail;
    if (offset >= tail) return null;
    const [record = "missing"] = (await records.load([{ streamId, offset }], PAGE_BYTES_MAX)).values();
    if (record instanceof PicoError) throw record;
    return record !== "missing" && record.timestampMs === timestampMs ? record : null;
  }

  /**
   * Returns the times from which the id's window counts, or null unless this job holds the id. They come from the table of ids, because a
   * dead letter lacks its job's creation time.
   */
  #timesIfHeld(id: string, origin: JobOrigin): JobTimes | null {
    const { ids } = this.context.state;
    return ids.belongsTo(id, origin) ? ids.timesOf(id) : null;
  }

  /** Whether a job that the queue has not taken is certain to be neither invalid nor itself a duplicate. */
  #willHold(streamId: number, job: KeyedJob, record: StoredRecord, namesakes: readonly KeyedJob[]): boolean {
    const { state, nowMs } = this.context;
    const due = dueTimeOf(record, delaysOf(state, streamId)(record.offset));
    // Both checks return a string, the reason, if the job is invalid.
    if (typeof checkRetention(record, due, state.lookups.retentionMsOf(streamId), nowMs()) === "string") return false;
    if (typeof attemptsMaxOf(record) === "string") return false;
    if (job.id !== null && this.#isWithinWindow(job, state.ids.timesOf(job.id))) return false;
    if (job.name !== null && state.uniques.originalAt(job.name, job.origin.timestampMs) !== null) return false;
    return !namesakes.some((other) => other.origin.offset < job.origin.offset && this.#repeats(job, other));
  }

  #drop(streamId: number, holders: readonly KeyedJob[], namesakes: readonly KeyedJob[]): void {
    const { state, nowMs } = this.context;
    const byId = Map.groupBy(holders, ({ id }) => id);
    const named = holders.filter(({ name }) => name !== null);
    for (const namesake of namesakes.filter(({ origin }) => this.#isUnread(streamId, origin.offset))) {
      const { origin, hasOutput, id, name, parent = null } = namesake;
      const precedes = (each: KeyedJob): boolean => each.origin.segmentId !== origin.segmentId || each.origin.offset < origin.offset;
      const ofId = id === null ? [] : (byId.get(id) ?? []);
      const holderOfId = ofId.find((each) => precedes(each) && this.#isWithinWindow(namesake, each.times));
      // This namesake is outside the window, so it will become the id's new holder. Later namesakes must then not be compared with the old
      // holder. They could still fall within its window, because a job from an outbox counts from its creation, and may be appended late.
      if (holderOfId === undefined && ofId.some(precedes)) byId.delete(id);
      const holder = holderOfId ?? named.find((each) => precedes(each) && each.name === name);
      if (holder === undefined) continue;
      if ((state.overrides.of(streamId)?.size ?? 0) >= DUPLICATES_MAX) return;
      state.overrides.put({ streamId, offset: origin.offset, override: "skip" });
      if (hasOutput && holder.hasOutput) state.originals.share(origin, holder.origin);
      const ids = { digest: null, firstOrigin: null };
      const recordAt = { streamId, offset: origin.offset };
      const job = { position: null, recordAt, origin, attempts: 0, hasOutput, ids, duplicateOf: holder.origin, parent };
      endJobs(state, [job], "duplicate", nowMs());
    }
  }

  #repeats(later: KeyedJob, earlier: KeyedJob): boolean {
    if (later.name !== null && later.name === earlier.name) return true;
    return later.id !== null && later.id === earlier.id && this.#isWithinWindow(later, earlier.times);
  }

  #isWithinWindow({ times }: KeyedJob, holder: JobTimes | null): boolean {
    return holder !== null && isWithinWindow(times, holder, this.context.state.config.settings.deduplicationMs);
  }

  #isUnread(streamId: number, offset: number): boolean {
    const { cursors, overrides } = this.context.state;
    return offset >= (cursors.get(streamId)?.position ?? Number.POSITIVE_INFINITY) && overrides.of(streamId)?.get(offset) !== "skip";
  }

  /** Returns the jobs in the backlog that may share an id or name with a holder, by offset. Reads no record if the backlog is empty. */
  async #findNamesakes(streamId: number, holders: readonly KeyedJob[]): Promise<KeyedJob[]> {
    const { state, cluster, records } = this.context;
    const tail = (await cluster.tails([streamId])).get(streamId) ?? 0;
    if (tail instanceof PicoError) throw tail;
    if (tail <= (state.cursors.get(streamId)?.position ?? tail)) return [];
    const digests = holders.flatMap(({ id, name }) => [id, name]).filter((digest) => digest !== null);
    // The search for an id ends with its window, plus a fixed allowance for duplicates that an outbox appends late. A name has no window.
    const latestMs = holders.reduce((latest, { times }) => Math.max(latest, times.timestampMs + lateAllowanceMsOf(times)), 0);
    const untilMs = holders.some(({ name }) => name !== null) ? Number.POSITIVE_INFINITY : latestMs + state.config.settings.deduplicationMs;
    const offsets = (await this.index.find(streamId, tail, digests, untilMs)).filter((offset) => this.#isUnread(streamId, offset));
    const segmentId = state.segmentIdOf(streamId) ?? 0;
    const namesakes: KeyedJob[] = [];
    for (let left = offsets.slice(0, DUPLICATES_MAX).map((offset) => ({ streamId, offset })); left.length > 0; ) {
      const found = await records.load(left, PAGE_BYTES_MAX);
      for (const [{ offset }, record] of found) {
        if (record instanceof PicoError) throw record;
        if (record !== "missing") namesakes.push(this.#describe(streamId, { segmentId, offset, timestampMs: record.timestampMs }, record));
      }
      left = left.filter((position) => !found.has(position));
    }
    return namesakes.sort((left, right) => left.origin.offset - right.origin.offset);
  }

  #describe(streamId: number, origin: JobOrigin, record: StoredRecord): KeyedJob {
    const { id, name } = deduplicationKeysOf(
      this.context.state,
      isCompacted(this.context.view.streamById(streamId)?.settings ?? {}),
      record,
    );
    return {
      origin,
      times: timesOf(record),
      hasOutput: wantsOutput(record),
      id: id === null ? null : digestOf(id),
      name: name === null ? null : digestOf(name),
      parent: parentOf(record),
    };
  }
}
