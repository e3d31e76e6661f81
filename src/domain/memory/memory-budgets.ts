/**
 * How a process divides its memory. Every cache, backlog and buffer that can grow large takes its size from this table.
 *
 * The budgets of a column add up to more than its limit, because no load fills them all at the same time. `bench/memory-limit` runs
 * the loads that come closest, so run it after changing a number here or adding a large buffer anywhere.
 */

import { KIB, MIB } from "../../lib/units.ts";
import { BACKLOG_BYTES_DEFAULT, OBJECT_BYTES_TARGET, PAYLOAD_TRANSFERS_MAX, REQUEST_BYTES_DEFAULT } from "../limits.ts";

/** The least memory in which those loads have been shown to fit. Less memory gets the same budgets, and a warning. */
export const MEMORY_BYTES_MIN = 256 * MIB;
const SMALL_MEMORY_BYTES = 512 * MIB;
/** From here on, more memory changes nothing in the table. It is below 2 GiB, because a machine of that size reports a little less. */
export const AMPLE_MEMORY_BYTES = 1792 * MIB;
const PRODUCERS_SHARE_MAX = 1 / 4;
/** Wakes get a share of the memory beyond what a small node needs for everything else. */
const WAKES_SHARE = 1 / 4;
const WAKES_EXCLUDED_BYTES = 192 * MIB;
/** Encoding a row of a Parquet file takes up to this many times its size, beside the memory of an idle node. */
const ROW_COPIES = 4;
const ROW_EXCLUDED_BYTES = 112 * MIB;

/** A budget at `MEMORY_BYTES_MIN`, `SMALL_MEMORY_BYTES` and `AMPLE_MEMORY_BYTES`. In between, it grows in a straight line. */
interface Sizes {
  readonly least: number;
  readonly small: number;
  readonly ample: number;
  /** What the three count. Every size in between is a whole number of it too. */
  readonly unit: number;
}

function mebibytes(least: number, small: number, ample: number): Sizes {
  return { least, small, ample, unit: MIB };
}

function kibibytes(least: number, small: number, ample: number): Sizes {
  return { least, small, ample, unit: KIB };
}

function count(least: number, small: number, ample: number): Sizes {
  return { least, small, ample, unit: 1 };
}

const SIZES = {
  /** One request body, unless `--max-request-size` is given. */
  requestBytes: mebibytes(8, 32, REQUEST_BYTES_DEFAULT / MIB),
  /** The same with the WAL in Postgres. The driver sends bytes as hexadecimal text, and copies that several times. */
  postgresRequestBytes: mebibytes(4, 8, REQUEST_BYTES_DEFAULT / MIB),
  /** All request bodies in flight. A body counts from its first byte until the response is sent. */
  requestBodiesBytes: mebibytes(16, 48, 256),
  /** What the HTTP requests in progress build for the records, partitions and queues that they name. With ample memory, it is not counted. */
  requestWorkBytes: mebibytes(16, 48, 256),
  /**
   * What polls of many streams or queues keep while they wait. Separately, the unread bodies of requests that wait, and the decoded batches
   * that wait for a topic's partitions. With ample memory, it is not counted.
   */
  waitingRequestsBytes: mebibytes(40, 128, 640),
  /** Entries that are not uploaded yet, unless `maxUnflushedBytes` is given. */
  backlogBytes: mebibytes(16, 48, BACKLOG_BYTES_DEFAULT / MIB),
  /** A segment of a local WAL, whose buffers are kept for the next one. The ample size is above any `maxBytesInBatch`. */
  localSegmentBytes: mebibytes(1, 8, 256),
  /** The entries that start an upload, unless `--wal-upload-threshold` is given. */
  uploadBytes: mebibytes(6, 16, 48),
  /** One data object that an upload, a merge or compaction is building. */
  objectBytes: mebibytes(8, 16, OBJECT_BYTES_TARGET / MIB),
  /** The objects that each of those is storing while it builds the next one. */
  storingBytes: mebibytes(4, 8, 24),

  /** Recent records, unless `--wal-cache-size` is given. */
  logCacheBytes: mebibytes(6, 16, 64),
  /** Blocks of data objects, unless `--block-cache-size` is given. */
  blockCacheBytes: mebibytes(8, 24, 100),
  /** The last page of each stream, for readers that request the same one. */
  pageCacheBytes: mebibytes(2, 6, 32),
  /** Kafka batches that were unwrapped for other readers. */
  unwrapCacheBytes: mebibytes(2, 4, 16),
  /** Blocks for searches of records, which must evict nothing of readers. */
  scanCacheBytes: mebibytes(2, 4, 16),
  /** The pairs of a data object and a stream for which reads remember the offsets, and separately the size. */
  objectRanges: count(16_384, 32_768, 65_536),
  /** The sequential readers that get read-ahead, and separately the pages that are planned for readers of many streams. */
  readPositions: count(8192, 12_288, 16_384),
  /** The aborted offsets of streams that are read but not written. */
  abortedCacheBytes: mebibytes(2, 4, 16),
  /** What retention by size has measured, so that it reads only new records. */
  sizeCacheBytes: mebibytes(4, 12, 128),
  /** Large reads from the store that are in flight. A read of any size may run alone. */
  largeReadsBytes: mebibytes(8, 24, 128),
  /** Spare buffers for reads from local files, and for their responses. The ample size holds a response of Kafka's default limit. */
  bufferPoolBytes: mebibytes(4, 12, 64),
  /** The approximate total of the pages that one listener is sending. Pages shrink as requests are added. */
  pagesBytes: mebibytes(8, 24, 256),
  /** The pages that are being read from data objects, and separately those of whole topics. With ample memory, they are not counted. */
  pageReads: count(32, 128, 1024),
  /** One listener's responses that are larger than their share of that, such as large records and long lists. Two always fit. */
  largeResponsesBytes: mebibytes(8, 32, 256),

  /** One Produce request. The ample size is Kafka's default: kafkajs and sarama put the batches of all partitions into one request. */
  kafkaProduceBytes: mebibytes(16, 48, 100),
  /** The converted records that all Produce requests hold until their submission. */
  kafkaConvertedBytes: mebibytes(2, 8, 32),
  /** What the connections of waiting requests hold together. Small requests may wait beyond it. */
  kafkaWaitingBytes: mebibytes(4, 12, 64),
  /** The topics, partitions and other elements that the Kafka requests in progress name, separately for each API. */
  kafkaRequestElements: count(10_000, 30_000, 250_000),
  /** Batches that are encoded ahead for consumers that catch up. */
  kafkaPreparedBytes: mebibytes(2, 8, 32),
  /** The partitions of all fetch sessions. Further consumers send full requests. */
  kafkaSessionPartitions: count(50_000, 150_000, 500_000),
  /** The markers in flight that end transactions in their partitions. Beyond it, each transaction has only a few. */
  transactionMarkers: count(2048, 8192, 262_144),
  /** The topics that the patterns of consumers match. */
  kafkaPatternCacheBytes: mebibytes(4, 12, 128),

  /** The grants of verified tokens. */
  tokenCacheBytes: mebibytes(4, 10, 40),
  /** The signed tokens whose usage is counted. One that is evicted starts afresh, but still counts against its signer. */
  signedAccounts: count(10_000, 20_000, 50_000),
  /** The sources of the registry's schemas. */
  schemaCacheBytes: mebibytes(2, 4, 8),
  /** The settings of queues that the SQS listener has read. */
  sqsSettingsCacheBytes: mebibytes(2, 4, 16),
  /** The most recently written elastic segments have a load sample, of up to 16 KiB each. */
  loadSamples: count(256, 512, 1024),
  /** The groups whose last hour the dashboard can show, and as many queues and streams. */
  historySeries: count(75, 150, 300),

  /** The read windows of a merge. As much again is prefetched. */
  mergeReadBytes: mebibytes(2, 6, 16),
  /** The uploads that one merge reads side by side, each through a window. */
  mergeInputs: count(8, 16, 64),
  /** The new keys of one pass of compaction. Each takes 27 bytes. */
  compactionKeys: count(125_000, 300_000, 1_250_000),
  /** Above this many open streams, opening one drops others that are briefly idle. */
  sessions: count(10_000, 20_000, 50_000),
  /** A takeover reads this much of a WAL at a time, and keeps as much again for the replay. */
  takeoverBytes: mebibytes(8, 16, 64),
  /** The part of a recovered WAL that is uploaded together, on top of the node's own backlog. */
  recoveryBatchBytes: mebibytes(4, 12, 32),

  /** The records of jobs that all queues are reading, delivering or caching. A read of any size may run alone. */
  queueRecordsBytes: mebibytes(12, 32, 256),
  /** The queues that read their stored states at the same time, and separately the large groups. */
  queueLoads: count(4, 16, 256),
  /** The queues that receives from many queues ask for jobs at the same time. With ample memory, they are not counted. */
  queueCounts: count(4096, 32_768, 196_608),
  /** The ids of ended jobs that one queue remembers, and separately its unique names. It forgets the oldest first. */
  queueIds: count(50_000, 300_000, 1_000_000),
  /** The ids of the unfinished jobs that a node's queues have read, of about 60 bytes each. A queue can always have `queueIds` of them. */
  queueUnfinishedIds: count(1_100_000, 2_500_000, 8_000_000),
  /** The messages that one queue holds singly: those that are leased, or wait for a worker or for an earlier one of their key. */
  queueEntries: count(50_000, 300_000, 1_000_000),
  /** Besides those, the jobs of one queue that sleep or wait for a retry. Each takes about 470 bytes. */
  queueSleepers: count(100_000, 400_000, 2_000_000),
  /** The outputs and steps that all queues keep in their state. Beyond half of it, the oldest are parked. */
  inlineBytes: mebibytes(12, 32, 128),
  /** The jobs, waits and calls in the cached summaries of steps, in all queues. */
  stepSummaries: count(20_000, 40_000, 200_000),
  /** Uploads and downloads of payloads that pass through the node together. */
  payloadTransfers: count(64, PAYLOAD_TRANSFERS_MAX, PAYLOAD_TRANSFERS_MAX),
  /** One read of such a download. A slow client holds about two. */
  payloadChunkBytes: kibibytes(256, 512, 1024),

  /** An exported file, which is held in memory until it is stored. */
  fileBytes: mebibytes(8, 24, 128),
  /** The same for a file with typed columns. They repeat much of each body, and take more memory to encode. */
  typedFileBytes: mebibytes(4, 12, 32),
  /** The small files of a table that one merge reads. Its output is held in memory. */
  tableMergeBytes: mebibytes(16, 16, 32),
  /** The outbox's appends in flight. */
  outboxBytes: mebibytes(4, 12, 64),
  /** The objects that a backup or a restore holds together. A larger one is copied alone. */
  copyBytes: mebibytes(16, 64, 128),
  /** One page of `pico copy`. It holds two for each of four partitions, as text and parsed. */
  copyPageBytes: kibibytes(256, 512, 1024),
} satisfies Record<string, Sizes>;

export interface MemoryBudgets extends Readonly<Record<keyof typeof SIZES, number>> {
  /** The memory that the budgets are for, or null if it is ample. */
  readonly scarceBytes: number | null;
  /** The producers that the open streams remember. Unlike the other budgets, it keeps growing with the memory, so that there is a remedy. */
  readonly producersBytesMax: number;
  /** The partitions and offsets of unfinished transactions. There is no limit if memory is ample. */
  readonly openTransactionsBytes: number;
  /** The wakes that subscriptions are delivering. It keeps growing too, because a large node may have very many slow webhooks. */
  readonly wakesBytes: number;
  /** One row of a Parquet file: its record, and the typed columns that repeat parts of it. It keeps growing, so that there is a remedy. */
  readonly rowBytesMax: number;
}

export function budgetsFor(memoryBytes: number): MemoryBudgets {
  const entries = Object.entries(SIZES).map(([name, sizes]) => [name, sizeAt(sizes, memoryBytes)]);
  const producersBytesMax = Math.floor(Math.max(memoryBytes, MEMORY_BYTES_MIN) * PRODUCERS_SHARE_MAX);
  const wakesBytes = Math.floor((Math.max(memoryBytes, MEMORY_BYTES_MIN) - WAKES_EXCLUDED_BYTES) * WAKES_SHARE);
  return {
    ...Object.fromEntries(entries),
    producersBytesMax,
    openTransactionsBytes: memoryBytes < AMPLE_MEMORY_BYTES ? producersBytesMax : Number.POSITIVE_INFINITY,
    wakesBytes,
    rowBytesMax: Math.floor((Math.max(memoryBytes, MEMORY_BYTES_MIN) - ROW_EXCLUDED_BYTES) / ROW_COPIES),
    scarceBytes: memoryBytes < AMPLE_MEMORY_BYTES ? memoryBytes : null,
  };
}

/** Returns the least memory whose `rowBytesMax` allows such a row. */
export function memoryForRow(rowBytes: number): number {
  return ROW_EXCLUDED_BYTES + rowBytes * ROW_COPIES;
}

/** The budgets of a process with 2 GiB or more. */
export const AMPLE_BUDGETS: MemoryBudgets = budgetsFor(AMPLE_MEMORY_BYTES);
/** The budgets of a process with `MEMORY_BYTES_MIN`. */
export const LEAST_BUDGETS: MemoryBudgets = budgetsFor(MEMORY_BYTES_MIN);

function sizeAt({ least, small, ample, unit }: Sizes, memoryBytes: number): number {
  const between = (fromBytes: number, toBytes: number, from: number, to: number): number => {
    const share = Math.min(1, Math.max(0, (memoryBytes - fromBytes) / (toBytes - fromBytes)));
    return Math.floor(from + (to - from) * share) * unit;
  };
  return memoryBytes <= SMALL_MEMORY_BYTES
    ? between(MEMORY_BYTES_MIN, SMALL_MEMORY_BYTES, least, small)
    : between(SMALL_MEMORY_BYTES, AMPLE_MEMORY_BYTES, small, ample);
}
