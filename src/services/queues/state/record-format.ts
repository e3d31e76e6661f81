/**
 * The records of a queue's hidden stream, as JSON. Each holds the new state of whatever changed, so applying one twice is harmless. A
 * snapshot is a series of such records that lists everything. Other records may come between them, and one that a crash has cut short
 * is harmless too.
 */

import { hasLimits, type QueueSettings } from "../../../wire/queue-settings.ts";
import type { Timing } from "../schedule-timing.ts";

export const QUEUE_RECORD_VERSION = 2;

/** Returns the lowest version that can hold the record. Version 2 needs the feature `secondQueueRecord`. */
export function versionOfRecord({ config, totals, entries, schedules, marks, details, originals }: QueueRecord): number {
  if (marks !== undefined || details !== undefined || originals !== undefined) return 2;
  if (schedules !== undefined || totals?.rate !== undefined || (config !== undefined && hasLimits(config.settings))) return 2;
  if (entries?.some((row) => row[9] < 0)) return 2;
  return config?.earlierDelays === undefined ? 1 : 2;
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
  /** Dead letters stored since the last redrive or purge. */
  readonly dead: number;
  readonly lost: number;
  /** The number of the latest batch of dead letters. */
  readonly lastBatch: number;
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
}

/** The latest batch. It has no ticks once they are appended. */
export type TickBatch = { readonly epoch: number; readonly ticks: readonly (readonly [name: string, atMs: number])[] };

/** Since version 2. */
export type ScheduleChange =
  | { readonly put: StoredSchedule }
  | { readonly remove: string }
  | { readonly advance: Pick<StoredSchedule, "name" | "nextAtMs" | "lastAtMs"> }
  | { readonly batch: TickBatch };

/** `end` is null for the source. For a stream of dead letters it is the tail at the last redrive or purge. */
export type StoredCursor = readonly [streamId: number, cursor: number, end: number | null];

export const STORED_WAITING = 0;
export const STORED_LEASED = 1;
export const STORED_DEAD = 2;

/** `count` consecutive messages in the same state. `Entry` explains the fields. Since version 2, a negative `keyHash` is a `slotKey`. */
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
  keyHash: number,
  error: string | null,
];

export type StoredRange = [streamId: number, offset: number, count: number];

/** A mask of 0 removes the block. */
export type StoredBlock = readonly [streamId: number, base: number, mask: number, dueAtMs: number];

/** An id with the timestamp 0 matches no message, so that removes it. */
export type StoredId = readonly [digest: string, timestampMs: number];

/** Where a job with an id and output was sent. The key is the id's digest, or a duplicate's reference without its prefix. */
export type StoredOriginal = readonly [key: string, segmentId: number, offset: number, timestampMs: number];

/** `skip` is for a record that was cancelled, or redriven by itself. `now` ignores a message's delay. */
export type Mark = "skip" | "now";

/** Null removes the mark. */
export type StoredMark = readonly [streamId: number, offset: number, mark: Mark | null];

export type StoredDetails = readonly [error: string | null, attemptsMax: number | null, entries: [streamId: number, offset: number][]];

/** The members are applied in this order. */
export interface QueueRecord {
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
}
