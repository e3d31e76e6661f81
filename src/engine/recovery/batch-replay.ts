/**
 * Replays a WAL that has an end into data objects, batch by batch as it is read.
 *
 * Nothing of it goes into the log cache: a WAL of any length costs the bytes of two batches, of which one is read while
 * the other is uploaded, and the tail states of its streams; and what is long gives way to appends and reads.
 *
 * It can be repeated from any point: it begins at the position of the fence (the tail states are there), the upload at the
 * present committed position.
 */

import { WorkSlices } from "../../lib/async/time-slicer.ts";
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

export interface BatchReplayComponents {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly uploader: Uploader;
  /** Uploaded at a time. */
  readonly batchBytes: number;
}

export interface BatchReplayOptions {
  readonly signal: AbortSignal;
  /** Called with the size of each segment that was replayed. */
  readonly onReplayed: (bytes: number) => void;
}

export interface ReplayedWal {
  /** Everything up to here is committed, and nothing lies behind. */
  readonly lastNumber: number;
  readonly segments: number;
  readonly bytes: number;
  /** Those that it has entries of. */
  readonly streamIds: readonly number[];
}

/** Rejects with `corrupt` for damage, with `fenced_node` where a commit was refused, and with `unavailable` once `signal` aborts. */
export async function replayInBatches(
  components: BatchReplayComponents,
  victim: RegistrationName,
  taken: TakenWal,
  { signal, onReplayed }: BatchReplayOptions,
): Promise<ReplayedWal> {
  const replay = new BatchReplay(components, victim, signal);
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
  /** Everything up to here is in data objects, or in an upload. */
  uploadedNumber: number;
  /** The upload that was begun last. */
  #uploading: Promise<void> = Promise.resolve();
  readonly #components: BatchReplayComponents;
  readonly #victim: RegistrationName;
  readonly #signal: AbortSignal;
  readonly #slices: WorkSlices;
  readonly #folds = new Map<number, TailFold>();
  /** Read and not uploaded. */
  #batch: CachedSegment[] = [];
  #batchBytes = 0;
  /** Streams that it closes. */
  #batchCloses = 0;
  /** Streams with entries in the batch. */
  #batchLogs = new Map<number, StreamLog>();

  constructor(components: BatchReplayComponents, victim: RegistrationName, signal: AbortSignal) {
    this.#components = components;
    this.#victim = victim;
    this.#signal = signal;
    this.#slices = new WorkSlices(components.clock);
    const entry = components.metadata.view.registration(victim);
    if (entry === null) throw new PicoError("internal", `registration ${formatRegistration(victim)} is not known`);
    this.uploadedNumber = entry.committedNumber;
  }

  get streamIds(): readonly number[] {
    return [...this.#folds.keys()];
  }

  async take({ number, bytes }: ReplayedSegment): Promise<void> {
    this.segmentCount += 1;
    this.byteCount += bytes.length;
    const cached = new CachedSegment(this.#victim, WalSegment.stored(number, bytes), 0);
    const what = describeSegment(this.#victim, number);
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
    if (this.#batchBytes >= this.#components.batchBytes || this.#batchCloses >= CLOSES_PER_COMMIT_MAX) await this.#upload(number);
  }

  /** `lastNumber`: where the WAL ends. Resolves when everything up to there is committed. */
  async finish(lastNumber: number): Promise<void> {
    if (lastNumber > this.uploadedNumber) await this.#upload(lastNumber);
    await this.#uploading;
  }

  /** Resolves when nothing of it is under way any more, however that ended. */
  async settled(): Promise<void> {
    await this.#uploading.catch(() => {});
  }

  #fold(entry: WalEntry, what: string): void {
    let fold = this.#folds.get(entry.streamId);
    if (fold === undefined || isBehindLost(fold, entry.base)) {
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
    const source = { wal: this.#victim, from: this.uploadedNumber, to, segments: this.#batch, tails, before };
    this.#uploading = this.#components.uploader.upload(source, this.#signal);
    // Whoever waits for the next one, or for the end, hears of a failure.
    this.#uploading.catch(() => {});
    this.uploadedNumber = to;
    this.#batch = [];
    this.#batchBytes = 0;
    this.#batchCloses = 0;
    this.#batchLogs = new Map();
    await before;
  }
}

/** Behind a log that was lost and given up a stream may go on at a higher offset than it ended: its state says so. */
function isBehindLost(fold: TailFold, base: TailState | null): boolean {
  return base !== null && base.changeNumber === fold.changeNumber && base.nextOffset > fold.nextOffset;
}
