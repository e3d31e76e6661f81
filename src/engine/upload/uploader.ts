/**
 * Uploads an interval of a WAL: writes its records, sorted by stream, into level 0 data objects, then commits them with
 * one command. A busy stream gets dedicated objects instead, which merging leaves alone. It serves both a live node's own WAL and
 * the replay of a dead node's WAL.
 *
 * Invariants:
 * - An interval is a prefix of the uncommitted segments. All of it is durable, unless a local WAL is out of space
 *   (`loop.ts`).
 * - A commit names only objects that the store has confirmed.
 * - Streams that the view does not know were deleted or never created, and are left out. An upload therefore first waits
 *   for the outcome of any pending create among its streams.
 * - Each stream's tail state is included, as of the end of the interval.
 * - A large object is stored before building continues, so that few bytes are in memory twice.
 * - The objects of a failed attempt are abandoned, unless its commit may have been applied.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { OBJECT_BYTES_TARGET } from "../../domain/limits.ts";
import type { MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { DiskSpace } from "../../io/disk/disk-space.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { type RetryPolicy, retry } from "../../lib/async/retry.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { DurationHistogram } from "../../lib/telemetry/duration-histogram.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { LoopStatsRecorder } from "../../lib/telemetry/loop-stats.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { DEDICATED_LEVEL } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type CachedSegment, nextSegmentIndex } from "../log-cache/cached-segment.ts";
import type { StreamChanges } from "../log-cache/stream-log.ts";
import { type BlockCodec, type BlockCompressor, inlineCodec } from "../objects/block-codec.ts";
import { DEDICATED_BYTES_MIN, PREPARED_OBJECT_TTL_MS, UPLOAD_RETRY_MS_MAX, UPLOAD_RETRY_MS_MIN } from "../objects/limits.ts";
import { isRetryable, lostRegistration, type ObjectBatch, ObjectStorer, stopping } from "../objects/put.ts";
import { retainedRangeOf } from "../objects/retained-range.ts";
import { DataObjectWriter, type OffsetRange, workBytesOf } from "../objects/writer.ts";

/** A node whose uploads have failed for this long accepts no streams from other nodes, since it could not hand them off again. */
export const UPLOADS_FAILING_MS = 5_000;

/** The interval (from, to] of a WAL, with its segments that hold entries. */
export interface UploadSource {
  readonly wal: RegistrationName;
  readonly from: number;
  readonly to: number;
  readonly segments: readonly CachedSegment[];
  /** The changes up to `to`, by stream id. Streams whose last entry is at or below `from` are ignored. */
  readonly streams: ReadonlyMap<number, StreamChanges>;
  /** The previous interval's commit, if it is still in flight. This commit waits for it and fails if it fails. */
  readonly before?: Promise<void>;
  /** Called after each failed attempt and awaited before the next. */
  readonly onFailed?: () => Promise<void>;
}

export interface UploaderDeps {
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly store: ObjectStore;
  /** @default no limit */
  readonly space?: DiskSpace | undefined;
  /** @default inlineCodec */
  readonly codec?: BlockCodec | undefined;
  /** @default DEDICATED_BYTES_MIN */
  readonly dedicatedBytesMin?: number | undefined;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
}

/** Upload stats for operators. */
export interface UploadStats {
  /** Committed intervals and failed attempts. */
  readonly uploadCount: number;
  readonly failureCount: number;
  /** Data objects that the store has confirmed, and their bytes. */
  readonly objectCount: number;
  readonly objectBytes: number;
  /** Duration of each committed upload, including its failed attempts. */
  readonly durations: DurationHistogram;
}

/** Poll interval of the upload loop. */
export const UPLOAD_POLL_MS = 1000;
/** How many of a stream's batches an upload looks at to tell whether the stream is busy. */
const SAMPLED_BATCHES_MAX = 1024;
/** A bucket limits the rate of each request, so a slow one gets objects that are small enough to be stored concurrently. */
const SLOW_STORE_OBJECT_BYTES = 4 * MIB;

/** One attempt of an upload, with the writer that takes the current stream. */
interface Attempt {
  readonly source: UploadSource;
  readonly writer: DataObjectWriter;
  readonly slices: TimeSlicer;
  readonly objects: ObjectBatch;
}

export class Uploader {
  /** Stats of the upload loop. Each failed attempt counts as a failure. */
  readonly loopStats: LoopStatsRecorder;
  readonly #deps: UploaderDeps;
  /** Streams that were written before their create was decided, each with a promise for the outcome. */
  readonly #undecided = new Map<number, Promise<unknown>>();
  readonly #durations = new DurationHistogram();
  readonly #storer: ObjectStorer;
  #uploadCount = 0;
  /** Bytes stored per byte of WAL in the last large upload. Predicts how well the next one compresses. */
  #storedShare = 1;

  constructor(deps: UploaderDeps) {
    this.#deps = deps;
    // The space for an upload was set aside when its appends were accepted.
    this.#storer = new ObjectStorer({ ...deps, space: undefined });
    this.loopStats = new LoopStatsRecorder("upload", UPLOAD_POLL_MS, deps.clock);
  }

  get stats(): UploadStats {
    return {
      uploadCount: this.#uploadCount,
      failureCount: this.loopStats.failures,
      objectCount: this.#storer.objectCount,
      objectBytes: this.#storer.objectBytes,
      durations: this.#durations,
    };
  }

  /** True if attempts have been failing for `UPLOADS_FAILING_MS` without a success. */
  get isFailing(): boolean {
    const { failingSinceMs, lastFailureMs } = this.loopStats;
    // Measure up to the last failure, not to now: an attempt in flight may be slow and still succeed.
    return failingSinceMs !== null && lastFailureMs !== null && lastFailureMs - failingSinceMs >= UPLOADS_FAILING_MS;
  }

  get isStoreSlow(): boolean {
    return this.#storer.isSlow;
  }

  /** Frees the memory that is kept for the next upload. */
  rest(): void {
    this.#storer.spares.free();
  }

  /** Delays uploads of the stream's entries until `decided` settles. */
  hold(streamId: number, decided: Promise<unknown>): void {
    const settled = decided.then(
      () => {},
      () => {},
    );
    this.#undecided.set(
      streamId,
      settled.then(() => this.#undecided.delete(streamId)),
    );
  }

  /**
   * Uploads and commits the interval, retrying store and database failures without limit. Throws `fenced_node` if this
   * node may no longer commit the interval, `corrupt` if an object reads back differently, and `unavailable` once `signal`
   * aborts.
   */
  async upload(source: UploadSource, signal: AbortSignal): Promise<void> {
    const { clock, random, log } = this.#deps;
    const startedMs = clock.monotonicMs();
    const policy: RetryPolicy = {
      clock,
      random,
      signal,
      delayMs: [UPLOAD_RETRY_MS_MIN, UPLOAD_RETRY_MS_MAX],
      isRetryable,
      stoppedError: stopping,
      onRetry: async (error, attempt) => {
        log.warn("upload failed; retrying", { wal: formatRegistration(source.wal), from: source.from, to: source.to, attempt, error });
        await source.onFailed?.();
      },
    };
    await retry(policy, async () => {
      try {
        await this.#settleCreates(source, signal);
        await this.#attempt(source, signal);
      } catch (error) {
        this.loopStats.failed(error);
        throw error;
      }
    });
    this.#uploadCount += 1;
    this.#durations.record(clock.monotonicMs() - startedMs);
  }

  /** Waits for the interval's pending creates. A create can wait for as long as the database is down, so `signal` ends the wait. */
  async #settleCreates(source: UploadSource, signal: AbortSignal): Promise<void> {
    if (this.#undecided.size === 0) return;
    if (signal.aborted) throw stopping();
    const { promise: aborted, resolve: onAbort } = Promise.withResolvers<unknown>();
    signal.addEventListener("abort", onAbort, { once: true });
    try {
      for (const [streamId, decided] of [...this.#undecided]) {
        if (!source.streams.has(streamId)) continue;
        await Promise.race([decided, aborted]);
        if (signal.aborted) throw stopping();
      }
    } finally {
      signal.removeEventListener("abort", onAbort);
    }
  }

  async #attempt(source: UploadSource, signal: AbortSignal): Promise<void> {
    // Scale the TTL with the size, so that the first object does not expire before the last one is stored.
    const objects = this.#storer.begin(signal, PREPARED_OBJECT_TTL_MS + Math.floor(bytesOf(source) / KIB));
    try {
      const closedStreams = await this.#storeObjects(source, objects);
      await source.before;
      await this.#commit(source, objects, closedStreams);
    } catch (error) {
      // A commit with an unknown outcome may have made the objects live.
      if (!isPicoError(error, "unknown_outcome") || !objects.isInCommit) await objects.abandon();
      throw error;
    }
  }

  /** Returns the streams that the interval closes. */
  async #storeObjects(source: UploadSource, objects: ObjectBatch): Promise<readonly number[]> {
    const { metadata, clusterId, clock, dedicatedBytesMin = DEDICATED_BYTES_MIN } = this.#deps;
    const { streams } = source;
    const sourceBytes = bytesOf(source);
    // Appends and reads run between slices.
    const slices = new TimeSlicer(clock, null, true);
    const compressor = this.#compressorFor(slices);
    // An upload is due at the size that suits the disk, so one that is a little late should still make a single object.
    const fittingBytes = 2 * (this.#deps.space?.objectBytesMax("objects") ?? OBJECT_BYTES_TARGET);
    const objectBytesTarget = Math.min(fittingBytes, this.isStoreSlow ? SLOW_STORE_OBJECT_BYTES : this.#storer.budgets.objectBytes);
    const writerOf = (level: number, bytesExpected: number): DataObjectWriter =>
      new DataObjectWriter({ clusterId, level, bytesExpected, objectBytesTarget, allocate: this.#storer.spares.allocate, compressor });
    const shared: Attempt = { source, writer: writerOf(0, sourceBytes), slices, objects };
    const busyBytesMin = dedicatedBytesMin / this.#storedShare;
    const mayDedicate = sourceBytes >= busyBytesMin;
    const closedStreams: number[] = [];
    for (const streamId of Float64Array.from(streams.keys()).sort()) {
      const changes = streams.get(streamId);
      if (changes === undefined || changes.last.number <= source.from) continue;
      const retained = retainedRangeOf(metadata.view, streamId);
      if (retained === null) continue;
      const streamBytes = mayDedicate ? estimateBytes(source, changes, retained) : 0;
      const attempt = streamBytes >= busyBytesMin ? { ...shared, writer: writerOf(DEDICATED_LEVEL, streamBytes) } : shared;
      await this.#write(attempt, changes, retained);
      if (attempt !== shared) await this.#finish(attempt);
      if (changes.tail.isClosed) closedStreams.push(streamId);
    }
    await this.#finish(shared);
    await objects.whenStored();
    const storedBytes = objects.summaries.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    if (sourceBytes >= dedicatedBytesMin) this.#storedShare = Math.min(1, storedBytes / sourceBytes);
    return closedStreams;
  }

  /**
   * With little memory, few blocks may wait for another thread, and each wait takes a turn of the event loop. If those turns are long,
   * an upload would take many seconds, and the retries of the rejected appends would keep them long. So it then compresses on this thread.
   */
  #compressorFor(slices: TimeSlicer): BlockCompressor {
    const { codec = inlineCodec } = this.#deps;
    if (this.#storer.budgets.scarceBytes === null) return codec;
    return { compress: (block) => (slices.hasLongTurns ? inlineCodec : codec).compress(block) };
  }

  #finish(attempt: Attempt): Promise<void> {
    attempt.writer.finish();
    return this.#storeFinished(attempt);
  }

  /** Writes one stream's retained records and its tail state to the objects. */
  async #write(attempt: Attempt, { log, last, tail }: StreamChanges, retained: OffsetRange): Promise<void> {
    const { source, writer, slices } = attempt;
    const { segments } = source;
    writer.startStream(log.streamId, tail.state(), retained);
    let index = 0;
    for (const position of log.positionsBetween(segments[0]?.position ?? 0, last.endPosition)) {
      index = nextSegmentIndex(segments, index, position);
      const batch = segments[index]?.batchAt(position);
      assert(batch !== undefined, "a segment of the interval holds the position");
      writer.add(batch);
      if (writer.needsDrain) await this.#storeFinished(attempt);
      const pause = slices.step(workBytesOf(batch));
      if (pause !== null) await pause;
    }
    writer.finishStream();
    if (writer.needsDrain) await this.#storeFinished(attempt);
    const pause = slices.step(0);
    if (pause !== null) await pause;
  }

  async #storeFinished({ writer, objects }: Attempt): Promise<void> {
    await writer.compress();
    for (let draft = writer.takeFinished(); draft !== null; draft = writer.takeFinished()) await objects.add(draft);
  }

  async #commit(source: UploadSource, batch: ObjectBatch, closedStreams: readonly number[]): Promise<void> {
    const { wal, from, to } = source;
    const objects = batch.forCommit();
    const outcome = await this.#deps.metadata.propose({ type: "commit", wal, from, to, objects, closedStreams }).outcome;
    if (outcome.applied) return;
    // The objects expired and were destroyed. The retry writes them again under new keys.
    if (outcome.code === "object_state" || outcome.code === "unknown_object") {
      throw new PicoError("storage_failed", `a commit was rejected (${outcome.code}): its prepared objects expired`);
    }
    throw lostRegistration(`the commit of WAL ${formatRegistration(wal)} (${from}, ${to}] was rejected (${outcome.code})`);
  }
}

/** Returns the size of the stream's retained batches in the interval. If it has very many, the size comes from a sample. */
function estimateBytes({ segments }: UploadSource, { log, last }: StreamChanges, retained: OffsetRange): number {
  const positions = log.positionsBetween(segments[0]?.position ?? 0, last.endPosition);
  const step = Math.ceil(positions.length / SAMPLED_BATCHES_MAX);
  let bytes = 0;
  let index = 0;
  for (let at = 0; at < positions.length; at += step) {
    const position = positions[at] ?? 0;
    index = nextSegmentIndex(segments, index, position);
    const batch = segments[index]?.batchAt(position);
    if (batch !== undefined && batch.endOffset > retained.start && batch.baseOffset < retained.end) bytes += batch.byteLength * step;
  }
  return bytes;
}

function bytesOf(source: UploadSource): number {
  return source.segments.reduce((sum, { segment }) => sum + segment.length, 0);
}
