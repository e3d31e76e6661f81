/**
 * Stores and starts a queue's private jobs (`definitions/private-jobs.ts`). A job takes two steps:
 *
 * 1. Its record is appended. It then lies beyond the cursor of a stream that the queue lists no dead letters from, so no client sees it.
 * 2. It is started: one write of the state gives it an entry, and moves the cursor past it.
 *
 * A redrive out of a dead-letter queue stores copies of dead letters in the same way. Their jobs keep their references.
 *
 * A record whose second step never comes is passed over once no job is between the two, and is then trimmed.
 */
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import { assert } from "../../../lib/assert.ts";
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { isSameOrigin, type JobOrigin } from "../../../wire/jobs.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { Effects } from "../../coordination/tracked-change.ts";
import type { QueueContext } from "../core/context.ts";
import { freeId } from "../core/endings/ended-ids.ts";
import type { Intake } from "../core/intake/intake.ts";
import { privateOrigin, privateStreamName, toPrivateRecord } from "../definitions/private-jobs.ts";
import type { SentPrivately } from "../definitions/queue-service.ts";
import { type DeadLetterSender, hasGeneratedId, jobIdOf } from "../definitions/record-headers.ts";
import { digestOf, isWithinWindow, originOfId, UNENDED } from "../state/deduplication/job-ids.ts";
import type { Position } from "../state/entries/entry.ts";
import type { IdConflicts, UnreadHolder } from "./id-conflicts.ts";

export interface PrivateRecord extends Position {
  readonly record: StoredRecord;
}

/** A private job whose record is stored. */
export interface PrivateJob extends PrivateRecord {
  readonly origin: JobOrigin;
}

/** Creates the queue's stream of private jobs if it has none, and returns its id and its tail. */
export async function openPrivateStream(cluster: ClusterStreams, queueId: number): Promise<Position> {
  const name = privateStreamName(queueId);
  await cluster.ensure(name);
  const [tail] = await cluster.requireTails(name);
  if (tail === undefined) throw unavailable("the queue has been deleted");
  return { streamId: tail[0], offset: tail[1] };
}

/** Returns the record's offset. A payload is copied, because it belongs to its stream. */
export async function appendPrivateJob(
  cluster: ClusterStreams,
  sender: DeadLetterSender,
  job: NewRecord,
  origin: JobOrigin,
): Promise<number> {
  const name = privateStreamName(sender.queueId);
  return (await cluster.appendCopies(name, name, [toPrivateRecord(sender, job, origin)], null)).offset;
}

export class PrivateJobs {
  /** The calls of `add` in progress. */
  #pendingCount = 0;
  /** The calls of `add` that have ever begun. */
  #begunCount = 0;
  /** Null until the first job. A restore can take the stream's tail back below the numbers that reruns have got. */
  #nextSerial: number | null = null;

  constructor(
    private readonly context: QueueContext,
    private readonly intake: Intake,
    private readonly idConflicts: IdConflicts,
  ) {}

  /**
   * Appends the job that `recordFor` makes, and passes it to `commit`, which calls `start`
   * if the job is to run.
   */
  add(recordFor: (origin: JobOrigin) => NewRecord, commit: (job: PrivateJob) => Promise<void>): Promise<JobOrigin> {
    return this.#whilePending(async () => {
      const job = await this.#append(recordFor);
      await commit(job);
      return job.origin;
    });
  }

  /**
   * Appends copies of dead letters, which must fit into one append. It passes them to `commit` by the offsets of their originals, and
   * leaves out any that an erasure has removed since.
   */
  addCopies(letters: readonly StoredRecord[], commit: (copies: ReadonlyMap<number, PrivateRecord>) => Promise<void>): Promise<void> {
    const { cluster, records, ledger, queueId } = this.context;
    this.#requireRoom();
    return this.#whilePending(async () => {
      const { streamId } = await openPrivateStream(cluster, queueId);
      ledger.keepTrackOf(streamId);
      const name = privateStreamName(queueId);
      const sent = await cluster.appendCopies(name, name, letters.map(toCopy), null).catch(throwAsNotStored);
      const found = await records.loadForEntries(letters.map((_, at) => ({ streamId, offset: sent.offset + at })));
      const copies = new Map<number, PrivateRecord>();
      for (const [{ offset }, record] of found) {
        if (record instanceof PicoError) throw record;
        const letter = letters[offset - sent.offset];
        if (record !== "missing" && letter !== undefined) copies.set(letter.offset, { streamId, offset, record });
      }
      await commit(copies);
    });
  }

  async #whilePending<Result>(run: () => Promise<Result>): Promise<Result> {
    this.#pendingCount += 1;
    this.#begunCount += 1;
    try {
      return await run();
    } finally {
      this.#pendingCount -= 1;
      this.passOverLeftovers();
    }
  }

  /**
   * Adds a job that a client has sent. If another job has its id, this returns that one instead, as for a repeated request. The exception
   * is `resent`, a job that has ended, and whose id the new one takes over.
   */
  async send(record: NewRecord, resent: JobOrigin | null, effects: Effects): Promise<SentPrivately> {
    const id = jobIdOf(record);
    const digest = id === null ? null : digestOf(id);
    const unread = digest === null || resent === null ? [] : await this.#prepareTakeover(digest, resent);
    const findOriginal = (): JobOrigin | null => {
      if (digest === null) return null;
      return this.#findOriginal(digest, record, resent) ?? unread.find((job) => job.isPending())?.origin ?? null;
    };
    const earlier = findOriginal();
    if (earlier !== null) return { origin: earlier, isDuplicate: true };
    this.#requireRoom();
    let original: JobOrigin | null = null;
    const added = await this.add(
      () => record,
      async (job) => {
        // A repeat of the request may have overtaken it.
        original = findOriginal();
        if (original !== null) return;
        this.requireStartable(job);
        effects.noteStateChange();
        if (digest !== null && resent !== null) freeId(this.context.state, digest, resent);
        this.start(job);
      },
    );
    return { origin: original ?? added, isDuplicate: original !== null };
  }

  /** Returns the jobs with the id that the queue has yet to read. It would drop such a job, although that is newer than the resent one. */
  async #prepareTakeover(digest: string, resent: JobOrigin): Promise<UnreadHolder[]> {
    if (this.context.state.config.settings.deduplicationMs === 0) return [];
    // The duplicates of the old job must not run once its window is gone.
    await this.intake.duplicates.dropDuplicatesOfId(resent, digest);
    return this.idConflicts.findUnread([digest]);
  }

  /** Unlike a job in the source, a private one takes memory at once. */
  #requireRoom(): void {
    const stall = this.intake.stall;
    if (stall !== null) throw unavailable(`the queue has no room for the job: ${stall}`);
  }

  #findOriginal(digest: string, record: NewRecord, resent: JobOrigin | null): JobOrigin | null {
    const { state, nowMs } = this.context;
    const sentNow = { timestampMs: nowMs(), createdAtMs: null, endedAtMs: UNENDED };
    const taken = state.ids.takenBy(digest).find((other) => {
      const origin = originOfId(other);
      if (resent !== null && origin !== null && isSameOrigin(origin, resent)) return other.endedAtMs === UNENDED;
      // A job that is newer than the resent one may come from this very request, so its id outlasts a death, as a generated one does.
      const mayBeRepeat = hasGeneratedId(record) || (resent !== null && other.timestampMs > resent.timestampMs);
      return isWithinWindow(mayBeRepeat ? { ...sentNow, idKind: "generated" } : sentNow, other, state.config.settings.deduplicationMs);
    });
    return taken === undefined ? null : originOfId(taken);
  }

  async #append(recordFor: (origin: JobOrigin) => NewRecord): Promise<PrivateJob> {
    const { cluster, records, ledger, state, queue, queueId, nowMs } = this.context;
    const { streamId, offset: tail } = await openPrivateStream(cluster, queueId);
    // With a cursor in the stream, a search for orphaned steps finds this job before it has an entry.
    ledger.keepTrackOf(streamId);
    const origin = privateOrigin(Math.max(this.#nextSerial ?? state.reruns.nextSerial, tail), nowMs());
    this.#nextSerial = origin.offset + 1;
    try {
      const offset = await appendPrivateJob(cluster, { queue, queueId, source: state.config.settings.source }, recordFor(origin), origin);
      const record = await records.loadOne({ streamId, offset });
      if (record === null) throw unavailable("the new job has been erased");
      return { streamId, offset, origin, record };
    } catch (error) {
      return throwAsNotStored(error);
    }
  }

  /** Throws if an erasure has cancelled the job since its append. Call it before any change that goes with `start`. */
  requireStartable({ streamId, offset }: PrivateJob): void {
    if (!this.context.ledger.has(streamId, offset)) throw unavailable("the new job has been erased");
  }

  /** Makes the job ready. The caller must store the change. */
  start({ streamId, offset, record }: PrivateRecord): void {
    this.context.ledger.remove(streamId, [offset]);
    this.intake.ingestNow(streamId, record);
  }

  /** Like `start`, for the copy of the dead letter at `copiedFrom`. */
  startCopy(copy: PrivateRecord, copiedFrom: Position): void {
    const { entries } = this.context.state;
    this.start(copy);
    const entry = entries.find(copy.streamId, copy.offset);
    assert(entry !== undefined, "a private job has an entry from its start");
    entries.changeTraits(entry, { copiedFrom });
  }

  /** Moves the cursor past the records that a failure or a crash has left without a job. It works in the background. */
  passOverLeftovers(): void {
    const { view, queueId, ended, inBackground } = this.context;
    const stream = view.streamByName(privateStreamName(queueId));
    if (stream !== null && this.#pendingCount === 0 && !ended.aborted) inBackground(this.#moveCursorToTail(stream.streamId));
  }

  async #moveCursorToTail(streamId: number): Promise<void> {
    const { state, records, ledger, nowMs, store } = this.context;
    const begunCount = this.#begunCount;
    const tail = await records.tailOf(streamId);
    if (begunCount !== this.#begunCount || tail <= ledger.firstOffset(streamId)) return;
    ledger.remove(streamId, [], { from: 0, to: tail });
    // An interrupted rerun may have copied steps for its job.
    state.stepCleanups.requestSweep(nowMs());
    await store();
  }
}

function toCopy({ key, headers, body, eventTimeMs, isReference }: StoredRecord): NewRecord {
  return { key, headers, body, eventTimeMs, ...(isReference === true && { isReference }) };
}

/** Whatever has become of a failed append, its jobs will not run, and the request can be repeated. */
function throwAsNotStored(error: unknown): never {
  throw isPicoError(error, "unknown_outcome") ? unavailable(`the new job was not stored: ${error.message}`) : error;
}
