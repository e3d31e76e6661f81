/**
 * Describes a job that is about to end, in the one form that `endings.ts` takes. It does no I/O.
 *
 * A job has two addresses. Its origin identifies it, and says where and when it was sent: a segment, an offset and a timestamp. Its
 * position says where the queue reads it now: a stream and an offset. Both name the same record, except for a redriven job, which is read
 * from its dead letter. How much else is known depends on what the caller has:
 * - The job's record tells everything (`jobOfRecord`).
 * - Its entry in memory lacks the job's id (`jobOfEntry`).
 * - A delayed job may be only a bit in `DelayedBlocks`, which tells just its position (`jobAtPosition`).
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { SentJob } from "../../definitions/queue-service.ts";
import {
  firstOriginOf,
  fromDeadLetter,
  hasCopyId,
  isSqsMessage,
  jobIdOf,
  originOf,
  previousOriginOf,
  sentIdBytesOf,
  wantsOutput,
} from "../../definitions/record-headers.ts";
import { digestOf, type PartialOrigin } from "../../state/deduplication/job-ids.ts";
import { offsetsOf } from "../../state/entries/delayed-blocks.ts";
import { SLEEPERS_PER_RECORD_MAX } from "../../state/entries/entries.ts";
import type { Entry, Position } from "../../state/entries/entry.ts";
import { UNKNOWN_SEND_TIME } from "../../state/format/record.ts";
import type { QueueState } from "../../state/state.ts";

export interface EndingJob {
  /**
   * The position of the job's entry, or of its bit in `DelayedBlocks`. Null if the job has neither, as for a duplicate or a dead letter.
   */
  readonly position: Position | null;
  /** Where the record of a duplicate is, since a duplicate has no `position`. The stream of finished jobs needs its body. */
  readonly recordAt?: Position;
  /**
   * Where and when the job was sent. The segment and the timestamp are null if unknown. The whole is null for a redriven job whose dead
   * letter has not been read.
   */
  readonly origin: PartialOrigin | null;
  readonly attempts: number;
  /** Whether the job was sent with `output`, or null if that is not known. */
  readonly hasOutput: boolean | null;
  /**
   * What is needed to free the job's deduplication id. Null if the record has not been read. The id is then found by the job's position or,
   * failing that, by a scan of all ids.
   */
  readonly ids: RecordIds | null;
  /** Where the job was first sent, if it is deferred and a copy that a redrive has appended. It then has neither `ids` nor an entry. */
  readonly firstOrigin?: JobOrigin | undefined;
  /** The earlier job, if this one is a duplicate or has been taken as a message. */
  readonly duplicateOf?: JobOrigin | null;
  /** The reference of a duplicate's parent, if the duplicate was sent as a child job. */
  readonly parent?: string | null;
  /**
   * If this is a child job that is cancelled because an ancestor has ended, the time of that end. It also applies to the job's own
   * children.
   */
  readonly ancestorEndedAtMs?: number | undefined;
  /** Set for a dead job that a rerun replaces. Its id stays taken, until the replacement ends in a way that frees ids. */
  readonly keepsId?: true;
  /** Set for an erased job whose record is a dead letter, and still exists. The stream of finished jobs must not copy that record. */
  readonly isErased?: true;
  /** Why it becomes a dead letter. */
  readonly error?: string;
}

interface RecordIds {
  /** The digest of the record's id, if it has one. */
  readonly digest: string | null;
  /**
   * Where the job was first sent, if a redrive has moved it by appending a copy to the source. Such a job has two ids: that of the copy, in
   * `digest`, and any that its sender gave it, which is found by this origin.
   */
  readonly firstOrigin: JobOrigin | null;
  /** The digest of the id that the job's sender gave it, if any. For a copy or a replacement, it differs from `digest`. */
  readonly sentDigest?: string;
  /** The job of which this one is a copy. */
  readonly previousOrigin?: JobOrigin | null;
  /** An SQS message has no window after its end. */
  readonly isSqs?: boolean;
}

export function jobOfEntry(state: QueueState, entry: Entry): EndingJob {
  return {
    position: entry,
    origin: partialOriginOf(state, entry),
    attempts: entry.attempts,
    hasOutput: entry.sentAtMs === UNKNOWN_SEND_TIME ? null : entry.traits?.hasOutput === true,
    ids: null,
  };
}

/** Describes a job whose record has not been read. The job must be an entry, or be delayed or deferred. */
export function jobAtPosition(state: QueueState, position: Position): EndingJob {
  const entry = state.entries.find(position.streamId, position.offset);
  if (entry !== undefined) return jobOfEntry(state, entry);
  // Only its dead letter tells where a redriven job was sent.
  const isRedriven = state.cursors.get(position.streamId)?.kind === "letters";
  const origin = isRedriven ? null : { segmentId: state.segmentIdOf(position.streamId), offset: position.offset, timestampMs: null };
  return { position, origin, attempts: 0, hasOutput: null, ids: null, firstOrigin: state.deferred.firstOriginOf(position) };
}

/** Describes a job from its record. The result does not refer to the record, so it does not keep the record's page in memory. */
export function jobOfRecord(queue: string, job: SentJob, position: Position | null, attempts: number): EndingJob {
  const { record } = job;
  const id = jobIdOf(record);
  const digest = id === null ? null : digestOf(id);
  const sentDigest = hasCopyId(record) ? sentIdDigestOf(record) : digest;
  const ids: RecordIds = {
    digest,
    firstOrigin: firstOriginOf(queue, record),
    ...(sentDigest !== null && { sentDigest, previousOrigin: previousOriginOf(queue, record), isSqs: isSqsMessage(record) }),
  };
  return { position, origin: originOf(job), attempts, hasOutput: wantsOutput(record), ids };
}

/** Returns the digest of the id that the job's sender gave it, or null if there is none. */
export function sentIdDigestOf(record: StoredRecord): string | null {
  const id = sentIdBytesOf(record);
  return id === null || id.length === 0 ? null : digestOf(id);
}

/** Returns the job's origin, and those of the jobs that it continues after moves and reruns. Any of them may have begun its id's window. */
export function lineageOf(state: QueueState, origin: JobOrigin, ids: RecordIds): JobOrigin[] {
  // A job with its sender's own id continues no other, even if a worker has passed the headers of a copy on to it.
  if (ids.sentDigest === ids.digest) return [origin];
  const first = ids.firstOrigin ?? origin;
  return [origin, ids.previousOrigin ?? origin, first, ...state.reruns.predecessorsOf(first)];
}

export function jobOfDeadLetter(queue: string, deadLetter: StoredRecord): EndingJob {
  const job = fromDeadLetter(deadLetter);
  return jobOfRecord(queue, job, null, job.attempts);
}

/** Yields the stream's entries, delayed jobs and deferred jobs for which `isWanted` returns true. It gets null for a job without an entry. */
export function* ingestedJobs(
  state: QueueState,
  streamId: number,
  isWanted: (offset: number, entry: Entry | null) => boolean,
): Generator<EndingJob> {
  for (const entry of state.entries.of(streamId)) {
    if (isWanted(entry.offset, entry)) yield jobOfEntry(state, entry);
  }
  for (const block of state.blocks.of(streamId)) {
    for (const offset of offsetsOf(block)) {
      if (isWanted(offset, null)) yield jobAtPosition(state, { streamId, offset });
    }
  }
  for (const offset of state.deferred.offsetsIn(streamId)) {
    if (isWanted(offset, null)) yield jobAtPosition(state, { streamId, offset });
  }
}

/**
 * Splits jobs into parts that are small enough to be stored in one record of the queue's state, and calls `write` between the parts. The
 * caller must end all jobs of a part before it takes the next. A crash may leave only the first parts ended.
 */
export function* inParts(state: QueueState, jobs: Iterator<EndingJob>, write: () => void): Generator<Iterable<EndingJob>> {
  const { entries, deferred, finished, unfinishedIds } = state;
  // The number of changes that wait for the next write, in whichever of these tables has most. A part ends once it has added
  // `SLEEPERS_PER_RECORD_MAX` changes, which keeps a record within a WAL segment. The constant is named after sleepers (delayed jobs), but
  // it applies to all jobs.
  const changedCount = (): number =>
    Math.max(entries.changedCount, deferred.changedCount, finished.changedCount, unfinishedIds.changedCount);
  let next = jobs.next();
  function* part(): Generator<EndingJob> {
    const changedCountMax = changedCount() + SLEEPERS_PER_RECORD_MAX;
    while (next.done !== true && changedCount() < changedCountMax) {
      yield next.value;
      next = jobs.next();
    }
  }
  while (next.done !== true) {
    if (changedCount() >= SLEEPERS_PER_RECORD_MAX) write();
    yield part();
  }
}

/** Returns where the entry's job was sent, or null if that is not known in full. */
export function originOfEntry(state: QueueState, entry: Entry): JobOrigin | null {
  const origin = partialOriginOf(state, entry);
  return isComplete(origin) ? origin : null;
}

/** Returns where the entry's job was first sent, before any redrive appended a copy of it, or null if that is not known in full. */
export function firstOriginOfEntry(state: QueueState, entry: Entry): JobOrigin | null {
  return entry.traits?.firstOrigin ?? originOfEntry(state, entry);
}

/** Returns where the job was first sent if it is known to be a copy that a redrive has appended, and otherwise undefined. */
export function firstOriginOfCopy({ ids, firstOrigin }: EndingJob, entry: Entry | undefined): JobOrigin | undefined {
  return ids?.firstOrigin ?? entry?.traits?.firstOrigin ?? firstOrigin;
}

/** Whether the origin's segment and timestamp are both known. */
export function isComplete(origin: PartialOrigin | null): origin is JobOrigin {
  return origin !== null && origin.segmentId !== null && origin.timestampMs !== null;
}

function partialOriginOf(state: QueueState, { streamId, offset, sentAtMs, traits }: Entry): PartialOrigin | null {
  // `sentTo` is set if the entry's position does not tell where the job was sent, as for a redriven job.
  if (traits?.sentTo !== undefined) return { ...traits.sentTo, timestampMs: sentAtMs };
  if (sentAtMs !== UNKNOWN_SEND_TIME) return { segmentId: state.segmentIdOf(streamId), offset, timestampMs: sentAtMs };
  // The position of a redriven job is only that of its dead letter.
  return state.isSource(streamId) ? { segmentId: state.segmentIdOf(streamId), offset, timestampMs: null } : null;
}
