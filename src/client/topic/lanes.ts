/**
 * Sends a topic producer's batches exactly once, each through a lane: a producer id with one request in flight.
 *
 * - A batch that is or may be stored, even in part, is only ever resent with the same stamp, bytes and partition count.
 * - Each segment fences by itself. If only some do, and the server lists the stored parts, the batch ends with those parts. Its other
 *   records are known not to be stored, so a later batch can take them.
 * - A batch takes the free lane with the lowest number. Segments remember every id, so lanes open only when they are needed.
 */

import { hashKeyless } from "../../domain/key-hash.ts";
import { assert } from "../../lib/assert.ts";
import { joinPicoBinaryAppend } from "../../wire/pico-binary-batch.ts";
import { isStreamError, readOutcome, type StreamError } from "../core/errors/stream-error.ts";
import { CLIENT_ATTEMPTS_MAX } from "../core/limits.ts";
import type { RetryOptions } from "../core/retry.ts";
import type { ProducerStamp } from "../core/stream/stream-handle.ts";
import type { Transport } from "../http/transport.ts";
import { epochAbove, generateEpoch, mayHaveWritten, sequenceReusedError } from "../producer/epochs.ts";
import type { Turn } from "../producer/turns.ts";
import { appendHeaders, readTopicAppend, type TopicAppendResult } from "./append.ts";
import type { BacklogRecord } from "./backlog.ts";
import type { TopicRouter } from "./router.ts";

export interface LaneOptions {
  readonly id: string;
  readonly epoch?: number;
  readonly isShared?: boolean;
  readonly retry?: RetryOptions;
  readonly signal?: AbortSignal;
}

export interface StoredBatch {
  readonly result: TopicAppendResult;
  /** The hash by which the server routed the records without a key. */
  readonly keylessHash: number;
  /** Null if the whole batch is stored. Otherwise, the records outside the result's parts were fenced. */
  readonly fence: Fence | null;
}

interface Fence {
  readonly error: StreamError;
  /** True if the producer may not continue in a higher epoch. */
  readonly isFinal: boolean;
}

interface Lane {
  readonly id: string;
  epoch: number;
  nextSeq: number;
  /** The batch in flight, or null if the lane is free. */
  records: readonly BacklogRecord[] | null;
  /** True during an attempt to send that batch, and after one that may have stored it. */
  mayBeStored: boolean;
}

export class ProducerLanes {
  readonly #transport: Transport;
  readonly #router: TopicRouter;
  readonly #options: LaneOptions;
  readonly #lanes: Lane[] = [];
  /** The epoch of new requests. Requests in flight keep theirs. It is generated on first use, as in a stream's producer. */
  #epoch: number | null;
  #hasStored = false;

  constructor(transport: Transport, router: TopicRouter, options: LaneOptions) {
    this.#transport = transport;
    this.#router = router;
    this.#options = options;
    this.#epoch = options.epoch ?? null;
  }

  get epoch(): number {
    this.#epoch ??= generateEpoch(this.#transport.seams, this.#options.isShared === true);
    return this.#epoch;
  }

  /** True if any batch in flight may be stored. */
  get mayHaveStored(): boolean {
    return this.#lanes.some(({ mayBeStored }) => mayBeStored);
  }

  /** True if a request that is sent now may claim a higher epoch when it is fenced. Otherwise, that epoch may be a successor's. */
  get #mayClaim(): boolean {
    const { epoch, isShared = false } = this.#options;
    return isShared || (epoch === undefined && !this.#hasStored);
  }

  /**
   * Resolves once the records are durable. Returns null if the batch is too large, can be cut smaller, and nothing of it is stored.
   * A batch that an earlier turn has left keeps its lane.
   */
  async send(records: readonly BacklogRecord[], partitions: number | null, turn: Turn): Promise<StoredBatch | null> {
    const own = this.#lanes.find((candidate) => candidate.records === records);
    const lane = own ?? this.#lanes.find((candidate) => candidate.records === null) ?? this.#open();
    lane.records = records;
    try {
      return await this.#sendThrough(lane, records, partitions, turn);
    } finally {
      lane.records = null;
      lane.mayBeStored = false;
    }
  }

  #open(): Lane {
    const lane = { id: `${this.#options.id}#${this.#lanes.length}`, epoch: this.epoch, nextSeq: 0, records: null, mayBeStored: false };
    this.#lanes.push(lane);
    return lane;
  }

  async #sendThrough(lane: Lane, records: readonly BacklogRecord[], partitions: number | null, turn: Turn): Promise<StoredBatch | null> {
    const { signal, retry } = this.#options;
    const budget = this.#transport.budget(retry);
    const body = joinPicoBinaryAppend(records.map(({ bytes }) => bytes));
    let { mayBeStored } = lane;
    if (mayBeStored) budget.noteUnknownOutcome();
    let stamp = mayBeStored ? { id: lane.id, epoch: lane.epoch, seq: lane.nextSeq } : this.#stamp(lane);
    for (let claims = 0; ; ) {
      const keylessHash = hashKeyless(stamp.id, stamp.epoch, stamp.seq);
      // The first requests race each other, so the outcome must not depend on which response arrives first.
      const mayClaim = this.#mayClaim;
      try {
        const headers = appendHeaders(stamp, partitions);
        lane.mayBeStored = true;
        const response = await turn.guard(this.#router.append(records[0]?.hash ?? keylessHash, { headers, body, signal }));
        const result = readOutcome(() => readTopicAppend(response));
        if (!mayBeStored && this.#isEpochReused(result)) throw sequenceReusedError(stamp, true);
        lane.nextSeq = stamp.seq + 1;
        this.#hasStored = true;
        this.#router.noteVersion(result.version);
        return { result, keylessHash, fence: null };
      } catch (error) {
        if (!isStreamError(error)) throw error;
        const { storedParts: parts, producerEpoch } = error.facts;
        // A duplicate part shows an earlier attempt, such as one that a browser or gateway has resent.
        mayBeStored ||= parts?.some(({ start }) => start === null) === true;
        // A segment may have stored an earlier attempt before it fenced this one, and the list would not show that.
        if (parts !== undefined && !mayBeStored) {
          const result = { parts, isDuplicate: false, isClosed: false, version: this.#router.version };
          return { result, keylessHash, fence: { error, isFinal: !this.#claim(producerEpoch, mayClaim) } };
        }
        mayBeStored ||= mayHaveWritten(error);
        lane.mayBeStored = mayBeStored;
        if (!mayBeStored && error.code === "payload_too_large" && records.length > 1) return null;
        if (!mayBeStored && error.code === "fenced" && claims++ < CLIENT_ATTEMPTS_MAX && this.#claim(producerEpoch, mayClaim)) {
          stamp = this.#stamp(lane);
          continue;
        }
        const failure = mayBeStored && error.code === "fenced" ? error.with({}, { isOutcomeUnknown: true }) : error;
        await turn.guard(budget.again(failure, signal));
      }
    }
  }

  #stamp(lane: Lane): ProducerStamp {
    assert(lane.epoch <= this.epoch, "the epoch never decreases");
    if (lane.epoch < this.epoch) lane.nextSeq = 0;
    lane.epoch = this.epoch;
    return { id: lane.id, epoch: lane.epoch, seq: lane.nextSeq };
  }

  /** A generated epoch is unique, so its duplicates are requests that a browser or gateway resent. A supplied one may be in use twice. */
  #isEpochReused({ parts }: TopicAppendResult): boolean {
    return this.#options.epoch !== undefined && parts.some(({ start }) => start === null);
  }

  /** Returns true if the producer may continue in an epoch above the one that fenced it. */
  #claim(fencingEpoch: number | undefined, mayClaim: boolean): boolean {
    if (fencingEpoch === undefined) return false;
    // Another lane has claimed the id since this request was stamped.
    if (fencingEpoch < this.epoch) return true;
    if (!mayClaim) return false;
    const epoch = epochAbove(fencingEpoch, this.#transport.seams.random, this.#options.isShared === true);
    this.#epoch = epoch ?? this.#epoch;
    return epoch !== null;
  }
}
