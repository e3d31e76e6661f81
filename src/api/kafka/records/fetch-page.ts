/** Turns a page into the batches of a Fetch response: wrapped batches as they are, and each run of other records as one batch. */
import type { Compression } from "../../../engine/kafka-batch/compression.ts";
import { kafkaBytesOf } from "../../../engine/kafka-batch/wrapping.ts";
import type { PageBuilder, PageSlice } from "../../../engine/read/page-builder.ts";
import { splitByAppendTime, type TimedSlice } from "./append-time.ts";
import { encodeFetchBatch, endOffsetOf } from "./fetch-batch.ts";

/** Bounds the time to encode a page, because each of these batches walks its stored batch from the start. */
const APPEND_TIMES_MAX = 1024;

export interface FetchPage {
  /** Some share memory with the caches, so they must not be changed. */
  readonly batches: readonly Uint8Array[];
  readonly sizeBytes: number;
  /** The first offset after the batches. */
  readonly next: number;
}

/** Leaves out what would exceed `bytesMax`, except for the first record or wrapped batch. The page must have a record. */
export function encodeFetchPage(
  page: Pick<PageBuilder, "next"> & { readonly slices: readonly PageSlice[] },
  bytesMax: number,
  isAppendTime = false,
): FetchPage {
  const slices: readonly TimedSlice[] = isAppendTime ? splitByAppendTime(page.slices) : page.slices;
  const batches: Uint8Array[] = [];
  let sizeBytes = 0;
  let next = page.next;
  for (let at = 0, slice = slices[0]; slice !== undefined; slice = slices[at]) {
    const start = at++;
    const { appendTimeMs } = slice;
    const isWrapped = slice.batch.wrapped !== null;
    while (!isWrapped && slices[at]?.batch.wrapped === null && slices[at]?.appendTimeMs === appendTimeMs) at++;
    const options = { bytesMax: bytesMax - sizeBytes, endOffset: slices[at]?.from ?? page.next, isAppendTime: appendTimeMs !== undefined };
    const batch = isWrapped ? kafkaBytesOf(slice.batch) : encodeFetchBatch(slices.slice(start, at), options);
    if (sizeBytes > 0 && sizeBytes + batch.length > bytesMax) break;
    batches.push(batch);
    sizeBytes += batch.length;
    next = endOffsetOf(batch);
    if (next < (slices[at - 1] ?? slice).to || (isAppendTime && batches.length === APPEND_TIMES_MAX)) break;
  }
  return { batches, sizeBytes, next };
}

const ZSTD_FETCH_VERSION_MIN = 10;
/** Libraries that use this version name their software, though perhaps on another connection. */
const RECENT_FETCH_VERSION_MIN = 12;

const BASIC_CODECS: readonly Compression[] = ["none", "gzip"];
const CODECS_BEFORE_ZSTD: readonly Compression[] = [...BASIC_CODECS, "snappy", "lz4"];
const ALL_CODECS: readonly Compression[] = [...CODECS_BEFORE_ZSTD, "zstd"];

/** The highest version that the reader of kafka-go uses. It does not name its software. */
const KAFKA_GO_FETCH_VERSION = 10;

/** Given only an empty batch, kafka-go goes back to offset 1 and reads the partition again. It waits in a trailing gap instead. */
export function acceptsEmptyBatch(fetchVersion: number, clientSoftware: string): boolean {
  return fetchVersion !== KAFKA_GO_FETCH_VERSION || clientSoftware !== "";
}

/**
 * The codecs in which a consumer gets batches as they arrived. It gets the others uncompressed. kafka-python needs a plugin for any
 * codec but gzip, and so do libraries that do not name their software, such as KafkaJS and aiokafka.
 */
export function readableCodecs(fetchVersion: number, clientSoftware: string): readonly Compression[] {
  if (clientSoftware === "kafka-python" || (clientSoftware === "" && fetchVersion < RECENT_FETCH_VERSION_MIN)) return BASIC_CODECS;
  return fetchVersion < ZSTD_FETCH_VERSION_MIN ? CODECS_BEFORE_ZSTD : ALL_CODECS;
}
