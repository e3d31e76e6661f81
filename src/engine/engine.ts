/**
 * The engine of one registration: appends through the WAL, reads through the caches. What the WAL holds goes
 * to data objects in `engine/upload/loop.ts`, and from the WAL in `wal-trimmer.ts`.
 *
 * ```
 *  append ─▶ open WAL segment ─▶ durable ─▶ completion
 *                 │
 *             log cache ─▶ upload (a whole prefix of the WAL) ─▶ commit ─▶ WAL trimmed
 * ```
 *
 * Invariants:
 * - A completion is called with null only when its entry's segment and all below are durable, in order.
 * - The first entry of a stream behind each upload cut carries the stream's whole tail state.
 * - The WAL is trimmed up to the applied commit, never further.
 * - Bytes not yet uploaded are bounded: beyond, and while the WAL is stalled, appends are refused.
 */
import { assert } from "../lib/assert.ts";
import type { Clock } from "../lib/clock.ts";
import { NEVER_SENT, type SentAt } from "../lib/clock-reading.ts";
import { isPicoError, messageOf, PicoError } from "../lib/errors.ts";
import type { RegistrationName } from "../lib/identity/registration.ts";
import { STORE_CALM_MS } from "../lib/limits.ts";
import type { Random } from "../lib/random.ts";
import { DurationHistogram } from "../lib/telemetry/duration-histogram.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { LoopFigures } from "../lib/telemetry/loop-stats.ts";
import { OutageLog } from "../lib/telemetry/outage-log.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import type { StreamEntry } from "../metadata/state/entries.ts";
import type { RemovalGate } from "./gc/delete-guard.ts";
import { WalTrimmer } from "./gc/wal-trimmer.ts";
import { Backlog } from "./log-cache/backlog.ts";
import { type CachedSegment, type EntryCompletion, LogCache, LogEntry, type StreamLog } from "./log-cache/log-cache.ts";
import { UndurableSegments } from "./log-cache/pending-segments.ts";
import type { DataObjectReaders } from "./read/object-reader.ts";
import type { PageBuilder } from "./read/page-builder.ts";
import { KeptPages } from "./read/page-cache.ts";
import { findStreamHoldings, type StreamHoldings } from "./read/stream-objects.ts";
import { type PageBounds, StreamReader } from "./read/stream-reader.ts";
import type { TailFold } from "./records/tail-fold.ts";
import type { TailState } from "./records/tail-state.ts";
import { UploadLoop } from "./upload/loop.ts";
import type { Uploader, UploadFigures } from "./upload/uploader.ts";
import { type EncodedEntry, encodeAppend, type StreamAppend } from "./wal/append-entries.ts";
import { STALL_ANSWER_MS } from "./wal/limits.ts";
import type { WalSegment } from "./wal/segment.ts";
import { ALL_NUMBERS, type WalStore } from "./wal/wal-store.ts";
import { type WalFigures, WalWriter } from "./wal/writer.ts";

export interface EngineSettings {
  readonly clusterId: string;
  /** Memory that entries not yet uploaded take; beyond, appends are refused. More rides out a longer outage of the store, and lengthens a restart. */
  readonly backlogBytesMax: number;
  /** A batch seals at this size. */
  readonly segmentBytes: number;
  /** An idle WAL waits this long for company: fewer store requests for a slower lone append. */
  readonly lingerMs: number;
  /** Entry bytes that start an upload. */
  readonly uploadBytes: number;
  /** Segments that start an upload; 0: no such trigger. Bounds the list that a replay reads. */
  readonly uploadSegments: number;
  /** Age of the oldest entry that starts an upload; 0: no such trigger. */
  readonly uploadIntervalMs: number;
  readonly logCacheBytes: number;
}

export interface EngineComponents {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly wal: WalStore;
  readonly readers: DataObjectReaders;
  readonly uploader: Uploader;
  readonly gate: RemovalGate;
  /** Whether this node cleans up behind ended registrations of other nodes. */
  readonly isCleaner: () => boolean;
  readonly settings: EngineSettings;
  /** The registration can write no more: it is fenced, or its WAL failed. The node stops. */
  readonly onFatal: (error: PicoError) => void;
}

/** What the engine has to do and has done, for operators. */
export interface EngineFigures {
  /** Bytes of entries that no data object holds yet, and the memory that these take; appends are refused where that reaches `backlogBytesMax`. */
  readonly backlogBytes: number;
  readonly backlogCostBytes: number;
  readonly backlogBytesMax: number;
  /** Age of the oldest entry behind the last upload's cut; null: there is none. */
  readonly oldestPendingAgeMs: number | null;
  /** Appends are refused: the WAL takes none, or the backlog is full. */
  readonly isStalled: boolean;
  readonly wal: WalFigures;
  readonly uploads: UploadFigures;
}

/** Of an engine that has not started. */
const NO_WAL: WalFigures = { segmentCount: 0, segmentBytes: 0, inFlightCount: 0, undurableBytes: 0, flushes: new DurationHistogram() };

export class Engine {
  readonly cache: LogCache;
  readonly keptPages = new KeptPages();
  readonly trimmer: WalTrimmer;
  readonly #reader: StreamReader;
  readonly #components: EngineComponents;
  #registration: RegistrationName | null = null;
  #writer: WalWriter | null = null;
  /** Monotonic time of the start. */
  #startedMs = 0;
  readonly #undurable: UndurableSegments;
  #newest: CachedSegment | null = null;
  readonly #backlog: Backlog;
  #uploads: UploadLoop | null = null;
  /** Of the WAL. */
  readonly #outage: OutageLog;
  /** Of the backlog. */
  readonly #fullness: OutageLog;
  #failure: PicoError | null = null;
  #isStopping = false;
  readonly #aborted = new AbortController();

  constructor(components: EngineComponents) {
    this.#components = components;
    this.cache = new LogCache(components.settings.logCacheBytes);
    this.#reader = new StreamReader(this.cache, components.metadata, components.readers);
    const { clock, log, metadata, wal, gate, isCleaner, settings } = components;
    this.#undurable = new UndurableSegments(log);
    this.#backlog = new Backlog(settings.backlogBytesMax, settings.uploadBytes);
    // A broken invariant, or a marker of another database: nothing may go on.
    const onFatal = (error: unknown) => this.#fail(isPicoError(error) ? error : new PicoError("internal", messageOf(error), {}, error));
    this.#outage = new OutageLog({
      clock,
      log,
      begun: "the write-ahead log takes no writes: appends are refused, and what it was given is tried again until it does",
      over: "the write-ahead log takes writes again",
      fields: { wal: wal.description },
      calmMs: 0,
    });
    this.#fullness = new OutageLog({
      clock,
      log,
      begun: "what waits for upload fills its memory (`maxUnflushedBytes` of `--wal`): appends are refused until some of it is committed",
      over: "what waited for upload is committed: appends are taken again",
      fields: {},
      calmMs: STORE_CALM_MS,
    });
    this.trimmer = new WalTrimmer({ clock, log, metadata, wal, gate, isCleaner, onFatal });
  }

  /** WAL position of this registration up to which everything is in data objects. */
  get committedNumber(): number {
    return this.#uploads?.committedNumber ?? 0;
  }

  /** Appends can be taken, as far as the WAL does. */
  get isStarted(): boolean {
    return this.#writer !== null;
  }

  /** How long ago it started; 0 before. */
  get uptimeMs(): number {
    return this.isStarted ? this.#components.clock.monotonicMs() - this.#startedMs : 0;
  }

  get durableNumber(): number {
    return this.#writer?.durableNumber ?? 0;
  }

  /** Entry bytes not yet uploaded. */
  get backlogBytes(): number {
    return this.#backlog.bytes;
  }

  get figures(): EngineFigures {
    const { clock, uploader } = this.#components;
    const oldestPendingMs = this.#uploads?.oldestPendingMs ?? null;
    return {
      backlogBytes: this.#backlog.bytes,
      backlogBytesMax: this.#backlog.costBytesMax,
      backlogCostBytes: this.#backlog.costBytes,
      oldestPendingAgeMs: oldestPendingMs === null ? null : clock.monotonicMs() - oldestPendingMs,
      isStalled: this.isStarted && (this.isStalled || this.#backlog.isFull),
      wal: this.#writer?.figures ?? NO_WAL,
      uploads: uploader.figures,
    };
  }

  /** The loop that uploads (each look at what there is to upload is a success, an upload once it is committed), and that which trims. */
  get loops(): readonly LoopFigures[] {
    return [this.#components.uploader.record, this.trimmer.record];
  }

  /** The WAL is being retried: appends are refused meanwhile. */
  get isStalled(): boolean {
    return this.#writer?.isStalled ?? true;
  }

  /** Appends are taken, and what they bring can be uploaded: a stream that comes here is served, and can leave again. */
  get isHealthy(): boolean {
    return !this.isStalled && !this.#backlog.isFull && !this.#components.uploader.isFailing;
  }

  /** Why nothing more becomes durable; null while the engine lives. */
  get failure(): PicoError | null {
    return this.#failure;
  }

  /** When this registration was certainly not fenced, as its own WAL tells. */
  get provenAt(): SentAt {
    return this.#writer?.provenAt ?? NEVER_SENT;
  }

  /** Proves it anew by a segment of the WAL, outside of the bound of the backlog. Rejects where there is no proof to be had. */
  prove(): Promise<void> {
    return this.#writer?.prove() ?? Promise.reject(refused("the node cannot take appends"));
  }

  /** Begins to take appends under `registration`, whose WAL is empty. */
  async start(registration: RegistrationName): Promise<void> {
    const { wal, clock, random, uploader, metadata, settings } = this.#components;
    const entry = metadata.view.registration(registration);
    assert(entry !== null, "who writes a WAL is registered");
    await wal.begin(registration);
    this.#registration = registration;
    const writer = new WalWriter({
      store: wal,
      registration,
      clock,
      random,
      segmentBytes: settings.segmentBytes,
      lingerMs: settings.lingerMs,
      fenceableMs: entry.failoverTimeoutMs,
      lastHeartbeat: () => metadata.lastHeartbeat,
      onDurable: (segment) => this.#segmentDurable(segment),
      onRetry: (error) => {
        this.#outage.failed(error);
        if (wal.kind === "local" && isPicoError(error, "storage_full")) this.#uploads?.noteFull();
      },
      onFenced: (error) => this.#fail(error),
      onFailed: (error) => this.#fail(error),
    });
    this.#writer = writer;
    this.#startedMs = clock.monotonicMs();
    this.#uploads = new UploadLoop({
      clock,
      registration,
      writer,
      cache: this.cache,
      uploader,
      trimmer: this.trimmer,
      uploadSegments: settings.uploadSegments,
      uploadIntervalMs: settings.uploadIntervalMs,
      signal: this.#aborted.signal,
      onLook: () => this.#look(),
      onUploaded: (segments) => {
        this.#backlog.remove(segments);
        if (!this.#backlog.isFull) this.#fullness.succeeded();
      },
      onFailed: (error) => this.#fail(error),
    });
    this.#uploads.start();
    this.trimmer.start();
  }

  /** After the registration's end: its segments serve nobody any more. What cannot be removed now is left-over, and harmless. */
  async removeWal(registration: RegistrationName): Promise<void> {
    const { wal, metadata } = this.#components;
    // A life that never wrote has left nothing, except for its files on local disk.
    if (wal.kind !== "local" && metadata.view.registration(registration)?.committedNumber === 0) return;
    this.trimmer.want(registration, ALL_NUMBERS);
    try {
      await this.trimmer.trimNow();
    } catch (error) {
      this.#components.log.warn("the WAL of an ended registration could not be removed", { error });
    }
  }

  /** Uploads everything and ends the WAL. Resolves with its last number, all of it committed. */
  async stop(): Promise<number> {
    const writer = this.#writer;
    if (writer === null) return 0;
    await writer.stop();
    this.#isStopping = true;
    await this.#uploads?.stop();
    this.#fullness.stop();
    if (this.#failure !== null) throw this.#failure;
    await this.trimmer.stop();
    return writer.sealedNumber;
  }

  /** Gives up at once, as a crash would. */
  abandon(): void {
    this.#isStopping = true;
    this.#fail(new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 }));
  }

  /** The stream's cached entries. Where nothing is cached, `tail` is its tail state, all of it durable. */
  openLog(streamId: number, tail: TailState): StreamLog {
    return this.cache.openLog(streamId, tail);
  }

  releaseLog(log: StreamLog): void {
    this.cache.dropLogIfIdle(log);
  }

  /** Number of the segment, in this registration's WAL, of the last entry of a stream that is cached; 0 where there is none. */
  lastNumberOf(streamId: number): number {
    return this.cache.log(streamId)?.lastNumber ?? 0;
  }

  /** Another node goes on with the stream, all of whose entries are committed. */
  forgetLog(streamId: number): void {
    this.cache.forgetLog(streamId);
  }

  /**
   * Time of the next entry behind `tail`: the database's, so that all who own the stream one after the other go by one clock, and
   * never below that of the last record.
   */
  nextTimestampMs(tail: TailFold): number {
    return Math.max(this.#components.metadata.databaseNowMs(), tail.lastTimestampMs);
  }

  /**
   * Writes one append after `tail`, which it advances. `completion` is called with null when the append is
   * durable, or with the error when it never will be. While the WAL is stalled it may be called before
   * that with `durability`, so that nobody waits for long: whether the entry is durable is open then.
   * Throws `unavailable` where the node cannot take it now; then nothing happened. An entry that does not follow
   * what is cached of the stream breaks an invariant, and ends the engine before it is written.
   */
  append(log: StreamLog, tail: TailFold, append: StreamAppend, completion: EntryCompletion): void {
    const writer = this.#openWriter();
    const needsBase = log.lastNumber <= (this.#uploads?.cutNumber ?? 0);
    let encoded: readonly EncodedEntry[] = [];
    // `at` may differ from where the entries were encoded: an append that overfills a segment moves into the next.
    const { segment, start: at } = writer.append((out) => {
      encoded = encodeAppend(out, log.streamId, tail, needsBase, append);
    });
    try {
      const cached = this.#cachedSegment(segment);
      const last = encoded.at(-1)?.head;
      for (const { head, start, end, batchStart } of encoded) {
        const { changeNumber, baseOffset, nextOffset } = head;
        const batchAt = batchStart === null ? -1 : at + batchStart;
        const onDurable = head === last ? completion : null;
        const entry = new LogEntry(log, cached, at + start, at + end, changeNumber, baseOffset, nextOffset, batchAt, onDurable);
        this.cache.addEntry(cached, entry);
        tail.apply(head);
        this.#backlog.add(entry);
      }
      log.lastNumber = segment.number;
    } catch (error) {
      // The WAL has an entry that memory has not: the next one would take its place. Nothing more is written.
      this.#fail(new PicoError("internal", `an entry of stream ${log.streamId} does not fit: ${messageOf(error)}`, {}, error));
      throw error;
    }
    this.#uploads?.noteEntry(append.closes);
    if (this.#backlog.isUploadDue) this.#uploads?.want();
  }

  /** The page of a stream; at once where the log cache holds it. */
  read(entry: StreamEntry, bounds: PageBounds): PageBuilder | Promise<PageBuilder> {
    return this.#reader.read(entry, bounds);
  }

  /**
   * The newest tail state of a stream that has no session: from the log cache where that holds entries
   * not yet uploaded, else from the data objects. Null where nothing of the stream was ever written.
   */
  async tailState(streamId: number): Promise<TailState | null> {
    return this.cache.pendingTailState(streamId) ?? (await this.#reader.readTailState(streamId));
  }

  /** The newest tail state in a data object, whoever owns the stream; null where nothing of it was ever uploaded. */
  committedTailState(streamId: number): Promise<TailState | null> {
    return this.#reader.readTailState(streamId);
  }

  /** Which data objects hold the stream, for operators; opens nothing. */
  holdings(streamId: number, holdingsMax: number): Promise<StreamHoldings> {
    const { metadata, readers } = this.#components;
    return findStreamHoldings(metadata, readers, streamId, holdingsMax);
  }

  /** Timestamp of the record at `offset`, which must be readable; ms since 1970. */
  async timestampAt(entry: StreamEntry, offset: number): Promise<number> {
    const page = await this.#reader.read(entry, { from: offset, end: offset + 1, recordsMax: 1, bytesMax: 1 });
    const [slice] = page.slices;
    assert(slice !== undefined, "a page begins with the record asked for");
    return slice.batch.cursorAt(offset).timestampMs;
  }

  /** No upload passes the stream's entries before `decided` settles: its create is on the way. */
  holdUpload(streamId: number, decided: Promise<unknown>): void {
    this.#components.uploader.hold(streamId, decided);
  }

  /** Uploads what the WAL holds now and resolves when it is committed. */
  async uploadNow(): Promise<void> {
    const isCommitted = await this.#uploads?.uploadNow();
    if (isCommitted === false && this.#failure !== null) throw this.#failure;
  }

  #openWriter(): WalWriter {
    const writer = this.#writer;
    if (this.#failure !== null || writer === null) throw refused("the node cannot take appends");
    if (writer.isStalled) throw refused("the write-ahead log is not accepting writes");
    if (this.#backlog.isFull) {
      const { costBytes, costBytesMax } = this.#backlog;
      const refusal = refused(`${costBytes} bytes of memory wait for upload, the limit is ${costBytesMax}`);
      this.#fullness.failed(refusal);
      throw refusal;
    }
    return writer;
  }

  #cachedSegment(segment: WalSegment): CachedSegment {
    if (this.#newest?.segment === segment) return this.#newest;
    assert(this.#registration !== null, "a writer has a registration");
    const cached = this.cache.addSegment(this.#registration, segment, this.#components.clock.monotonicMs());
    this.#newest = cached;
    this.#undurable.add(cached);
    return cached;
  }

  #segmentDurable(segment: WalSegment): void {
    this.#tellIfOver();
    this.#undurable.settle(segment.number);
    this.#uploads?.noteDurable(segment.number);
  }

  #look(): void {
    // The answer that ends a silence comes while the writer still counts it, and no other may follow.
    this.#tellIfOver();
    if (this.#writer?.isStalled !== true) return;
    // No attempt has failed: the first one has no answer yet.
    if (this.#outage.failures === 0) this.#outage.failed(silent());
    this.#undurable.answerLate(this.#components.clock.monotonicMs() - STALL_ANSWER_MS, stalled());
  }

  #tellIfOver(): void {
    if (this.#outage.failures > 0 && !this.isStalled) this.#outage.succeeded();
  }

  #fail(error: PicoError): void {
    if (this.#failure !== null) return;
    this.#failure = error;
    this.#undurable.fail(notDurable(error));
    this.#aborted.abort();
    this.#outage.stop();
    this.#fullness.stop();
    this.#writer?.abandon();
    void this.trimmer.stop();
    if (!this.#isStopping) this.#components.onFatal(error);
  }
}

function stalled(): PicoError {
  return new PicoError("durability", "the write-ahead log does not take writes: whether the append will be durable is open");
}

function silent(): PicoError {
  return new PicoError("unknown_outcome", `a write has had no answer for ${STALL_ANSWER_MS / 1000} s`);
}

/** What those are told who wait for durability that `failure` has made impossible. */
export function notDurable(failure: PicoError): PicoError {
  return new PicoError("durability", `the append could not be made durable: ${failure.message}`, {}, failure);
}

function refused(reason: string): PicoError {
  return new PicoError("unavailable", `${reason}; try again`, { retryAfterSeconds: 1 });
}
