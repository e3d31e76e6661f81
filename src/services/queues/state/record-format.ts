/**
 * The records of a queue's hidden stream, as JSON. Each holds the new state of whatever changed, so applying one twice is harmless. A
 * snapshot is a series of such records that lists everything. Other records may come between them, and one that a crash has cut short
 * is harmless too.
 */

import type { JobOrigin, JobOutcome, JobWait } from "../../../wire/jobs.ts";
import { hasLimits, hasOwnHistoryMax, type QueueSettings } from "../../../wire/queue-settings.ts";
import type { LastRun } from "../queue-service.ts";
import type { Timing } from "../schedule-timing.ts";

export const QUEUE_RECORD_VERSION = 4;

/**
 * Returns the lowest version that can hold the record. Version 2 needs the feature `secondQueueRecord`, 3 `thirdQueueRecord`, and 4
 * `creationTimes` or `steps`, which come together.
 */
export function versionOfRecord(record: QueueRecord): number {
  if (record.ids?.some(hasCreationTime) || record.entries?.some(hasTraitsOfSteps)) return 4;
  if (needsVersion3(record)) return 3;
  return needsVersion2(record) ? 2 : 1;
}

function needsVersion2({ config, totals, entries, schedules, marks, details, originals }: QueueRecord): boolean {
  if (marks !== undefined || details !== undefined || originals !== undefined) return true;
  if (schedules !== undefined || totals?.rate !== undefined) return true;
  if (config !== undefined && (hasLimits(config.settings) || config.earlierDelays !== undefined)) return true;
  return entries?.some(hasSlotKey) === true;
}

function needsVersion3({ atMs, config, totals, entries, schedules, ids, attempts, ends, purged, uniques }: QueueRecord): boolean {
  if (atMs !== undefined || attempts !== undefined || ends !== undefined || purged !== undefined || uniques !== undefined) return true;
  if (config !== undefined && hasOwnHistoryMax(config.settings)) return true;
  if (totals?.batchPartitionCount !== undefined || schedules?.some(isThirdScheduleChange)) return true;
  return entries?.some(hasSentTime) === true || ids?.some(hasPosition) === true;
}

function isThirdScheduleChange(change: ScheduleChange): boolean {
  if ("put" in change) return change.put.cost !== undefined;
  if ("batch" in change) return change.batch.partitionCount !== undefined;
  return "ran" in change;
}

function hasSlotKey([, , , , , , , , , storedKey]: StoredEntries): boolean {
  return storedKey < 0;
}

function hasSentTime([, , , , , , , , , , , sentAtMs]: StoredEntries): boolean {
  return sentAtMs !== undefined;
}

function hasTraitsOfSteps(row: StoredEntries): boolean {
  const [, , , , , , , , , , , , traits] = row;
  return traits !== undefined && (traits.firstOrigin !== undefined || traits.wait !== undefined || traits.isWoken !== undefined);
}

function hasPosition([, , segmentId]: StoredId): boolean {
  return segmentId !== undefined;
}

function hasCreationTime([, , , , createdAtMs]: StoredId): boolean {
  return createdAtMs !== undefined;
}

/** The queue's delay when the stream's messages below `end` were sent. */
export type EarlierDelay = readonly [streamId: number, end: number, delayMs: number];

export interface QueueConfig {
  readonly settings: QueueSettings;
  readonly hasCreatedSource: boolean;
  /** The stream that the queue created. Absent until just after that. */
  readonly sourceId?: number;
  /** Oldest first. Since version 2. */
  readonly earlierDelays?: readonly EarlierDelay[];
  readonly createdAtMs: number;
  readonly updatedAtMs: number;
}

export interface Totals {
  /** Dead letters stored in the current stream since its last redrive or purge. */
  readonly dead: number;
  readonly lost: number;
  /** The number of the latest batch of dead letters. */
  readonly lastBatch: number;
  /** The number of partitions that the latest batch is routed over. Since version 3. */
  readonly batchPartitionCount?: number;
  /** All dead letters that the queue has ever appended to the stream, or to the topic with this first segment, that it last used. */
  readonly appended?: readonly [streamId: number, count: number];
  /** The recent deliveries, if the queue has a rate limit. Since version 2. */
  readonly rate?: readonly RateBucket[];
}

export type RateBucket = [firstMs: number, lastMs: number, count: number];

/** The message's bytes are in base64. */
export interface StoredSchedule {
  readonly name: string;
  readonly timing: Timing;
  readonly nextAtMs: number;
  readonly lastAtMs: number | null;
  readonly sizeBytes: number;
  readonly key: string | null;
  readonly headers: readonly (readonly [name: string, value: string | null])[];
  readonly body: string | null;
  /** Absent unless a token has set the schedule. Since version 3. */
  readonly cost?: ScheduleCost;
}

/** What a schedule's ticks append, and the accounts of the tokens that they count against, nearest first. */
export interface ScheduleCost {
  readonly accounts: readonly string[];
  readonly bytesPerSec: number;
}

/** The latest batch. It has no ticks once they are appended. */
export interface TickBatch {
  readonly epoch: number;
  readonly ticks: readonly (readonly [name: string, atMs: number])[];
  /** The number of partitions that it is routed over. Since version 3. */
  readonly partitionCount?: number;
}

/** Since version 2, and `ran` since version 3. */
export type ScheduleChange =
  | { readonly ran: { readonly name: string; readonly run: LastRun } }
  | { readonly put: StoredSchedule }
  | { readonly remove: string }
  | { readonly advance: Pick<StoredSchedule, "name" | "nextAtMs" | "lastAtMs"> }
  | { readonly batch: TickBatch };

/** `end` is null for the source. For a stream of dead letters it is the tail at the last redrive or purge. */
export type StoredCursor = readonly [streamId: number, cursor: number, end: number | null];

export const STORED_WAITING = 0;
export const STORED_LEASED = 1;
export const STORED_DEAD = 2;

/** What the queue must know about a job, and could otherwise learn only from its record or its steps. Most jobs have none of these. */
export interface JobTraits {
  readonly hasOutput?: true;
  /** The name of this queue's schedule that has sent it. */
  readonly schedule?: string;
  /** Where a redriven job was sent. Its entry has the position of its dead letter. */
  readonly sentTo?: readonly [segmentId: number, offset: number];
  /** Where a job that a redrive has moved was first sent. This and the next two are since version 4. */
  readonly firstOrigin?: JobOrigin | undefined;
  /** One of the sleeps or waits that the job has started and not ended. */
  readonly wait?: JobWait | undefined;
  /** A signal has come during the latest lease, so a snooze of that lease does not wait. */
  readonly isWoken?: true | undefined;
}

/**
 * `count` consecutive messages in the same state. `Entry` explains the fields. `storedKey` is the `keyHash` or, since version 2, the
 * negative of the `slotKey`. A dead entry has its `batchNumber` in place of `dueAtMs`, and any other has an `error` only if it is a
 * suspect. `sentAtMs` and `traits` are since version 3.
 */
export type StoredEntries = [
  streamId: number,
  offset: number,
  count: number,
  kind: typeof STORED_WAITING | typeof STORED_LEASED | typeof STORED_DEAD,
  attempts: number,
  leaseId: number,
  dueAtMs: number,
  firstReceivedAtMs: number,
  sinceMs: number,
  storedKey: number,
  error: string | null,
  sentAtMs?: number,
  traits?: JobTraits,
];

export type StoredRange = [streamId: number, offset: number, count: number];

/** A mask of 0 removes the block. */
export type StoredBlock = readonly [streamId: number, base: number, mask: number, dueAtMs: number];

/** An id with the timestamp 0 matches no message, so that removes it. The position of its job is since version 3, and `createdAtMs` since 4. */
export type StoredId = readonly [digest: string, timestampMs: number, segmentId?: number, offset?: number, createdAtMs?: number];

/**
 * The latest job that has held a unique name. `leasedAtMs` is the time of its first delivery, or 0 if it has had none. A row with only
 * the digest removes the name.
 */
export type StoredUnique = readonly [digest: string, holder?: UniqueHolder];

export interface UniqueHolder extends JobOrigin {
  readonly streamId: number;
  readonly hasOutput: boolean;
  readonly leasedAtMs: number;
}

/**
 * `count` consecutive jobs that were sent together, and ended together in the same way. The queue numbers the ends, and `number` is that
 * of the first. A row replaces an earlier one of the same number, and a count of 0 removes that. `owesEvent` is 1 if the jobs have output,
 * and the queue knew of no result.
 */
export type StoredEnds = readonly [
  number: number,
  segmentId: number,
  offset: number,
  count: number,
  timestampMs: number,
  outcome: Exclude<JobOutcome, "purged">,
  endedAtMs: number,
  attempts: number,
  owesEvent: 0 | 1,
  duplicateOf?: JobOrigin,
];

/** `count` consecutive offsets that a purge has discarded. None of their jobs was sent before `sentFromMs`. Numbered like `StoredEnds`. */
export type StoredPurge = readonly [
  number: number,
  segmentId: number,
  offset: number,
  count: number,
  sentFromMs: number,
  endedAtMs: number,
];

/** Running totals. */
export interface AttemptCounts {
  readonly succeeded: number;
  readonly failed: number;
}

/**
 * Where a job with an id and output was sent. The key is the id's digest, or a duplicate's reference without its prefix. With one more
 * hyphen in front of that, the row is one of `DuplicateLinks`, and says nothing about output.
 */
export type StoredOriginal = readonly [key: string, segmentId: number, offset: number, timestampMs: number];

/** `skip` is for a record that was cancelled, or redriven by itself. `now` ignores a message's delay. */
export type Mark = "skip" | "now";

/** Null removes the mark. */
export type StoredMark = readonly [streamId: number, offset: number, mark: Mark | null];

export type StoredDetails = readonly [error: string | null, attemptsMax: number | null, entries: [streamId: number, offset: number][]];

/** The members are applied in this order. */
export interface QueueRecord {
  /** The cluster's time when a record with entries was written, which shows a later step back of that clock. Since version 3. */
  readonly atMs?: number;
  readonly config?: QueueConfig;
  readonly totals?: Totals;
  readonly schedules?: readonly ScheduleChange[];
  readonly cursors?: readonly StoredCursor[];
  /** Streams that no longer exist. */
  readonly dropped?: readonly number[];
  readonly entries?: readonly StoredEntries[];
  readonly settled?: readonly StoredRange[];
  readonly blocks?: readonly StoredBlock[];
  readonly ids?: readonly StoredId[];
  /** These three are since version 2. */
  readonly marks?: readonly StoredMark[];
  readonly details?: readonly StoredDetails[];
  readonly originals?: readonly StoredOriginal[];
  /** These four are since version 3. */
  readonly attempts?: AttemptCounts;
  readonly ends?: readonly StoredEnds[];
  readonly purged?: readonly StoredPurge[];
  readonly uniques?: readonly StoredUnique[];
}
