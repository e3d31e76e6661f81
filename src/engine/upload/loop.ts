/**
 * When a live registration uploads: at so many bytes, segments or closed streams, at an age of the oldest entry, and when
 * somebody asks. Each round takes everything that is in the WAL at its beginning. That is one cut, or several where more
 * streams were closed than one commit may close.
 *
 * A WAL on local disk that has filled its disk gets room only behind an upload, and a cut cannot be lowered. So what
 * such a WAL does not take is uploaded from memory with the rest of its cut. It goes into the WAL behind that all the same:
 * nothing is acknowledged, or counts as committed here, before.
 *
 * Invariants:
 * - Rounds follow each other; the committed position only grows.
 * - The first entry of a stream behind each cut carries the stream's whole tail state: a cut is known to
 *   whoever appends from the moment that the segment is sealed.
 */
import { assert } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { WalTrimmer } from "../gc/wal-trimmer.ts";
import type { CachedSegment, LogCache } from "../log-cache/log-cache.ts";
import type { WalWriter } from "../wal/writer.ts";
import { CLOSES_PER_COMMIT_MAX } from "./limits.ts";
import { UPLOAD_LOOK_MS, type Uploader, type UploadSource } from "./uploader.ts";

export interface UploadLoopOptions {
  readonly clock: Clock;
  readonly registration: RegistrationName;
  readonly writer: WalWriter;
  readonly cache: LogCache;
  readonly uploader: Uploader;
  readonly trimmer: WalTrimmer;
  /** Segments that start an upload; 0: no such trigger. */
  readonly uploadSegments: number;
  /** Age of the oldest entry that starts an upload; 0: no such trigger. */
  readonly uploadIntervalMs: number;
  /** Aborts when the engine fails or gives up. */
  readonly signal: AbortSignal;
  /** Called at each look, also while an upload is under way. */
  readonly onLook: () => void;
  /** The segments' entries are in data objects. */
  readonly onUploaded: (segments: readonly CachedSegment[]) => void;
  readonly onFailed: (error: PicoError) => void;
}

export class UploadLoop {
  readonly #options: UploadLoopOptions;
  #cutNumber = 0;
  /** Cuts that no round has taken yet. */
  #cuts: number[] = [];
  /** Streams closed behind the last cut. */
  #closeCount = 0;
  #committedNumber = 0;
  #oldestPendingMs: number | null = null;
  #running: Promise<void> | null = null;
  /** Settles at the end of the round under way, or of the next. */
  #round: Promise<void> = Promise.resolve();
  #isWanted = false;
  #isStopping = false;
  #endWait: (() => void) | null = null;
  /** Ends the wait of the round under way for the WAL. */
  #endDurableWait: (() => void) | null = null;
  /** Up to here everything is in data objects, be it in the WAL or not. */
  #uploadedNumber = 0;

  constructor(options: UploadLoopOptions) {
    this.#options = options;
  }

  /** Number of the last segment before the last cut. */
  get cutNumber(): number {
    return this.#cutNumber;
  }

  /** WAL position up to which everything is in data objects. */
  get committedNumber(): number {
    return this.#committedNumber;
  }

  /** Monotonic time of the oldest entry behind the last cut; null: there is none. */
  get oldestPendingMs(): number | null {
    return this.#oldestPendingMs;
  }

  start(): void {
    this.#running ??= this.#run();
    const { signal } = this.#options;
    signal.addEventListener("abort", () => this.want(), { once: true });
  }

  /** An entry went into the WAL, which may close its stream. */
  noteEntry(closes: boolean): void {
    this.#oldestPendingMs ??= this.#options.clock.monotonicMs();
    if (closes) this.#closeCount += 1;
    if (this.#closeCount < CLOSES_PER_COMMIT_MAX) return;
    this.#cut();
    this.want();
  }

  /** Also one without entries, as answers are proven by: only a commit lets it go. */
  noteDurable(number: number): void {
    const { uploadSegments } = this.#options;
    if (uploadSegments > 0 && number - this.#committedNumber >= uploadSegments) this.want();
  }

  /** Begins a round as soon as none is under way. */
  want(): void {
    this.#isWanted = true;
    this.#endWait?.();
  }

  /** The WAL has no room for a segment, which is offered to it again; nobody else can write there. */
  noteFull(): void {
    this.#endWait?.();
    this.#endDurableWait?.();
    if (this.#uploadedNumber > this.#committedNumber) this.#trimDurable();
  }

  /** Uploads what the WAL holds now. Resolves with true when it is committed, with false when the engine has ended before. */
  async uploadNow(): Promise<boolean> {
    const target = this.#options.writer.seal();
    this.want();
    while (this.#committedNumber < target && !this.#options.signal.aborted) await this.#round;
    return this.#committedNumber >= target;
  }

  /** Uploads everything and ends; the WAL takes nothing any more. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.want();
    await this.#running;
  }

  /** Round by round until the engine stops or fails. */
  async #run(): Promise<void> {
    const { signal, uploader, onFailed } = this.#options;
    while (!signal.aborted) {
      await this.#untilDue();
      if (signal.aborted) break;
      this.#isWanted = false;
      const isStopping = this.#isStopping;
      this.#round = this.#uploadOnce();
      try {
        await this.#looking(this.#round);
        uploader.record.succeeded();
      } catch (error) {
        onFailed(error instanceof PicoError ? error : new PicoError("internal", messageOf(error), {}, error));
        break;
      }
      if (isStopping) break;
    }
  }

  /** An upload may wait for the very segment that a stalled WAL does not take: those behind it are looked at meanwhile. */
  async #looking(upload: Promise<void>): Promise<void> {
    const { clock, onLook } = this.#options;
    const look = () => {
      onLook();
      timer = clock.schedule(UPLOAD_LOOK_MS, look);
    };
    let timer = clock.schedule(UPLOAD_LOOK_MS, look);
    try {
      await upload;
    } finally {
      timer.cancel();
    }
  }

  #untilDue(): Promise<void> {
    if (this.#isWanted) return Promise.resolve();
    const { clock, uploadIntervalMs, uploader, onLook } = this.#options;
    return new Promise((resolve) => {
      const waitMs = uploadIntervalMs > 0 ? Math.min(uploadIntervalMs, UPLOAD_LOOK_MS) : UPLOAD_LOOK_MS;
      const look = () => {
        onLook();
        uploader.record.succeeded();
        const ageMs = this.#oldestPendingMs === null ? 0 : clock.monotonicMs() - this.#oldestPendingMs;
        if (uploadIntervalMs > 0 && ageMs >= uploadIntervalMs) finish();
        else timer = clock.schedule(waitMs, look);
      };
      const finish = () => {
        timer.cancel();
        this.#endWait = null;
        resolve();
      };
      let timer = clock.schedule(waitMs, look);
      this.#endWait = finish;
    });
  }

  /** Ends an interval behind the last entry. */
  #cut(): void {
    const to = this.#options.writer.seal();
    this.#closeCount = 0;
    this.#oldestPendingMs = null;
    if (to === this.#cutNumber) return;
    this.#cutNumber = to;
    this.#cuts.push(to);
  }

  /** Everything that is in the WAL now. */
  async #uploadOnce(): Promise<void> {
    this.#cut();
    const cuts = this.#cuts;
    this.#cuts = [];
    for (const to of cuts) await this.#uploadUpTo(to);
  }

  async #uploadUpTo(to: number): Promise<void> {
    const { writer, registration, uploader, trimmer, cache, signal, onUploaded } = this.#options;
    const { promise: full, resolve } = Promise.withResolvers<void>();
    this.#endDurableWait = resolve;
    await Promise.race([writer.whenDurable(to), full]);
    const source: UploadSource = { wal: registration, from: this.#committedNumber, to, segments: this.#segmentsUpTo(to) };
    await uploader.upload(source, signal);
    assert(to > this.#committedNumber, "the committed position grows");
    this.#uploadedNumber = to;
    if (writer.durableNumber < to) this.#trimDurable();
    await writer.whenDurable(to);
    this.#committedNumber = to;
    for (const cached of source.segments) cached.isUploaded = true;
    onUploaded(source.segments);
    cache.evict();
    writer.setTrimPoint(to);
    trimmer.want(registration, to);
  }

  /** Makes room for the rest of a cut that is uploaded. */
  #trimDurable(): void {
    const { writer, trimmer, registration } = this.#options;
    trimmer.want(registration, Math.min(writer.durableNumber, this.#uploadedNumber));
  }

  #segmentsUpTo(to: number): readonly CachedSegment[] {
    const { cache, registration } = this.#options;
    const segments: CachedSegment[] = [];
    for (const cached of cache.pendingSegments()) {
      if (cached.wal === registration && cached.number <= to) segments.push(cached);
    }
    return segments;
  }
}
