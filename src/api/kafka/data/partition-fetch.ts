/** One partition of a Fetch request: the batches read so far, and where the next read starts. */

import { RECORDS_AT } from "../../../engine/kafka-batch/batch-format.ts";
import { takeTurn } from "../../../lib/async/work-queue.ts";
import { KIB } from "../../../lib/limits.ts";
import type { ReadPage, StreamInfo } from "../../../services/streams/stream-service.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { unknownTopic } from "../partitions.ts";
import { countOf, encodeFetchBatch } from "../records/fetch-batch.ts";
import type { RequestBody, ResponseBody } from "../wire/frames.ts";
import type { PreparedBatches } from "./prepared-batches.ts";

/** A page's limit leaves out the framing of Kafka's records, so this share of the bytes is set aside for it. */
const FRAMING_SHARE = 1 / 8;
/** The framing of a typical record is below this. */
const RECORD_FRAMING_BYTES = 16;
/** A page of more bytes or records is encoded in its own turn of the event loop. */
const INLINE_BYTES_MAX = 64 * KIB;
const INLINE_RECORDS_MAX = 1000;
/** Smaller batches are encoded so quickly that preparing them gains nothing. */
const PREPARED_BYTES_MIN = 64 * KIB;

/** Consumers at the same position get the same page from the stream's session, so it is encoded once. */
const encodedPages = new WeakMap<ReadPage, Uint8Array>();

type FetchPartition = RequestBody<"Fetch">["topics"][number]["partitions"][number];
type PartitionResponse = ResponseBody<"Fetch">["responses"][number]["partitions"][number];

export class PartitionFetch {
  /** The first offset that has not been read. */
  offset: number;
  /** Null until the partition is opened. */
  info: StreamInfo | null = null;
  errorCode: number | null = null;
  /** Records were left out because of a limit. */
  isFull = false;
  /** Bytes of the batches. */
  sizeBytes = 0;
  #batches: Uint8Array[] = [];

  constructor(
    private readonly context: KafkaContext,
    private readonly prepared: PreparedBatches,
    private readonly topic: string,
    readonly request: FetchPartition,
  ) {
    this.offset = Number(request.fetchOffset);
  }

  /** Checks that this node leads the partition, and gets its watermarks. */
  async open({ grant }: Call): Promise<void> {
    const { partitions, streams } = this.context;
    try {
      const entry = await partitions.resolve(this.topic, this.request.partition, grant, "read");
      this.#update(await streams.head(entry.name));
    } catch (error) {
      this.fail(error);
    }
  }

  /** Adds a batch of at most `bytesMax` bytes. With `takesFirst`, it has at least one record, however large. */
  async read(call: Call, bytesMax: number, takesFirst: boolean): Promise<void> {
    const { info, offset } = this;
    if (info === null || this.errorCode !== null) return;
    const limit = Math.min(this.request.partitionMaxBytes - this.sizeBytes, bytesMax);
    if (limit <= RECORDS_AT && !takesFirst && info.startOffset <= offset && offset < info.nextOffset) {
      this.isFull = true;
      return;
    }
    const preparing = offset < info.startOffset ? undefined : this.prepared.find(info.streamId, offset);
    const batch = preparing === undefined ? null : await preparing;
    if (batch !== null && batch.length > limit && batch.length <= this.request.partitionMaxBytes && !takesFirst) {
      // The response has no room left, so the batch stays for the next fetch.
      this.isFull = true;
      return;
    }
    if (preparing !== undefined) this.prepared.remove(info.streamId, offset);
    // The batch may be newer than the watermarks.
    if (batch !== null && batch.length <= limit && offset + countOf(batch) <= info.nextOffset) this.#add(batch, info);
    else await this.#readPage(call, info, limit, takesFirst);
  }

  /** If the consumer is catching up, starts to encode the batch that it will ask for next. */
  prepareNext(call: Call): void {
    const { context, prepared, info, offset, request } = this;
    if (info === null || this.errorCode !== null || !this.isFull || this.sizeBytes < PREPARED_BYTES_MIN) return;
    const limit = Math.min(request.partitionMaxBytes, context.responses.shareBytes);
    const next = new PartitionFetch(context, prepared, this.topic, { ...request, fetchOffset: offset });
    next.info = info;
    prepared.prepare(info.streamId, offset, limit, async () => {
      // The response goes first.
      await takeTurn(context.work);
      await next.open(call);
      if (next.errorCode === null) await next.#readPage(call, info, limit, false);
      return next.#batches[0] ?? null;
    });
  }

  async #readPage(call: Call, info: StreamInfo, limit: number, takesFirst: boolean): Promise<void> {
    const { streams, work } = this.context;
    const { offset } = this;
    try {
      const page = await streams.read({ name: info.name, from: offset, ...pageLimitsOf(limit) });
      this.#update(page.info);
      if (page.next === offset) return;
      this.isFull = true;
      if (page.sizeBytes > limit && !takesFirst) return;
      if (page.sizeBytes > limit) call.reserveResponse(page.sizeBytes);
      const isLarge = page.sizeBytes > INLINE_BYTES_MAX || page.next - offset > INLINE_RECORDS_MAX;
      if (isLarge && !encodedPages.has(page)) await takeTurn(work);
      const batch = encodedPages.get(page) ?? encodeFetchBatch(page.slices, { bytesMax: limit });
      encodedPages.set(page, batch);
      if (batch.length > limit && !takesFirst) return;
      this.#add(batch, page.info);
    } catch (error) {
      this.fail(error);
    }
  }

  #add(batch: Uint8Array, { nextOffset }: StreamInfo): void {
    this.#batches.push(batch);
    this.sizeBytes += batch.length;
    this.offset += countOf(batch);
    this.isFull = this.offset < nextOffset;
  }

  fail(error: unknown): void {
    // The only bad request is an offset above the tail.
    this.errorCode = toKafkaError(this.context, error, { bad_request: "OFFSET_OUT_OF_RANGE" }).errorCode;
    this.#batches = [];
  }

  /** There are no transactions, so every record is stable and none is aborted. */
  response(isReadCommitted: boolean): PartitionResponse {
    const { info, errorCode } = this;
    const partitionIndex = this.request.partition;
    if (info === null || errorCode !== null) {
      return { partitionIndex, errorCode: errorCode ?? 0, highWatermark: -1, abortedTransactions: null, records: [] };
    }
    return {
      partitionIndex,
      highWatermark: info.nextOffset,
      lastStableOffset: info.nextOffset,
      logStartOffset: info.startOffset,
      abortedTransactions: isReadCommitted ? [] : null,
      records: this.#batches,
    };
  }

  #update(info: StreamInfo): void {
    // The topic was deleted and created again during the request.
    if (this.info !== null && this.info.streamId !== info.streamId) throw unknownTopic(this.topic);
    this.info = info;
  }
}

/** Chosen so that the whole page nearly always fits. The next fetch then starts where the page ended, which keeps prefetching on. */
function pageLimitsOf(limit: number): { readonly recordsMax: number; readonly bytesMax: number } {
  const recordsBytes = limit - RECORDS_AT;
  return {
    recordsMax: Math.max(1, Math.floor((recordsBytes * FRAMING_SHARE) / RECORD_FRAMING_BYTES)),
    bytesMax: Math.max(1, Math.floor(recordsBytes * (1 - FRAMING_SHARE))),
  };
}
