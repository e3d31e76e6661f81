/**
 * Replays a fenced WAL into data objects, uploading it in batches as it is read.
 *
 * It bypasses the log cache. A WAL of any length needs memory only for its streams' tail states and two batches: one is
 * read while the other is uploaded. Long steps yield to appends and reads.
 *
 * It can be retried after a failure at any point. The replay starts at the position of the fence, where the tail states
 * are, and the upload starts at the current committed position.
 */

import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { CachedSegment, LogEntry, StreamLog } from "../log-cache/log-cache.ts";
import { stopping } from "../objects/put.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { emptyTailState } from "../records/tail-state-format.ts";
import { CLOSES_PER_COMMIT_MAX } from "../upload/limits.ts";
import type { Uploader } from "../upload/uploader.ts";
import { decodeWalEntry, type WalEntry } from "../wal/entry.ts";
import { WalSegment } from "../wal/segment.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";
import type { ReplayedSegment, TakenWal } from "./wal-takeover.ts";

export interface BatchReplayDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly uploader: Uploader;
  /** Segment bytes per upload. */
  readonly batchBytes: number;
}

export interface BatchReplayOptions {
  readonly signal: AbortSignal;
  /** Called with the size of each segment that was replayed. */
  readonly onReplayed: (bytes: number) => void;
}

export interface ReplayedWal {
  /** The WAL's last segment number. Everything up to it is committed. */
  readonly lastNumber: number;
  readonly segments: number;
  readonly bytes: number;
  /** The streams that have entries in the WAL. */
  readonly streamIds: readonly number[];
}

/** Rejects with `corrupt` if the WAL is corrupt, `fenced_node` if a commit is rejected, and `unavailable` once `signal` aborts. */
export async function replayInBatches(
  deps: BatchReplayDeps,
  registration: RegistrationName,
  taken: TakenWal,
  { signal, onReplayed }: BatchReplayOptions,
): Promise<ReplayedWal> {
  const replay = new BatchReplay(deps, registration, signal);
  try {
    for await (const segment of taken.segments()) {
      if (signal.aborted) throw stopping();
      await replay.take(segment);
      onReplayed(segment.bytes.length);
    }
    await replay.finish(taken.lastNumber);
  } finally {
    await replay.settled();
  }
  return { lastNumber: replay.uploadedNumber, segments: replay.segmentCount, bytes: replay.byteCount, streamIds: replay.streamIds };
}

class BatchReplay {
  segmentCount = 0;
  byteCount = 0;
  /** Segments up to this number are uploaded or being uploaded. */
  uploadedNumber: number;
  /** The most recently started upload. */
  #uploading: Promise<void> = Promise.resolve();
  readonly #deps: BatchReplayDeps;
  readonly #registration: RegistrationName;
  readonly #signal: AbortSignal;
  readonly #slices: TimeSlicer;
  readonly #folds = new Map<number, TailFold>();
  /** Segments that have been read but not uploaded. */
  #batch: CachedSegment[] = [];
  #batchBytes = 0;
  /** Number of streams that the batch closes. */
  #batchCloses = 0;
  /** Streams with entries in the batch. */
  #batchLogs = new Map<number, StreamLog>();

  constructor(deps: BatchReplayDeps, registration: RegistrationName, signal: AbortSignal) {
    this.#deps = deps;
    this.#registration = registration;
    this.#signal = signal;
    this.#slices = new TimeSlicer(deps.clock);
    const entry = deps.metadata.view.registration(registration);
    if (entry === null) throw new PicoError("internal", `registration ${formatRegistration(registration)} is not known`);
    this.uploadedNumber = entry.committedNumber;
  }

  get streamIds(): readonly number[] {
    return [...this.#folds.keys()];
  }

  async take({ number, bytes }: ReplayedSegment): Promise<void> {
    this.segmentCount += 1;
    this.byteCount += bytes.length;
    const cached = new CachedSegment(this.#registration, WalSegment.stored(number, bytes), 0);
    const what = describeSegment(this.#registration, number);
    for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; ) {
      const entry = decodeWalEntry(bytes, at, what);
      this.#fold(entry, what);
      if (number > this.uploadedNumber) {
        cached.entries.push(this.#logEntry(cached, entry));
        if (entry.closes) this.#batchCloses += 1;
      }
      const pause = this.#slices.step(entry.end - at);
      at = entry.end;
      if (pause !== null) await pause;
    }
    if (number <= this.uploadedNumber) return;
    this.#batch.push(cached);
    this.#batchBytes += bytes.length;
    if (this.#batchBytes >= this.#deps.batchBytes || this.#batchCloses >= CLOSES_PER_COMMIT_MAX) await this.#upload(number);
  }

  /** Resolves once everything up to `lastNumber`, the end of the WAL, is committed. */
  async finish(lastNumber: number): Promise<void> {
    if (lastNumber > this.uploadedNumber) await this.#upload(lastNumber);
    await this.#uploading;
  }

  /** Resolves once no upload is in flight, whether it succeeded or failed. */
  async settled(): Promise<void> {
    await this.#uploading.catch(() => {});
  }

  #fold(entry: WalEntry, what: string): void {
    let fold = this.#folds.get(entry.streamId);
    if (fold === undefined || resumesAfterGap(fold, entry.base)) {
      if (entry.base === null) {
        throw new PicoError("corrupt", `${what}: stream ${entry.streamId} appears without its tail state`, { where: what });
      }
      fold = new TailFold(entry.base);
      this.#folds.set(entry.streamId, fold);
    }
    fold.apply(entry);
  }

  #logEntry(cached: CachedSegment, entry: WalEntry): LogEntry {
    const { streamId, start, end, changeNumber, baseOffset, nextOffset, batch } = entry;
    let log = this.#batchLogs.get(streamId);
    if (log === undefined) {
      log = new StreamLog(streamId, emptyTailState(baseOffset));
      this.#batchLogs.set(streamId, log);
    }
    return new LogEntry(log, cached, start, end, changeNumber, baseOffset, nextOffset, batch?.start ?? -1, null);
  }

  async #upload(to: number): Promise<void> {
    const tails = new Map<number, TailState>();
    for (const streamId of this.#batchLogs.keys()) {
      const fold = this.#folds.get(streamId);
      if (fold !== undefined) tails.set(streamId, fold.state());
    }
    const before = this.#uploading;
    const source = { wal: this.#registration, from: this.uploadedNumber, to, segments: this.#batch, tails, before };
    this.#uploading = this.#deps.uploader.upload(source, this.#signal);
    // A failure is reported when the next upload, or `finish`, awaits this one.
    this.#uploading.catch(() => {});
    this.uploadedNumber = to;
    this.#batch = [];
    this.#batchBytes = 0;
    this.#batchCloses = 0;
    this.#batchLogs = new Map();
    await before;
  }
}

/** After `--accept-missing` has discarded a lost WAL, a stream can resume at a higher offset. The entry's base shows this. */
function resumesAfterGap(fold: TailFold, base: TailState | null): boolean {
  return base !== null && base.changeNumber === fold.changeNumber && base.nextOffset > fold.nextOffset;
}
