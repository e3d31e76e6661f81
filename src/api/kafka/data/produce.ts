/**
 * Produce and InitProducerId. The batches of a request are submitted in order without waiting for the WAL, and the connection's
 * next request starts once all have their offsets. So they share WAL writes, and each partition gets them in the order sent.
 */

import { BackgroundDecompressor } from "../../../engine/kafka-batch/compression.ts";
import type { PackedRecords } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { Job } from "../../../lib/async/work-queue.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { KAFKA_TIMESTAMP_AHEAD_MS_MAX, KIB, REQUEST_BYTES_MAX } from "../../../lib/limits.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { SubmittedAppend } from "../../../services/streams/stream-service.ts";
import { type FailureReporter, toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import {
  BATCH_LIMITS_DEFAULT,
  decodeProduceBatch,
  isCompressed,
  type ProduceBatch,
  peekProducer,
  peekRecordCount,
  transactionsNotSupported,
} from "../records/produce-batch.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import { RejectedBatches, type SentBatch } from "./rejected-batches.ts";
import { checkPartitionCount } from "./request-size.ts";

/** Uncompressed bytes per request that are decoded at once. The rest goes through the work queue. */
const INLINE_BYTES_MAX = 128 * KIB;

type PartitionResponse = ResponseBody<"Produce">["responses"][number]["partitionResponses"][number];

type ProduceContext = FailureReporter & Pick<KafkaContext, "clock" | "metadata" | "streams" | "partitions" | "work">;
type ProduceRequest = Pick<KafkaRequest<"Produce">, "version" | "body">;
type ProduceCall = Pick<Call, "grant" | "startNext">;

/** One request in progress. */
interface Progress {
  readonly request: ProduceRequest;
  readonly call: ProduceCall;
  inlineBytesLeft: number;
  decompressedBytesLeft: number;
  /** By stream id, the submissions that wait for their stream to open. They never reject. */
  readonly waiting: Map<number, Promise<unknown>>;
}

/** Wrapped, so that awaiting a submission does not await the response. */
interface Submission {
  readonly response: MaybePromise<PartitionResponse>;
}

export class Producing {
  readonly #rejected: RejectedBatches;
  readonly #background = new BackgroundDecompressor();

  constructor(private readonly context: ProduceContext) {
    this.#rejected = new RejectedBatches(context.clock);
  }

  async produce(request: ProduceRequest, call: ProduceCall): Promise<ResponseBody<"Produce"> | null> {
    const { topicData, acks } = request.body;
    checkPartitionCount(topicData, (topic) => topic.partitionData);
    const progress: Progress = {
      request,
      call,
      inlineBytesLeft: INLINE_BYTES_MAX,
      decompressedBytesLeft: REQUEST_BYTES_MAX,
      waiting: new Map(),
    };
    const submitted: Submission[] = [];
    for (const { name, partitionData } of topicData) {
      for (const { index, records } of partitionData) submitted.push(await this.#submit(progress, name, index, records));
    }
    if (progress.waiting.size > 0) await Promise.all(progress.waiting.values());
    call.startNext();
    const results: PartitionResponse[] = [];
    for (const { response } of submitted) results.push(await response);
    if (acks !== 0) {
      let end = 0;
      const take = (count: number) => {
        end += count;
        return results.slice(end - count, end);
      };
      return { responses: topicData.map(({ name, partitionData }) => ({ name, partitionResponses: take(partitionData.length) })) };
    }
    // As in Kafka, a closed connection is all that tells such a producer to refresh its metadata.
    const failed = results.find(({ errorCode }) => errorCode !== undefined);
    if (failed !== undefined) throw new KafkaError("UNKNOWN_SERVER_ERROR", `a batch with acks=0 failed: ${failed.errorMessage}`);
    return null;
  }

  /** Never rejects. Does not wait for a stream to open, so that the streams of a request open concurrently. */
  async #submit(progress: Progress, topic: string, partition: number, bytes: Uint8Array | null): Promise<Submission> {
    const producer = peekProducer(bytes);
    const sent = producer === null ? null : { topic, partition, producer };
    const recordCount = peekRecordCount(bytes);
    const refuse = (error: unknown): Submission => {
      if (sent !== null) this.#noteRejected(sent, progress.call, isAbandoned(error, recordCount));
      return { response: this.#failure(topic, partition, error) };
    };
    try {
      checkOptions(progress.request.body);
      const resolved = this.context.partitions.resolve(topic, partition, progress.call.grant, "append");
      const entry = resolved instanceof Promise ? await resolved : resolved;
      const opening = this.context.partitions.enableFormats(entry.name);
      if (opening !== null) await opening;
      const decoded = this.#decode(progress, bytes);
      const batch = decoded instanceof Promise ? await decoded : decoded;
      const earlier = progress.waiting.get(entry.streamId);
      if (earlier !== undefined) await earlier;
      const appended = this.#append(entry, batch, sent, progress.request.version);
      const accept = this.#acceptor(entry, topic, partition, sent, batch.storage);
      if (!(appended instanceof Promise)) return accept(appended);
      const later = appended.then(accept, refuse);
      progress.waiting.set(entry.streamId, later);
      return { response: later.then(({ response }) => response) };
    } catch (error) {
      return refuse(error);
    }
  }

  #noteRejected(sent: SentBatch, { grant }: ProduceCall, isFinal: boolean): void {
    const streamId = this.context.partitions.streamIdOf(sent.topic, sent.partition, grant);
    if (isFinal) this.#rejected.noteAbandoned(sent, streamId);
    else this.#rejected.noteRejected(sent, streamId);
  }

  /** Separate from `#submit`, where a closure would keep the records in memory until they are durable. */
  #acceptor(
    { startOffset }: StreamEntry,
    topic: string,
    index: number,
    sent: SentBatch | null,
    storage: Uint8Array | null,
  ): (append: SubmittedAppend) => Submission {
    return ({ result }) => {
      // The WAL has its own copy by now.
      if (storage !== null) freeBuffer(storage);
      if (sent !== null) this.#rejected.noteAccepted(sent);
      const response = result.then(
        (appended) => ({ index, baseOffset: appended.startOffset ?? -1, logStartOffset: startOffset }),
        (error: unknown) => this.#failure(topic, index, error),
      );
      return { response };
    };
  }

  #failure(topic: string, index: number, error: unknown): PartitionResponse {
    const { errorCode, message } = toKafkaError(this.context, error);
    const errorMessage = isPicoError(error, "closed") ? `topic ${topic} is closed and accepts no more records` : message;
    return { index, errorCode, errorMessage, baseOffset: -1 };
  }

  #decode(progress: Progress, bytes: Uint8Array | null): MaybePromise<ProduceBatch> {
    const job = decodeProduceBatch(bytes, progress.request.version, BATCH_LIMITS_DEFAULT, this.#background);
    if (isCompressed(bytes)) return this.#decodeCompressed(progress, job);
    progress.inlineBytesLeft -= bytes?.length ?? 0;
    if (progress.inlineBytesLeft < 0) return this.context.work.run("parse", job);
    // Without compression, the job never waits.
    for (;;) {
      const step = job.next();
      if (step.done) return step.value;
    }
  }

  /** A batch that fails is charged the most that it can have cost. The first batch always fits, so retries make progress. */
  async #decodeCompressed(progress: Progress, job: Job<ProduceBatch>): Promise<ProduceBatch> {
    if (progress.decompressedBytesLeft <= 0) {
      throw new KafkaError("REQUEST_TIMED_OUT", `the request decompresses to more than ${REQUEST_BYTES_MAX} bytes; send this batch again`);
    }
    progress.decompressedBytesLeft -= BATCH_LIMITS_DEFAULT.decompressedBytesMax;
    const batch = await this.context.work.run("parse", job);
    progress.decompressedBytesLeft += BATCH_LIMITS_DEFAULT.decompressedBytesMax - batch.decompressedBytes;
    return batch;
  }

  #append(
    { name, streamId }: StreamEntry,
    { records }: ProduceBatch,
    sent: SentBatch | null,
    version: number,
  ): MaybePromise<SubmittedAppend> {
    const { metadata, streams } = this.context;
    checkTimestamps(records, metadata.databaseNowMs());
    const request = { name, records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    if (sent === null) return streams.submit(request);
    const ifUnknown = this.#rejected.mayBeFirst(sent, streamId, version) ? "accept" : "retry";
    return streams.submit({ ...request, kafka: { stamp: { ...sent.producer, recordCount: records.length }, ifUnknown } });
  }
}

/** Whether no client sends these records again. The Java client splits a batch that is too large, unless it has only one record. */
function isAbandoned(error: unknown, recordCount: number): boolean {
  if (!(error instanceof KafkaError)) return false;
  if (error.errorName === "MESSAGE_TOO_LARGE") return recordCount === 1;
  return error.errorName === "INVALID_RECORD" || error.errorName === "INVALID_TIMESTAMP";
}

function checkOptions({ acks, transactionalId }: RequestBody<"Produce">): void {
  if (transactionalId !== null) throw transactionsNotSupported();
  if (acks < -1 || acks > 1) throw new KafkaError("INVALID_REQUIRED_ACKS", `invalid acks ${acks}: expected 0, 1 or all`);
}

/** Kafka's default limit. One record from the far future would slow every later search by time once it is trimmed. */
function checkTimestamps({ batches }: PackedRecords, nowMs: number): void {
  for (const { createTimes } of batches) {
    if (createTimes === null || createTimes.maxMs <= nowMs + KAFKA_TIMESTAMP_AHEAD_MS_MAX) continue;
    const problem = `the timestamp ${createTimes.maxMs} is more than an hour ahead of the server's time ${nowMs}`;
    throw new KafkaError("INVALID_TIMESTAMP", `${problem}; use milliseconds since 1970, and check the producer's clock`);
  }
}

/**
 * An id is 63 random bits, so it needs no coordination and stays unique after a restore. A stream remembers too few ids for two to
 * collide. Like Kafka, gives a new id to a producer that asks for its next epoch.
 */
export function initProducerId(
  { random }: KafkaContext,
  { transactionalId }: RequestBody<"InitProducerId">,
  { grant }: Call,
): ResponseBody<"InitProducerId"> {
  if (transactionalId !== null) return { errorCode: transactionsNotSupported().errorCode, producerEpoch: -1 };
  if (grant !== null && !grant.allows("append")) return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, producerEpoch: -1 };
  return { producerId: Buffer.from(random.bytes(8)).readBigUInt64BE() >> 1n, producerEpoch: 0 };
}
