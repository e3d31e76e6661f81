/** The options of a stream's producer, some of which a topic's producer shares. */
import type { RetryOptions } from "../core/retry.ts";
import type { AppendResult } from "../core/stream/stream-handle.ts";

/**
 * The options of a stream's `Producer`: its identity, the size of its batches and queue, and its retries. Only `id` is required. A writer
 * that restarts with the same id also needs a higher `epoch`, or `claim`.
 */
export interface ProducerOptions<Result extends TakenBatch = TakenBatch> {
  /** Identifies the writer across restarts: 1 to 1,024 bytes. Concurrent writers need different ids. */
  readonly id: string;
  /**
   * Increment this each time the writer starts: a higher epoch fences all lower ones.
   * @default 0; derived from the clock with `claim` or `isShared`
   */
  readonly epoch?: number;
  /** The sequence number of the first request: 0 in a new epoch, or the last one plus 1 to resume an epoch. @default 0 */
  readonly firstSeq?: number;
  /**
   * Chooses the epoch automatically, for writers that cannot store theirs. The producer starts with an epoch derived from the
   * clock. If its first request is `fenced`, it takes the stream's epoch plus 1 instead of failing. If two writers claim an id
   * concurrently, the later one wins.
   * @default false
   */
  readonly claim?: boolean;
  /**
   * Lets independent writers use this id concurrently. A writer that is `fenced` takes the id back at any request, unless a
   * response was lost and its batch may have been written. Omit `epoch`: if others may use the same value, the writer cannot know
   * that the epoch is its own until its first batch succeeds. Use this for many short-lived writers, because a stream remembers
   * each id for days, and only a limited number.
   * @default false
   */
  readonly isShared?: boolean;
  /**
   * How long to wait for more records before sending, in milliseconds. Trades latency for larger batches. A Cloudflare Worker ignores it.
   * @default 0
   */
  readonly lingerMs?: number;
  /**
   * Maximum batch size in bytes; a larger record is sent alone. Halved if the server rejects a batch as too large.
   * @default 1032192
   */
  readonly batchBytesMax?: number;
  /** Maximum records per batch, 1 to 10,000. @default 1000 */
  readonly batchRecordsMax?: number;
  /** Maximum bytes queued or in flight. A higher value uses more memory but makes callers wait less. @default 16777216 */
  readonly queueBytesMax?: number;
  /** Maximum records queued or in flight. @default 10000 */
  readonly queueRecordsMax?: number;
  /**
   * A record whose event time is further ahead of this machine's clock is rejected, and the producer continues. Keep it below the setting
   * `kafkaTimestampAheadMs`, because a batch that the server rejects fails the producer.
   * @default 3540000, which is 59 minutes
   */
  readonly eventTimeAheadMsMax?: number;
  /** Retry limits for each outage. @default the client's `retry` */
  readonly retry?: RetryOptions;
  /** Called, in order, for each request that the stream accepted, with the number of records in it. */
  readonly onBatch?: (result: Result, count: number) => void;
  /** Aborts the producer immediately. The batch in flight may still be written. */
  readonly signal?: AbortSignal;
}

/** The fields of an append result that a producer needs. */
export type TakenBatch = Pick<AppendResult<unknown>, "isClosed" | "isDuplicate" | "producerSeq">;
