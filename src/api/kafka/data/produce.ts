/**
 * Produce. The batches of a request are checked first, and then submitted in order in one turn of the event loop,
 * without waiting for the WAL. The connection's next request starts once all have their offsets. So a request takes at most one WAL
 * write, and each partition gets its batches in the order sent.
 */
import { BackgroundDecompressor } from "../../../engine/kafka-batch/compression.ts";
import { WrappedBatch } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { type Job, runInline, type Steps } from "../../../lib/async/work-queue.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { KIB } from "../../../lib/units.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { SubmittedAppend, TransactionTerms } from "../../../services/streams/stream-service.ts";
import { optionOf } from "../../../wire/stream-settings.ts";
import { type FailureReporter, toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext, KafkaSettings } from "../handler.ts";
import { PRODUCE_DECOMPRESSED_BYTES_MAX } from "../limits.ts";
import { usesAppendTime } from "../records/append-time.ts";
import {
  type BatchProducer,
  batchLimitsOf,
  decodeProduceBatch,
  isCompressed,
  isTransactional,
  type ProduceBatch,
} from "../records/produce-batch.ts";
import { checkRecords, InvalidRecords } from "../records/record-rules.ts";
import { storedIdOf } from "../transactional-ids.ts";
import { KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import { Backpressure, type MayWait } from "./backpressure.ts";
import { BatchOrder, identifyBatch, type SentBatch } from "./batch-order.ts";
import { checkPartitionCount } from "./request-size.ts";

/** A request of at most this size without compression is decoded at once. Others go through the work queue. */
const INLINE_BYTES_MAX = 128 * KIB;
/** The requests that a producer keeps in flight by default. */
const PRODUCER_REQUESTS_MAX = 5;
/**
 * While the WAL waits for its budget, a producer that has used up its requests is asked to pause until this long before the next write.
 * It would otherwise use them up again at once, and its later records would miss that write and wait for another. Other producers are
 * not paused, because a slow network could make them miss the write.
 */
const SEND_WINDOW_MS = 60;
/** From this version on, a producer leaves it to the partition to join its transaction (KIP-890). */
const ADDS_PARTITION_VERSION_MIN = 12;
/** The invalid records that one response names. This is the size of librdkafka's largest batch, by default. */
const RECORD_ERRORS_MAX = 10_000;

type PartitionResponse = ResponseBody<"Produce">["responses"][number]["partitionResponses"][number];

type ProduceContext = FailureReporter &
  Pick<KafkaContext, "clock" | "engine" | "metadata" | "streams" | "partitions" | "work" | "enlist"> & {
    readonly settings: Pick<KafkaSettings, "requestBytesMax" | "budgets">;
  };
type ProduceRequest = Pick<KafkaRequest<"Produce">, "version" | "body">;
type ProduceCall = Pick<Call, "grant" | "connectionNumber" | "signal" | "startNext" | "countUnanswered">;

/** One request in progress. */
interface Progress {
  readonly request: ProduceRequest;
  readonly call: ProduceCall;
  readonly mayWait: MayWait;
  decompressedBytesLeft: number;
  recordErrorsLeft: number;
  /** By stream id, the submissions that wait for their stream to open, or for a busy node. They never reject. */
  readonly waiting: Map<number, Promise<unknown>>;
}

/** The batch of one partition. */
interface Part {
  readonly sent: SentBatch;
  readonly bytes: Uint8Array | null;
}

interface FailedPart extends Part {
  readonly error: unknown;
}

interface ResolvedPart extends Part {
  readonly entry: StreamEntry;
}

interface DecodedPart extends ResolvedPart {
  readonly batch: ProduceBatch;
}

/** An object, so that awaiting a submission does not await the response. */
interface Submission {
  readonly response: MaybePromise<PartitionResponse>;
}

export class Producing {
  readonly #order: BatchOrder;
  readonly #backpressure: Backpressure;
  readonly #background = new BackgroundDecompressor();
  #heldBytes = 0;

  constructor(private readonly context: ProduceContext) {
    this.#order = new BatchOrder(context.clock);
    this.#backpressure = new Backpressure(context);
  }

  async produce(request: ProduceRequest, call: ProduceCall): Promise<ResponseBody<"Produce"> | null> {
    const { topicData, acks } = request.body;
    checkPartitionCount(topicData, (topic) => topic.partitionData);
    const progress: Progress = {
      request,
      call,
      mayWait: this.#backpressure.limitOf(request.body, call.signal),
      decompressedBytesLeft: PRODUCE_DECOMPRESSED_BYTES_MAX,
      recordErrorsLeft: RECORD_ERRORS_MAX,
      waiting: new Map(),
    };
    const parts: (ResolvedPart | FailedPart)[] = [];
    for (const { name: topic, partitionData } of topicData) {
      for (const { index, records } of partitionData) {
        const sent = identifyBatch(call.connectionNumber, topic, index, records);
        parts.push(await this.#resolve(progress, { sent, bytes: records }));
      }
    }
    if (parts.some((part) => "entry" in part && !this.#order.admit(part.sent, part.entry.streamId)))
      throw new KafkaError("NETWORK_EXCEPTION", "a batch could overtake one that was rejected, so the producer must send both again");
    const submitted: Submission[] = [];
    while (submitted.length < parts.length) {
      // Waiting before the batches are decoded takes no memory beside the request.
      if (this.#backpressure.isHolding) await this.#backpressure.waitForCapacity(progress.mayWait);
      await this.#submitSome(progress, parts.slice(submitted.length), submitted);
      if (progress.waiting.size > 0) await Promise.all(progress.waiting.values());
      progress.waiting.clear();
    }
    call.startNext();
    const results: PartitionResponse[] = [];
    for (const { response } of submitted) results.push(await response);
    if (acks !== 0) {
      let end = 0;
      const take = (count: number) => {
        end += count;
        return results.slice(end - count, end);
      };
      const responses = topicData.map(({ name, partitionData }) => ({ name, partitionResponses: take(partitionData.length) }));
      const waitMs = call.countUnanswered() < PRODUCER_REQUESTS_MAX ? 0 : Math.floor(this.context.engine.walBudgetWaitMs);
      return { responses, throttleTimeMs: Math.max(0, waitMs - SEND_WINDOW_MS) };
    }
    // As in Kafka, a closed connection is all that tells such a producer to refresh its metadata.
    const failed = results.find(({ errorCode }) => errorCode !== undefined);
    if (failed !== undefined) throw new KafkaError("UNKNOWN_SERVER_ERROR", `a batch with acks=0 failed: ${failed.errorMessage}`);
    return null;
  }

  /** Never rejects. */
  async #resolve({ request, call }: Progress, part: Part): Promise<ResolvedPart | FailedPart> {
    const { partitions } = this.context;
    try {
      checkOptions(request.body);
      const resolved = partitions.resolve(part.sent.topic, part.sent.partition, call.grant, "append");
      const entry = resolved instanceof Promise ? await this.#awaitLeader(resolved, part.sent, call) : resolved;
      partitions.noteUse(entry.streamId);
      return { ...part, entry };
    } catch (error) {
      return { ...part, error };
    }
  }

  /**
   * The batches that follow a rejected one are rejected without waiting for a transfer or a fresher view. The client would meanwhile
   * find the new leader, and send it later records first.
   */
  #awaitLeader(resolving: Promise<StreamEntry>, sent: SentBatch, call: ProduceCall): Promise<StreamEntry> {
    const { topic, partition } = sent;
    const streamId = this.context.partitions.streamIdOf(topic, partition, call.grant);
    if (streamId === null || !this.#order.mayOvertake(sent, streamId)) return resolving;
    const moving = new KafkaError("NOT_LEADER_OR_FOLLOWER", `partition ${partition} of ${topic} is changing its leader`);
    return Promise.race([Promise.reject(moving), resolving]);
  }

  /** Adds to `submitted`. Separate from `produce`, which would keep the records in memory until they are durable. */
  async #submitSome(progress: Progress, parts: readonly (ResolvedPart | FailedPart)[], submitted: Submission[]): Promise<void> {
    const job = this.#decodeSome(progress, parts);
    const cost = parts.reduce((sum, { bytes }) => sum + (isCompressed(bytes) ? Number.POSITIVE_INFINITY : (bytes?.length ?? 0)), 0);
    // Without compression, the job never waits.
    const decoded =
      cost <= INLINE_BYTES_MAX ? runInline(job as Steps<(DecodedPart | FailedPart)[]>) : await this.context.work.run("parse", job);
    for (const part of decoded) {
      submitted.push(await this.#submit(progress, part));
      if ("batch" in part) this.#heldBytes -= heldBytesOf(part.batch);
    }
  }

  /** Decodes at least the first part, and normally all. Never throws. */
  *#decodeSome(progress: Progress, parts: readonly (ResolvedPart | FailedPart)[]): Job<(DecodedPart | FailedPart)[]> {
    const decoded: (DecodedPart | FailedPart)[] = [];
    for (const part of parts) {
      if (decoded.length > 0) {
        // The request then submits what it has so far.
        if (this.#heldBytes > this.context.settings.budgets.kafkaConvertedBytes) break;
        yield;
      }
      try {
        decoded.push("error" in part ? part : { ...part, batch: yield* this.#decode(progress, part) });
      } catch (error) {
        decoded.push({ ...part, error });
      }
    }
    return decoded;
  }

  /** A compressed batch that fails is charged the most that it can have cost. The first batch always fits, so retries make progress. */
  *#decode(progress: Progress, { bytes, entry }: ResolvedPart): Job<ProduceBatch> {
    const limits = batchLimitsOf(optionOf(entry.settings, "kafkaMaxMessageBytes"), this.context.settings.requestBytesMax);
    const chargedBytes = isCompressed(bytes) ? limits.decompressedBytesMax : 0;
    if (chargedBytes > 0 && progress.decompressedBytesLeft <= 0) {
      throw new KafkaError(
        "REQUEST_TIMED_OUT",
        `the request decompresses to more than ${PRODUCE_DECOMPRESSED_BYTES_MAX} bytes; send this batch again`,
      );
    }
    progress.decompressedBytesLeft -= chargedBytes;
    const options = { background: this.#background, mayWrap: true, isAppendTime: usesAppendTime(entry.settings) };
    const batch = yield* decodeProduceBatch(bytes, progress.request.version, limits, options);
    if (chargedBytes > 0) progress.decompressedBytesLeft += chargedBytes - batch.decompressedBytes;
    const aheadMsMax = optionOf(entry.settings, "kafkaTimestampAheadMs");
    const rules = { needsKeys: isCompacted(entry.settings), nowMs: this.context.metadata.databaseNowMs(), aheadMsMax };
    const invalid = yield* checkRecords(bytes ?? EMPTY_BYTES, batch, rules, progress.recordErrorsLeft);
    progress.recordErrorsLeft -= invalid?.recordErrors.length ?? 0;
    if (invalid !== null) throw invalid;
    this.#heldBytes += heldBytesOf(batch);
    return batch;
  }

  /** Never rejects. Does not wait for a stream to open, so that the streams of a request open concurrently. */
  async #submit(progress: Progress, part: DecodedPart | FailedPart): Promise<Submission> {
    const { sent } = part;
    const { topic, partition, producer } = sent;
    const refuse = (error: unknown): Submission => {
      const rejection = this.#rejectionOf(topic, error);
      const streamId = this.context.partitions.streamIdOf(topic, partition, progress.call.grant);
      this.#order.noteRejected(sent, streamId, rejection.errorName);
      return { response: failureOf(partition, rejection) };
    };
    if ("error" in part) return refuse(part.error);
    try {
      const { entry, batch } = part;
      const earlier = progress.waiting.get(entry.streamId);
      if (earlier !== undefined) await earlier;
      const transaction = producer !== null && isTransactional(part.bytes) ? this.#transactionOf(progress, producer) : undefined;
      const append = () => this.#append(entry, batch, sent, progress.request.version, transaction);
      const appended = this.#backpressure.retry(append, progress.mayWait, progress.request.body.acks === 0);
      const accept = this.#acceptor(entry, sent, batch.storage);
      if (!(appended instanceof Promise)) return accept(appended);
      const later = appended.then(accept, refuse);
      progress.waiting.set(entry.streamId, later);
      return { response: later.then(({ response }) => response) };
    } catch (error) {
      return refuse(error);
    }
  }

  /** The connection's next request waits for the submission, so pipelined batches stay in order while the coordinator is asked. */
  #transactionOf({ request, call }: Progress, { producerId, producerEpoch }: BatchProducer): TransactionTerms {
    const { enlist } = this.context;
    if (request.body.transactionalId === null)
      throw new KafkaError("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "a transactional batch needs a transactional id");
    const transactionalId = storedIdOf(request.body.transactionalId, call.grant);
    const addsPartition = request.version >= ADDS_PARTITION_VERSION_MIN;
    const fail = (error: unknown): never => {
      const known = toKafkaError(this.context, error);
      // As in Kafka, this is the error that makes every client send the batch again.
      throw error === known ? known : new KafkaError("NOT_ENOUGH_REPLICAS", known.message, error);
    };
    return {
      transactionalId,
      enlist: (streamId) => enlist({ transactionalId, producerId, producerEpoch, streamId, addsPartition }, call).catch(fail),
    };
  }

  /** Separate from `#submit`, where a closure would keep the records in memory until they are durable. */
  #acceptor(
    { streamId, startOffset, settings }: StreamEntry,
    sent: SentBatch,
    storage: Uint8Array | null,
  ): (append: SubmittedAppend) => Submission {
    const { topic, partition: index } = sent;
    return ({ result }) => {
      // The WAL has its own copy by now.
      if (storage !== null) freeBuffer(storage);
      this.#order.noteSubmitted(sent, streamId);
      const response = result.then(
        (appended) => ({
          index,
          baseOffset: appended.startOffset ?? -1,
          logAppendTimeMs: usesAppendTime(settings) ? (appended.timestampMs ?? -1) : -1,
          logStartOffset: startOffset,
        }),
        (error: unknown) => failureOf(index, this.#rejectionOf(topic, error)),
      );
      return { response };
    };
  }

  #rejectionOf(topic: string, error: unknown): KafkaError {
    const rejection = toKafkaError(this.context, error);
    if (!isPicoError(error, "closed")) return rejection;
    return new KafkaError(rejection.errorName, `topic ${topic} is closed and accepts no more records`, error);
  }

  #append(
    { name, streamId }: StreamEntry,
    { records }: ProduceBatch,
    sent: SentBatch,
    version: number,
    transaction: TransactionTerms | undefined,
  ): MaybePromise<SubmittedAppend> {
    const { streams } = this.context;
    const request = { name, records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    const { producer } = sent;
    if (producer === null) return streams.submit(request);
    const stamp = { ...producer, recordCount: records.length };
    return streams.submit({ ...request, kafka: { stamp, ...this.#order.termsOf(sent, producer, streamId, version), transaction } });
  }
}

function failureOf(index: number, error: KafkaError): PartitionResponse {
  const recordErrors = error instanceof InvalidRecords ? error.recordErrors : [];
  return { index, errorCode: error.errorCode, errorMessage: error.message, baseOffset: -1, recordErrors };
}

/** A wrapped batch takes no memory beside its request. */
function heldBytesOf({ records, decompressedBytes }: ProduceBatch): number {
  return records.batches[0] instanceof WrappedBatch ? 0 : decompressedBytes;
}

function checkOptions({ acks }: RequestBody<"Produce">): void {
  if (acks < -1 || acks > 1) throw new KafkaError("INVALID_REQUIRED_ACKS", `invalid acks ${acks}: expected 0, 1 or all`);
}
