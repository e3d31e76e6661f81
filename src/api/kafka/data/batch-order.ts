/**
 * Keeps a producer's batches in order after one is rejected, while later ones are already in flight. Clients resend their oldest batch
 * first, and the cause of a rejection makes no difference here.
 *
 * - If the stream knows the producer, the sequence numbers keep a later batch out. That batch gets the retriable error of the rejected
 *   one. `OUT_OF_ORDER_SEQUENCE_NUMBER` would make librdkafka start a new epoch on all partitions, in which its retries pass for new
 *   records. A batch that comes again without the earlier one does get that error, because its client has given the earlier one up.
 * - If the stream does not know the producer, a first sequence other than 0 has two causes. Either the earlier batches are done with,
 *   because the topic was created again or the stream has forgotten the producer. Or one was rejected, here or by another node. So such
 *   a batch gets a retriable error, and is accepted if it comes again and no earlier one has been seen.
 * - Without sequence numbers, a retry is recognized only if one batch was rejected and comes again unchanged. Otherwise the connection
 *   must be closed. The client then sends everything that is not acknowledged again.
 *
 * Only rejections take memory. Beyond the limits, the least recently used ones are forgotten.
 */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { isSequenceAfter } from "../../../services/streams/sessions/kafka-append.ts";
import type { KafkaTerms } from "../../../services/streams/stream-service.ts";
import { type BatchProducer, peekChecksum, peekProducer, peekRecordCount } from "../records/produce-batch.ts";
import { KafkaError, type KafkaErrorName } from "../wire/errors.ts";

const OLDEST_ENTRIES_MAX = 20_000;
/** Longer than clients wait for a response, so that no batch sent before the rejection is still in flight. */
const OLDEST_REMEMBERED_MS = 120_000;
const LATEST_ENTRIES_MAX = 100_000;
/** By default, no client waits longer for the response to a batch that it has sent. */
const LATEST_REMEMBERED_MS = 5 * 60_000;
/** No topic has a longer name, but a rejected request may. */
const TOPIC_LENGTH_MAX = 249;
/**
 * The Produce version of kafkajs, which must not be made to retry: if one partition of a request fails, it gives the sequences of the
 * others to its next request, whose records then pass for duplicates. It never has two batches of a partition in flight.
 */
const KAFKAJS_VERSION = 7;
/** After these errors, a client sends the batch to the same partition again. */
const RETRIABLE_ERRORS: ReadonlySet<KafkaErrorName> = new Set([
  "NOT_LEADER_OR_FOLLOWER",
  "UNKNOWN_TOPIC_OR_PARTITION",
  "REQUEST_TIMED_OUT",
  "KAFKA_STORAGE_ERROR",
  "NOT_ENOUGH_REPLICAS",
  "CONCURRENT_TRANSACTIONS",
]);

/** Identifies a batch without keeping its bytes in memory. */
export interface SentBatch {
  readonly connectionNumber: number;
  readonly topic: string;
  readonly partition: number;
  /** Null if the batch has no sequence numbers. */
  readonly producer: BatchProducer | null;
  readonly recordCount: number;
  readonly checksum: number;
}

/** The oldest batch that a producer has to send to a partition again, on whichever connection it came. */
interface OldestRejection {
  readonly sequence: number;
  /** Null if the partition did not exist. */
  readonly streamId: number | null;
  readonly errorName: KafkaErrorName;
  readonly atMs: number;
}

/** The latest batch of a producer for a partition on one connection, if it got a retriable error. */
interface LatestRejection {
  /** 0 without sequence numbers. */
  readonly sequence: number;
  /** Null if several batches were rejected. */
  readonly checksum: number | null;
  readonly errorName: KafkaErrorName;
  readonly atMs: number;
}

/** Reads only the header, so the batch need not be valid. */
export function identifyBatch(connectionNumber: number, topic: string, partition: number, bytes: Uint8Array | null): SentBatch {
  const producer = peekProducer(bytes);
  return { connectionNumber, topic, partition, producer, recordCount: peekRecordCount(bytes), checksum: peekChecksum(bytes) };
}

/** The batches of one connection and partition must be reported in the order in which they arrived. */
export class BatchOrder {
  readonly #oldest = new LruMap<string, OldestRejection>(OLDEST_ENTRIES_MAX);
  readonly #latest = new LruMap<string, LatestRejection>(LATEST_ENTRIES_MAX);

  constructor(private readonly clock: Pick<Clock, "monotonicMs">) {}

  /** Whether the stream would write the batch ahead of a rejected one, because it has no sequence numbers. */
  mayOvertake(batch: SentBatch, streamId: number): boolean {
    if (batch.producer !== null) return false;
    const latest = this.#findLatest(batch, streamId);
    return latest !== null && latest.checksum !== batch.checksum;
  }

  /** Returns false if the batch may overtake a rejected one. Otherwise it is the retry of any that was rejected. */
  admit(batch: SentBatch, streamId: number): boolean {
    if (this.mayOvertake(batch, streamId)) return false;
    if (batch.producer === null) this.#forgetLatest(batch, streamId);
    return true;
  }

  /** What the stream is to do if the batch's sequence is not the next one. `version` is that of the Produce request. */
  termsOf(batch: SentBatch, producer: BatchProducer, streamId: number, version: number): Pick<KafkaTerms, "ifUnknown" | "gapError"> {
    const oldest = this.#findOldest(batch, streamId);
    const mayBeFirst = oldest === null ? version === KAFKAJS_VERSION : oldest.sequence === producer.baseSequence;
    const ifUnknown = mayBeFirst ? "accept" : "retry";
    // The batch's own connection decides, because late requests on an abandoned one say nothing about the client's present state.
    const earlier = this.#findLatest(batch, streamId) ?? oldest;
    if (earlier === null || !follows(batch, earlier) || !RETRIABLE_ERRORS.has(earlier.errorName)) return { ifUnknown };
    const message = `the earlier batch with sequence ${earlier.sequence} was rejected; send the batches again in order`;
    return { ifUnknown, gapError: new KafkaError(earlier.errorName, message) };
  }

  /** Call it once the stream has decided on the batch, whatever the result. */
  noteSubmitted(batch: SentBatch, streamId: number): void {
    if (batch.producer === null) return;
    this.#forgetLatest(batch, streamId);
    const oldest = this.#findOldest(batch, streamId);
    const isEarlierDuplicate = oldest !== null && isSequenceAfter(oldest.sequence, batch.producer.baseSequence);
    if (!isEarlierDuplicate) this.#forgetOldest(batch);
  }

  /** For a batch that the stream has not decided on. `streamId` is null if the partition does not exist. */
  noteRejected(batch: SentBatch, streamId: number | null, errorName: KafkaErrorName): void {
    if (streamId !== null) this.#updateLatest(batch, streamId, errorName);
    if (batch.producer === null) return;
    const oldest = this.#findOldest(batch, streamId);
    if (oldest !== null && follows(batch, oldest)) return;
    // The next batch must not wait for one that never comes again.
    if (isAbandoned(batch, errorName)) this.#forgetOldest(batch);
    else this.#oldest.set(producerKeyOf(batch), { sequence: sequenceOf(batch), streamId, errorName, atMs: this.clock.monotonicMs() });
  }

  #updateLatest(batch: SentBatch, streamId: number, errorName: KafkaErrorName): void {
    if (RETRIABLE_ERRORS.has(errorName)) {
      const checksum = this.mayOvertake(batch, streamId) ? null : batch.checksum;
      const rejection = { sequence: sequenceOf(batch), checksum, errorName, atMs: this.clock.monotonicMs() };
      this.#latest.set(connectionKeyOf(batch, streamId), rejection);
      return;
    }
    const latest = this.#findLatest(batch, streamId);
    const hasRetryFailed = batch.producer !== null && latest !== null && !follows(batch, latest);
    if (hasRetryFailed) this.#forgetLatest(batch, streamId);
  }

  /** Ignores a rejection by a deleted topic of the same name, whose leader may have accepted the batch since. */
  #findOldest(batch: SentBatch, streamId: number | null): OldestRejection | null {
    const found = this.#oldest.size === 0 ? undefined : this.#oldest.get(producerKeyOf(batch));
    if (found === undefined || this.clock.monotonicMs() - found.atMs > OLDEST_REMEMBERED_MS) return null;
    return found.streamId === null || found.streamId === streamId ? found : null;
  }

  #findLatest(batch: SentBatch, streamId: number): LatestRejection | null {
    const found = this.#latest.size === 0 ? undefined : this.#latest.get(connectionKeyOf(batch, streamId));
    return found === undefined || this.clock.monotonicMs() - found.atMs >= LATEST_REMEMBERED_MS ? null : found;
  }

  #forgetOldest(batch: SentBatch): void {
    if (this.#oldest.size > 0) this.#oldest.delete(producerKeyOf(batch));
  }

  #forgetLatest(batch: SentBatch, streamId: number): void {
    if (this.#latest.size > 0) this.#latest.delete(connectionKeyOf(batch, streamId));
  }
}

function sequenceOf({ producer }: SentBatch): number {
  return producer?.baseSequence ?? 0;
}

function follows(batch: SentBatch, rejection: OldestRejection | LatestRejection): boolean {
  return isSequenceAfter(sequenceOf(batch), rejection.sequence);
}

/** Whether no client sends these records again. The Java client splits a batch that is too large, unless it has only one record. */
function isAbandoned({ recordCount }: SentBatch, errorName: KafkaErrorName): boolean {
  if (errorName === "MESSAGE_TOO_LARGE") return recordCount === 1;
  return errorName === "INVALID_RECORD" || errorName === "INVALID_TIMESTAMP";
}

function producerKeyOf({ topic, partition, producer }: SentBatch): string {
  return `${producerIdentityOf(producer)}/${partition}/${topic.slice(0, TOPIC_LENGTH_MAX)}`;
}

function connectionKeyOf({ connectionNumber, producer }: SentBatch, streamId: number): string {
  return `${connectionNumber}/${streamId}/${producerIdentityOf(producer)}`;
}

function producerIdentityOf(producer: BatchProducer | null): string {
  return producer === null ? "" : `${producer.producerId}/${producer.producerEpoch}`;
}
