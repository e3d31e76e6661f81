/**
 * Sends a topic producer's batches exactly once, each through a lane: a producer id with one request in flight.
 *
 * - A batch that is or may be stored, even in part, is only ever resent with the same stamp, bytes and partition count.
 * - A batch takes the free lane with the lowest number. Segments remember every id, so lanes open only when they are needed.
 */
import { assert } from "../../lib/assert.ts";
import { hashKeyless } from "../../lib/key-hash.ts";
import { joinPicoBinaryAppend } from "../../wire/pico-binary-batch.ts";
import { CLIENT_ATTEMPTS_MAX } from "../core/limits.ts";
import type { RetryOptions } from "../core/retry.ts";
import { isStreamError, readOutcome } from "../core/stream-error.ts";
import type { ProducerStamp } from "../core/stream-handle.ts";
import type { Transport } from "../http/transport.ts";
import { epochAbove, generateEpoch, sequenceReusedError } from "../producer/epochs.ts";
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
}

interface Lane {
  readonly id: string;
  epoch: number;
  nextSeq: number;
  isBusy: boolean;
}

export class ProducerLanes {
  readonly #transport: Transport;
  readonly #router: TopicRouter;
  readonly #options: LaneOptions;
  readonly #lanes: Lane[] = [];
  /** The epoch of new requests. Requests in flight keep theirs. */
  #epoch: number;
  #hasStored = false;

  constructor(transport: Transport, router: TopicRouter, options: LaneOptions) {
    this.#transport = transport;
    this.#router = router;
    this.#options = options;
    this.#epoch = options.epoch ?? generateEpoch(transport.seams, options.isShared === true);
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** Resolves once the records are durable. Returns null if the batch is too large, can be cut smaller, and nothing of it is stored. */
  async send(records: readonly BacklogRecord[], partitions: number | null): Promise<StoredBatch | null> {
    const lane = this.#lanes.find(({ isBusy }) => !isBusy) ?? this.#open();
    lane.isBusy = true;
    try {
      return await this.#sendThrough(lane, records, partitions);
    } finally {
      lane.isBusy = false;
    }
  }

  #open(): Lane {
    const lane = { id: `${this.#options.id}#${this.#lanes.length}`, epoch: this.#epoch, nextSeq: 0, isBusy: false };
    this.#lanes.push(lane);
    return lane;
  }

  async #sendThrough(lane: Lane, records: readonly BacklogRecord[], partitions: number | null): Promise<StoredBatch | null> {
    const { signal, retry } = this.#options;
    const budget = this.#transport.budget(retry);
    const body = joinPicoBinaryAppend(records.map(({ bytes }) => bytes));
    let stamp = this.#stamp(lane);
    let mayBeStored = false;
    for (let claims = 0; ; ) {
      const keylessHash = hashKeyless(stamp.id, stamp.epoch, stamp.seq);
      try {
        const headers = appendHeaders(stamp, partitions);
        const response = await this.#router.append(records[0]?.hash ?? keylessHash, { headers, body, signal });
        const result = readOutcome(() => readTopicAppend(response));
        if (!mayBeStored && this.#isEpochReused(result)) throw sequenceReusedError(stamp, true);
        lane.nextSeq = stamp.seq + 1;
        this.#hasStored = true;
        this.#router.noteVersion(result.version);
        return { result, keylessHash };
      } catch (error) {
        if (!isStreamError(error)) throw error;
        // A server that is forced to stop also returns 503, and a WAL entry that it had started to write may survive.
        mayBeStored ||= error.isOutcomeUnknown || (error.status ?? 0) >= 500;
        if (!mayBeStored && error.code === "payload_too_large" && records.length > 1) return null;
        if (!mayBeStored && error.code === "fenced" && claims++ < CLIENT_ATTEMPTS_MAX && this.#claim(error.facts.producerEpoch)) {
          stamp = this.#stamp(lane);
          continue;
        }
        await budget.again(mayBeStored && error.code === "fenced" ? error.with({}, { isOutcomeUnknown: true }) : error, signal);
      }
    }
  }

  #stamp(lane: Lane): ProducerStamp {
    assert(lane.epoch <= this.#epoch, "the epoch never decreases");
    if (lane.epoch < this.#epoch) lane.nextSeq = 0;
    lane.epoch = this.#epoch;
    return { id: lane.id, epoch: lane.epoch, seq: lane.nextSeq };
  }

  /** A generated epoch is unique, so its duplicates are requests that a browser or gateway resent. A supplied one may be in use twice. */
  #isEpochReused({ parts }: TopicAppendResult): boolean {
    return this.#options.epoch !== undefined && parts.some(({ start }) => start === null);
  }

  /** Returns true if the producer may continue in an epoch above the one that fenced it. */
  #claim(fencingEpoch: number | undefined): boolean {
    if (fencingEpoch === undefined) return false;
    // Another lane has claimed the id since this request was stamped.
    if (fencingEpoch < this.#epoch) return true;
    const { epoch: supplied, isShared = false } = this.#options;
    if (!isShared && (supplied !== undefined || this.#hasStored)) return false;
    const epoch = epochAbove(fencingEpoch, this.#transport.seams.random, isShared);
    this.#epoch = epoch ?? this.#epoch;
    return epoch !== null;
  }
}
