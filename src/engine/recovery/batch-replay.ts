/**
 * Replays a fenced WAL into data objects, uploading it in batches as it is read.
 *
 * It bypasses the node's log cache. A WAL of any length needs memory only for its streams' tail states and two batches: one is
 * read while the other is uploaded. Long steps yield to appends and reads.
 *
 * It can be retried after a failure at any point. The replay starts at the position of the fence, where the tail states
 * are, and the upload starts at the current committed position.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { WalInterval } from "../log-cache/interval.ts";
import { LogCache } from "../log-cache/log-cache.ts";
import { stopping } from "../objects/put.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { CLOSES_PER_COMMIT_MAX } from "../upload/loop.ts";
import type { Uploader } from "../upload/uploader.ts";
import { decodeWalEntry, type WalEntry } from "../wal/entry.ts";
import { WalSegment } from "../wal/segment.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";
import type { HoleBridge } from "./hole-bridge.ts";
import { replayFoldOf } from "./replay-fold.ts";
import type { ReplayedSegment, TakenWal } from "./wal-takeover.ts";

export interface BatchReplayDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly uploader: Pick<Uploader, "upload">;
  /** Segment bytes per upload. */
  readonly batchBytes: number;
}

/** Returns the tail state in the data objects, or null if they have none. */
export type CommittedTail = (streamId: number) => Promise<TailState | null>;

export interface BatchReplayOptions {
  readonly signal: AbortSignal;
  /** Called with the size of each segment that was replayed. */
  readonly onReplayed: (bytes: number) => void;
  /** Required if the replay starts after the position of the fence, so that a stream's first entry may lack its tail state. */
  readonly committedTail?: CommittedTail;
  /** Required if the WAL has holes. */
  readonly bridge?: HoleBridge | undefined;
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
  { signal, onReplayed, bridge, committedTail }: BatchReplayOptions,
): Promise<ReplayedWal> {
  assert(taken.holes.length === 0 || bridge !== undefined, "a WAL with holes is replayed through a bridge");
  const replay = new BatchReplay(deps, registration, signal);
  try {
    for await (const segment of taken.segments()) {
      if (signal.aborted) throw stopping();
      await (bridge === undefined ? replay.take(segment, committedTail) : replay.takeBridged(segment, bridge));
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
  /** Indexes the segments until they are uploaded. */
  readonly #cache = new LogCache(0);
  /** Segments that have been read but are not being uploaded yet. */
  #batch: WalInterval;
  #batchBytes = 0;
  /** Number of streams that the batch closes. */
  #batchCloses = 0;

  constructor(deps: BatchReplayDeps, registration: RegistrationName, signal: AbortSignal) {
    this.#deps = deps;
    this.#registration = registration;
    this.#signal = signal;
    this.#batch = new WalInterval(registration);
    this.#slices = new TimeSlicer(deps.clock);
    const entry = deps.metadata.view.registration(registration);
    if (entry === null) throw new PicoError("internal", `registration ${formatRegistration(registration)} is not known`);
    this.uploadedNumber = entry.committedNumber;
  }

  get streamIds(): readonly number[] {
    return [...this.#folds.keys()];
  }

  async take({ number, bytes }: ReplayedSegment, committedTail?: CommittedTail): Promise<void> {
    this.segmentCount += 1;
    this.byteCount += bytes.length;
    const isCommitted = number <= this.uploadedNumber;
    if (!isCommitted) this.#cache.addSegment(this.#batch, WalSegment.stored(number, bytes));
    const what = describeSegment(this.#registration, number);
    for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; ) {
      const entry = decodeWalEntry(bytes, at, what);
      if (committedTail !== undefined && entry.base === null && !this.#folds.has(entry.streamId)) {
        // A deleted stream has no tail state, and the upload leaves it out.
        if (this.#deps.metadata.view.streamById(entry.streamId) === null) {
          at = entry.end;
          continue;
        }
        const tail = await committedTail(entry.streamId);
        if (tail !== null) this.#folds.set(entry.streamId, new TailFold(tail));
      }
      const fold = this.#foldBefore(entry, what);
      if (isCommitted) fold.apply(entry);
      else this.#add(fold, entry);
      const pause = this.#slices.step(entry.end - at);
      at = entry.end;
      if (pause !== null) await pause;
    }
    if (!isCommitted) await this.#endSegment(number, bytes.length);
  }

  /** Like `take`, for a WAL with holes. */
  async takeBridged(segment: ReplayedSegment, bridge: HoleBridge): Promise<void> {
    const { number } = segment;
    this.segmentCount += 1;
    this.byteCount += segment.bytes.length;
    if (number <= this.uploadedNumber) return;
    const { bytes, entries } = await bridge.bridge(segment);
    this.#cache.addSegment(this.#batch, WalSegment.stored(number, bytes));
    const what = describeSegment(this.#registration, number);
    for (const entry of entries) {
      if (entry.base !== null) this.#folds.delete(entry.streamId);
      this.#add(this.#foldBefore(entry, what), entry);
      await this.#slices.step(entry.end - entry.start);
    }
    await this.#endSegment(number, bytes.length);
  }

  async #endSegment(number: number, sizeBytes: number): Promise<void> {
    this.#batchBytes += sizeBytes;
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

  #foldBefore(entry: WalEntry, what: string): TailFold {
    let fold = this.#folds.get(entry.streamId);
    if (fold === undefined || replacesFold(fold, entry.base)) {
      if (entry.base === null) {
        throw new PicoError("corrupt", `${what}: stream ${entry.streamId} appears without its tail state`, { where: what });
      }
      fold = replayFoldOf(this.#deps.metadata.view, entry.streamId, entry.base);
      this.#folds.set(entry.streamId, fold);
    }
    return fold;
  }

  #add(fold: TailFold, entry: WalEntry): void {
    const known = this.#cache.log(entry.streamId);
    const log = known?.nextOffset === entry.baseOffset ? known : this.#cache.openLog(entry.streamId, fold.state());
    this.#cache.addEntry(this.#batch, log, fold, entry, entry.batch?.start ?? null, entry.end);
    log.durableOffset = entry.nextOffset;
    log.durableChangeNumber = entry.changeNumber;
    log.durableTransactions = fold.transactions;
    if (entry.closes) this.#batchCloses += 1;
  }

  async #upload(to: number): Promise<void> {
    const batch = this.#batch;
    const before = this.#uploading;
    const source = { wal: this.#registration, from: this.uploadedNumber, to, segments: batch.segments, streams: batch.streams, before };
    this.#uploading = this.#deps.uploader.upload(source, this.#signal).then(() => batch.markUploaded());
    // A failure is reported when the next upload, or `finish`, awaits this one.
    this.#uploading.catch(() => {});
    this.uploadedNumber = to;
    this.#batch = new WalInterval(this.#registration);
    this.#batchBytes = 0;
    this.#batchCloses = 0;
    await before;
  }
}

/**
 * A base shows what no entry does: that the owner has forgotten producers, or that the stream resumes at a higher offset, after
 * `--accept-missing` has discarded a lost WAL.
 */
function replacesFold(fold: TailFold, base: TailState | null): boolean {
  return base !== null && base.changeNumber === fold.changeNumber && base.nextOffset >= fold.nextOffset;
}
