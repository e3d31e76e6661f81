/**
 * Decides when the streams that this node owns get their next file. Only streams with unexported records are watched, so an idle one
 * costs nothing and is not kept open.
 *
 * A file is due when its first record is as old as the interval or is from an earlier day, when the unexported records would fill it,
 * when the stream has ended, and on a flush. A delete or an expiry starts a last flush (`final-exports.ts`).
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { backoffMs } from "../../lib/async/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, type PicoError } from "../../lib/errors.ts";
import { boundedText } from "../../lib/plain-text.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { PROBLEM_CHARACTERS_MAX, STUCK_MS } from "../../lib/telemetry/loop-stats.ts";
import { KIB } from "../../lib/units.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { ExportFormat } from "../../metadata/commands/file-commands.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type OwnershipEvent, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { type FileExport, scopeIdOf } from "../../metadata/state/file-export.ts";
import { LISTENER_KINDS, type Router } from "../ownership/router.ts";
import type { FeedPosition, TailFeed } from "../streams/service/tail-feed.ts";
import type { StreamInfo, StreamService } from "../streams/stream-service.ts";
import { FileWriter, type FileWriterDeps, Superseded, type WrittenFile } from "./file-writer.ts";
import { readFinalTail, readForExport } from "./final-records.ts";
import { fileDueAtMs } from "./formats/paths.ts";
import { isClaimNotice } from "./root-guard.ts";

const LOOP_INTERVAL_MS = 1000;
const CONCURRENT_STREAMS_MAX = 4;
const WAITING_FLUSH_PAUSE_MS = 500;
const RETRY_MS_MIN = 1000;
const RETRY_MS_MAX = 60_000;
/** The oldest unexported records, from which the size of the others is estimated. */
const SAMPLE_BYTES = 64 * KIB;
/** While a table has this many files that wait for a commit, its records wait instead. */
const WAITING_FILES_MAX = 1024;
const FEED_READER = "files";

export interface ExporterDeps extends FileWriterDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata & FileWriterDeps["metadata"];
  readonly streams: Pick<StreamService, "head"> & { readonly tailFeed: TailFeed };
  readonly router: Router;
  readonly isOwn: (registration: RegistrationName) => boolean;
  readonly onFatal: (error: unknown) => void;
}

/** Of this node. The totals count from its start. */
export interface ExportStats {
  readonly fileCount: number;
  readonly fileBytes: number;
  /** The values that did not fit their typed columns. */
  readonly misfitCount: number;
  readonly failureCount: number;
  /** The streams whose last attempt has failed, or whose file is overdue because attempts hang. */
  readonly failingCount: number;
  readonly lagRecords: number;
  /** The age of the oldest unexported record. */
  readonly lagMs: number;
}

interface ExportedStream extends StreamEntry {
  readonly files: FileExport & { readonly format: ExportFormat };
}

/** The oldest unexported record. */
interface Sample {
  readonly offset: number;
  readonly timestampMs: number;
  readonly bytesPerRecord: number;
  /** The stream's, when the record was read. Once that has changed, the record may be gone. */
  readonly erased: StreamEntry["erased"];
}

/** The unexported offsets start with a gap, and no record was found before this offset. */
interface Gap {
  readonly gapEnd: number;
}

interface Watch {
  /** The stream may have changed since it was last looked at. */
  isStale: boolean;
  /** The monotonic time at which the attempt in progress began, or null if there is none. */
  runningSinceMs: number | null;
  tail: number;
  /** Stands in for the time of the oldest unexported record until that has been read, which needs a turn. In database time. */
  oldestMs: number;
  /** Null if nothing is known to be unexported. */
  sample: Sample | null;
  /** The latest flush, and the durable tail at the time when it was first seen. */
  flush?: { readonly index: number; readonly end: number };
  failures: number;
  /** Monotonic time. */
  retryAtMs: number;
}

export class Exporter {
  /** It must run while the node is serving. */
  readonly loop: BackgroundLoop;
  readonly #writer: FileWriter;
  /** By stream id, in the order of their turns. */
  readonly #watches = new Map<number, Watch>();
  #feedPosition: FeedPosition | null = null;
  #runningCount = 0;
  /** The last round ended before it had looked at every stream. */
  #hasQueue = false;
  #failureCount = 0;
  /** The monotonic time of the first attempt since the last file was finished, or null if there has been none. */
  #fruitlessSinceMs: number | null = null;

  constructor(private readonly deps: ExporterDeps) {
    const { clock, log, metadata, onFatal } = deps;
    this.#writer = new FileWriter(deps);
    const round = () => this.#round();
    this.loop = new BackgroundLoop({
      name: "file_export",
      task: "exporting files",
      intervalMs: LOOP_INTERVAL_MS,
      clock,
      logger: log,
      round,
      onFatal,
    });
    onOwnershipEvent(metadata, (event) => this.#noteEvent(event));
  }

  get stats(): ExportStats {
    const { files, bytes, misfits } = this.#writer.counts;
    const nowMs = this.deps.metadata.databaseNowMs();
    const isStuck = (sinceMs: number | null): boolean => sinceMs !== null && this.deps.clock.monotonicMs() - sinceMs >= STUCK_MS;
    let [failingCount, lagRecords, lagMs] = [0, 0, 0];
    for (const [streamId, watch] of this.#watches) {
      const files = this.#candidate(streamId)?.files;
      if (files === undefined) continue;
      const unexportedCount = Math.max(0, watch.tail - files.exportedOffset);
      const ageMs = unexportedCount === 0 ? 0 : nowMs - (watch.sample?.timestampMs ?? watch.oldestMs);
      const isOverdue = ageMs >= files.intervalMs + STUCK_MS && isStuck(this.#fruitlessSinceMs);
      failingCount += Number(watch.failures > 0 || isStuck(watch.runningSinceMs) || isOverdue);
      lagRecords += unexportedCount;
      lagMs = Math.max(lagMs, ageMs);
    }
    return { fileCount: files, fileBytes: bytes, misfitCount: misfits, failureCount: this.#failureCount, failingCount, lagRecords, lagMs };
  }

  #noteEvent(event: OwnershipEvent): void {
    const exportedIds = this.deps.metadata.view.streamIdsWithFiles();
    if (event.type === "nodes_changed" && event.hasEnded) for (const streamId of exportedIds) this.#markStale(streamId);
    if (event.type === "stream_created" && isClaimNotice(event.entry.name))
      for (const streamId of exportedIds) this.#markStale(streamId, true);
    if (event.type !== "stream_changed" || !exportedIds.has(event.streamId)) return;
    const [before, after] = [event.before?.files, event.after?.files];
    // A user has changed the settings or asked for a flush, or the stream is deleted.
    const isUrgent =
      before?.format !== after?.format || before?.intervalMs !== after?.intervalMs || before?.flushIndex !== after?.flushIndex;
    this.#markStale(event.streamId, isUrgent);
    if (isUrgent) this.loop.wake();
  }

  #markStale(streamId: number, isUrgent = false): void {
    const watch = this.#watch(streamId);
    if (watch === null) return;
    watch.isStale = true;
    if (isUrgent) watch.retryAtMs = 0;
  }

  /** Returns null if the stream is not this node's to export. */
  #watch(streamId: number): Watch | null {
    if (this.#candidate(streamId) === null) return null;
    const watch = this.#watches.get(streamId) ?? newWatch(this.deps.metadata.databaseNowMs());
    this.#watches.set(streamId, watch);
    return watch;
  }

  /** Returns the stream if it is exported, can have more to export, and is unowned or owned by this node. */
  #candidate(streamId: number): ExportedStream | null {
    const { metadata, isOwn } = this.deps;
    const { view } = metadata;
    const entry = view.streamIdsInFinalExport().has(streamId) ? view.streamById(streamId) : liveEntry(view, streamId);
    if (entry === null || !isExported(entry)) return null;
    const { exportedOffset, flushIndex, flushedIndex } = entry.files;
    if (exportedOffset === entry.segment?.seal?.finalOffset && flushIndex <= flushedIndex) return null;
    const ownership = view.ownerOf(entry);
    return ownership === null || isOwn(ownership.owner.name) ? entry : null;
  }

  async #round(): Promise<void> {
    const { metadata, streams, stopping } = this.deps;
    if (metadata.view.streamIdsWithFiles().size === 0 && this.#watches.size === 0) return;
    const { tails, ...position } = await streams.tailFeed.poll(FEED_READER, this.#feedPosition, 0, stopping);
    if (position.feedId !== this.#feedPosition?.feedId)
      for (const streamId of metadata.view.streamIdsWithFiles()) this.#markStale(streamId);
    this.#feedPosition = position;
    for (const [streamId, tail] of tails) {
      const watch = this.#watch(streamId);
      if (watch === null) continue;
      const wasExported = watch.tail <= (metadata.view.streamById(streamId)?.files?.exportedOffset ?? 0);
      if (wasExported) watch.oldestMs = metadata.databaseNowMs();
      watch.tail = Math.max(watch.tail, tail);
      watch.isStale ||= watch.sample === null;
    }
    this.#startDue();
  }

  #startDue(): void {
    const nowMs = this.deps.clock.monotonicMs();
    for (const [streamId, watch] of this.#watches) {
      this.#hasQueue = this.#runningCount >= CONCURRENT_STREAMS_MAX;
      if (this.#hasQueue) return;
      if (watch.runningSinceMs !== null) continue;
      const entry = this.#candidate(streamId);
      if (entry === null || (!watch.isStale && watch.sample === null)) this.#watches.delete(streamId);
      else if (nowMs >= watch.retryAtMs && (watch.isStale || this.#isDue(entry, watch))) this.#run(entry, watch).catch(this.deps.onFatal);
    }
  }

  #isDue({ files }: ExportedStream, { sample, tail }: Watch): boolean {
    if (sample === null) return false;
    const closeAtMs = fileDueAtMs(sample.timestampMs, files.intervalMs);
    return this.deps.metadata.databaseNowMs() >= closeAtMs || (tail - sample.offset) * sample.bytesPerRecord >= this.#writer.fileBytes;
  }

  /** Writes at most one file, so that a stream with a long backlog takes turns with the others. */
  async #run(entry: ExportedStream, watch: Watch): Promise<void> {
    this.#runningCount += 1;
    watch.runningSinceMs = this.deps.clock.monotonicMs();
    this.#fruitlessSinceMs ??= watch.runningSinceMs;
    watch.isStale = false;
    let hasMore = false;
    try {
      hasMore = await this.#step(entry, watch);
      watch.failures = 0;
    } catch (error) {
      if (!(error instanceof Superseded) && !isPicoError(error)) throw error;
      watch.isStale = true;
      watch.retryAtMs = this.deps.clock.monotonicMs() + RETRY_MS_MIN;
      const wasDeletedMeanwhile = !entry.isDeleted && liveEntry(this.deps.metadata.view, entry.streamId) === null;
      if (isPicoError(error) && !wasDeletedMeanwhile) await this.#fail(entry.streamId, watch, error);
    } finally {
      this.#runningCount -= 1;
      watch.runningSinceMs = null;
      this.#watches.delete(entry.streamId);
      this.#watches.set(entry.streamId, watch);
      if (hasMore || this.#hasQueue) this.loop.wake();
    }
  }

  /** Returns true if it has moved the watermark, and there is more to do. */
  async #step(before: ExportedStream, watch: Watch): Promise<boolean> {
    const { metadata } = this.deps;
    const { streamId } = before;
    const startedAtMs = metadata.databaseNowMs();
    // The tail is read after the flush was seen, so it covers every record that was acknowledged before the flush.
    const { flushIndex } = before.files;
    const info = await this.#readTail(before);
    const entry = this.#candidate(streamId);
    if (entry === null || info.streamId !== streamId) throw new Superseded();
    const { format, exportedOffset: from, plan, flushedIndex, error } = entry.files;
    const end = info.nextOffset;
    if (watch.flush?.index !== flushIndex) watch.flush = { index: flushIndex, end: info.highWatermark ?? end };
    // An open transaction may still hide some of the records that the flush covers.
    const isFlushWaiting = flushIndex > flushedIndex && end < watch.flush.end;
    const isFlushing = flushIndex > flushedIndex && !isFlushWaiting;
    if (isFlushWaiting) {
      // Without the pause, a few such streams would wake the loop for each other, and nothing else would run.
      watch.isStale = true;
      watch.retryAtMs = this.deps.clock.monotonicMs() + WAITING_FLUSH_PAUSE_MS;
    }
    watch.tail = Math.max(watch.tail, end);
    const isSampled = watch.sample?.offset === from && Bun.deepEquals(watch.sample.erased, entry.erased);
    const sample = from >= end ? null : isSampled ? watch.sample : await this.#sample(entry, from, end);
    const isGap = sample !== null && "gapEnd" in sample;
    watch.sample = isGap ? null : sample;
    // The stream may have been deleted during that read.
    if (this.#candidate(streamId) === null) throw new Superseded();
    if (isGap && plan === null) {
      await this.#writer.propose({ type: "skip_file_gap", streamId, from, to: sample.gapEnd });
      watch.isStale = true;
      return true;
    }
    // Not taken from the view afterwards: a plan that was recorded late may be there by then, and its file is not written yet.
    let written: WrittenFile = { to: plan?.to ?? from, misfits: [] };
    if (plan !== null) {
      // Compaction may have removed all of the plan's records while the export was off. A table's committer still looks for the file.
      if (!isGap || sample.gapEnd < plan.to || format === "iceberg") written = await this.#writer.resume(entry, from, end, plan);
    } else if (watch.sample !== null && (isFlushing || info.isClosed || this.#isDue(entry, watch))) {
      const { waiting = [] } = tableExportOf(metadata.view, scopeIdOf(entry))?.table ?? {};
      if (format === "iceberg" && waiting.length >= WAITING_FILES_MAX) throw new Superseded();
      written = await this.#writer.write(entry, { format, from, end, firstTimestampMs: watch.sample.timestampMs });
    } else if (!isFlushing && error === null) return false;
    const { to } = written;
    await this.#writer.finish(streamId, format, written, to >= end && !isFlushWaiting ? flushIndex : 0);
    this.#fruitlessSinceMs = null;
    // The records after `end` have arrived during this attempt. Any before it are at most as old as the file's.
    watch.oldestMs = to < end ? (watch.sample?.timestampMs ?? watch.oldestMs) : startedAtMs;
    watch.sample = null;
    watch.isStale = true;
    return from < to && to < end;
  }

  /** Throws `Superseded` if another node should export the stream, or if its tail is not known yet. */
  async #readTail(entry: ExportedStream): Promise<Pick<StreamInfo, "streamId" | "nextOffset" | "highWatermark" | "isClosed">> {
    const { streams, metadata, engine } = this.deps;
    const isUnowned = metadata.view.ownerOf(entry) === null;
    if (entry.finalExport === undefined) {
      if (isUnowned && !(await this.#mayAcquire(entry.name))) throw new Superseded();
      return streams.head(entry.name);
    }
    const tail = isUnowned && !metadata.isLeaseHeld ? null : await readFinalTail(engine, entry);
    if (tail === null) throw new Superseded();
    return { streamId: entry.streamId, nextOffset: tail.nextOffset, isClosed: true };
  }

  /** An unowned stream is left to the node that a request for it would reach. */
  async #mayAcquire(name: string): Promise<boolean> {
    const routes = await Promise.all(LISTENER_KINDS.map((listener) => this.deps.router.route(name, listener)));
    return routes.every(({ kind }) => kind === "here");
  }

  async #sample(entry: StreamEntry, from: number, end: number): Promise<Sample | Gap> {
    const { slices, next, bytesLeft } = await readForExport(this.deps.engine, entry, { from, end, recordsMax: 0, bytesMax: SAMPLE_BYTES });
    const [first] = slices;
    if (first === undefined) return { gapEnd: next };
    const { timestampMs } = first.batch.cursorAt(first.from);
    return { offset: from, timestampMs, bytesPerRecord: (SAMPLE_BYTES - bytesLeft) / (next - first.from), erased: entry.erased };
  }

  /** No failure stops the node, not even corruption: appends must go on, and the records stay until the export works again. */
  async #fail(streamId: number, watch: Watch, error: PicoError): Promise<void> {
    const { clock, random, log, stopping } = this.deps;
    const entry = this.#candidate(streamId);
    if (entry === null || stopping.aborted || error.details.ownedElsewhere !== undefined) return;
    this.#failureCount += 1;
    watch.failures += 1;
    watch.retryAtMs = clock.monotonicMs() + backoffMs(random, watch.failures, RETRY_MS_MIN, RETRY_MS_MAX);
    if (watch.failures === 1) log.warn("failed to export a file; retrying", { stream: entry.name, error });
    const reason = boundedText(error.message, PROBLEM_CHARACTERS_MAX);
    if (reason === entry.files.error) return;
    await this.#writer.propose({ type: "fail_file", streamId, reason }).catch((failure: unknown) => {
      if (!(failure instanceof Superseded) && !isPicoError(failure)) throw failure;
    });
  }
}

function newWatch(nowMs: number): Watch {
  return { isStale: true, runningSinceMs: null, tail: 0, oldestMs: nowMs, sample: null, failures: 0, retryAtMs: 0 };
}

function isExported(entry: StreamEntry): entry is ExportedStream {
  return entry.files !== undefined && entry.files.format !== null;
}
