/**
 * Recovery of a fenced registration: its WAL gets an end, what lies below is replayed into the log cache
 * and uploaded, and the registration is ended, with the recoverer as the heir of its streams.
 *
 * A WAL that is longer than the backlog of a node can be is uploaded batch by batch instead, and not cached: such a one is
 * found where the database is older than the WAL, as behind a backup.
 *
 * Everything here can be repeated from any point, by this node or another: the replay always begins at
 * the position of the fence, the upload at the present committed position, and the end is refused while
 * that is not the last number (DESIGN 6; FAULTS W6).
 */
import { sleep } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { WalTrimmer } from "../gc/wal-trimmer.ts";
import { type CachedSegment, type LogCache, LogEntry } from "../log-cache/log-cache.ts";
import { emptyTailState } from "../records/tail-state-format.ts";
import { CLOSES_PER_COMMIT_MAX } from "../upload/limits.ts";
import { decodeWalEntry, type WalEntry } from "../wal/entry.ts";
import { WalSegment } from "../wal/segment.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";
import { ALL_NUMBERS, type WalStore } from "../wal/wal-store.ts";
import { type BatchReplayComponents, replayInBatches } from "./batch-replay.ts";
import { inspectWal, type ReplayedSegment, type TakenWal, type TakeoverOptions, takeOverWal } from "./wal-takeover.ts";

export interface RecoveryComponents extends BatchReplayComponents {
  readonly random: Random;
  readonly log: Logger;
  readonly wal: WalStore;
  readonly cache: LogCache;
  /** Memory that what is not uploaded may take. */
  readonly backlogBytesMax: number;
  readonly trimmer: WalTrimmer;
  /** See `TakeoverOptions`. */
  readonly toldNumber: (victim: RegistrationName) => Promise<number | null>;
  /** See `TakeoverOptions`. */
  readonly onOutrun?: TakeoverOptions["onOutrun"];
  /** Aborts when the node stops. */
  readonly signal: AbortSignal;
  /** What is replayed waits in the log cache for a store that does not take it. */
  readonly onUploadFailed?: () => Promise<void>;
  /** Told of each step. */
  readonly report: (progress: RecoveryProgress) => void;
}

/** Progress, for `/ready`. */
export interface RecoveryProgress {
  readonly victim: RegistrationName;
  /** `survey`: all that is there is read and checked, before any of it is replayed. */
  readonly step: "survey" | "replay" | "upload" | "end" | "done";
  /** Surveyed so far, and from the replay on replayed so far. */
  readonly segments: number;
  readonly bytes: number;
}

export class Recovery {
  readonly #components: RecoveryComponents;
  readonly #victim: RegistrationName;
  /** Segments in the log cache: a replay that broke off goes on behind them, for none may come there twice. */
  readonly #replayed: CachedSegment[] = [];
  /** Segments behind which a commit ends, as it closes enough streams; and streams closed behind the last of them. */
  readonly #cuts: number[] = [];
  #closeCount = 0;
  /** What the WAL holds survives a power cut, so that readers may see it. */
  #isPersisted = false;
  /** Where the WAL ended when it was replayed to its end; null before. */
  #lastNumber: number | null = null;
  /** Monotonic time at which its tombstone was first known to be there. */
  #tombstoneMs: number | null = null;
  #replayedBytes = 0;
  #progress: RecoveryProgress;

  constructor(components: RecoveryComponents, victim: RegistrationName) {
    this.#components = components;
    this.#victim = victim;
    this.#progress = { victim, step: "survey", segments: 0, bytes: 0 };
  }

  /**
   * Replays without ending anything: for a start that cannot write yet, whose readers are shown what is replayed.
   * Valid only while the WAL is certainly not written by others (its directory's lock is held).
   */
  async inspect(position: number): Promise<void> {
    const { wal, clock, random, signal } = this.#components;
    // Also what was replayed to be uploaded, and is not: until then it may be in memory only.
    if (!this.#isPersisted) await wal.persist(this.#victim);
    this.#isPersisted = true;
    // A late commit may have passed a replay that broke off: the tails are then those of the data objects.
    for (const cached of this.#replayed) cached.isUploaded ||= cached.number <= position;
    if (this.#lastNumber !== null) return;
    const onSurveyed = this.#count("survey");
    const seen = await inspectWal({ store: wal, clock, random, registration: this.#victim, position, onSurveyed, signal });
    if (this.#isLong(seen)) {
      const what = `the WAL of ${formatRegistration(this.#victim)} takes ${seen.cacheCostBytes} bytes of memory`;
      throw unavailable(`${what}, the limit is ${this.#components.backlogBytesMax}: its streams can be read once it is uploaded`);
    }
    await this.#replay(seen);
  }

  /**
   * Ends the WAL, uploads what is not uploaded, ends the registration in favour of `self`, no sooner than `endMs` behind
   * its tombstone: 0 where its process is certainly dead, and so answers nothing more.
   */
  async run(self: RegistrationName, endMs = 0): Promise<void> {
    const { wal, clock, random, trimmer, log, signal, onOutrun } = this.#components;
    const registration = this.#victim;
    const position = this.#entry().fencedNumber;
    if (position === null)
      throw new PicoError("internal", `registration ${formatRegistration(registration)} is recovered before it is fenced`);
    const toldNumber = await this.#components.toldNumber(registration);
    const onSurveyed = this.#count("survey");
    const options = { store: wal, clock, random, registration, position, toldNumber, onSurveyed, onOutrun, signal };
    const taken = await takeOverWal({ ...options, log, takenBy: self });
    this.#tombstoneMs ??= clock.monotonicMs();
    const lastNumber = this.#isLong(taken) ? await this.#uploadInBatches(taken) : await this.#uploadAtOnce(taken);
    this.#tell({ step: "end" });
    if (endMs > 0) await sleep(clock, this.#tombstoneMs + endMs - clock.monotonicMs(), signal);
    await this.#end(lastNumber, self);
    this.letGo();
    this.#tell({ step: "done" });
    log.info("recovered a registration", {
      registration: formatRegistration(registration),
      segments: this.#progress.segments,
      bytes: this.#progress.bytes,
    });
    // Its tombstone stays.
    trimmer.want(registration, ALL_NUMBERS);
  }

  /** The registration has ended, by whichever node: what is cached of it is in data objects, and keeps nothing else in memory. */
  letGo(): void {
    const { cache, metadata } = this.#components;
    for (const cached of this.#replayed) cached.isUploaded = true;
    // What is left of a stream that the state does not know is in no data object. A database that is older than the WAL gives the
    // stream's id out again, and the next one to have it must not find this log.
    for (const { streamId, last } of cache.logs()) {
      if (last?.cached.isUploaded === true && metadata.view.streamById(streamId) === null) cache.forgetLog(streamId);
    }
    cache.evict();
  }

  /** Longer than what a node leaves behind that dies on this database. */
  #isLong({ cacheCostBytes }: TakenWal): boolean {
    return cacheCostBytes > this.#components.backlogBytesMax;
  }

  /** Resolves with the number up to which all is committed then. */
  async #uploadInBatches(taken: TakenWal): Promise<number> {
    const { signal } = this.#components;
    const replayed = await replayInBatches(this.#components, this.#victim, taken, { signal, onReplayed: this.#count("upload") });
    return replayed.lastNumber;
  }

  /** The same. */
  async #uploadAtOnce(taken: TakenWal): Promise<number> {
    const { uploader, onUploadFailed: onFailed, signal } = this.#components;
    if (this.#lastNumber === null) await this.#replay(taken);
    this.#assertSame(taken);
    const from = this.#entry().committedNumber;
    for (const cached of this.#replayed) cached.isUploaded = cached.number <= from;
    this.#tellReplayed("upload");
    // Below the committed position where a power cut took from a local disk what an earlier recovery had uploaded.
    const lastNumber = Math.max(taken.lastNumber, from);
    for (const to of [...this.#cuts, lastNumber]) {
      const { committedNumber } = this.#entry();
      if (to <= committedNumber) continue;
      const segments = this.#replayed.filter(({ number }) => number > committedNumber && number <= to);
      const source = { wal: this.#victim, from: committedNumber, to, segments };
      await uploader.upload(onFailed === undefined ? source : { ...source, onFailed }, signal);
    }
    return lastNumber;
  }

  #entry(): RegistrationEntry {
    const entry = this.#components.metadata.view.registration(this.#victim);
    if (entry === null)
      throw new PicoError("corrupt", `registration ${formatRegistration(this.#victim)} is not known`, { where: "metadata" });
    return entry;
  }

  #tell(change: Partial<RecoveryProgress>): void {
    this.#progress = { ...this.#progress, ...change };
    this.#components.report(this.#progress);
  }

  /** Begins the step; to be called with the size of each segment. */
  #count(step: "survey" | "upload"): (bytes: number) => void {
    this.#tell({ step, segments: 0, bytes: 0 });
    return (bytes) => this.#tell({ segments: this.#progress.segments + 1, bytes: this.#progress.bytes + bytes });
  }

  #tellReplayed(step: "replay" | "upload"): void {
    this.#tell({ step, segments: this.#replayed.length, bytes: this.#replayedBytes });
  }

  async #replay(taken: TakenWal): Promise<void> {
    this.#tellReplayed("replay");
    let position: number | null = null;
    for await (const segment of taken.segments()) {
      position ??= segment.number - 1;
      if (segment.number <= (this.#replayed.at(-1)?.number ?? 0)) continue;
      this.#replayed.push(this.#cache(segment, position));
      this.#replayedBytes += segment.bytes.length;
      this.#tellReplayed("replay");
    }
    this.#lastNumber = taken.lastNumber;
  }

  /** What was inspected before the takeover must be what the takeover found, unless a late commit has gone beyond all of it. */
  #assertSame(taken: TakenWal): void {
    if (taken.lastNumber === Math.max(this.#lastNumber ?? 0, this.#entry().fencedNumber ?? 0)) return;
    const where = `WAL ${formatRegistration(this.#victim)}`;
    throw new PicoError(
      "corrupt",
      `${where} ended at ${this.#lastNumber} when it was read, and at ${taken.lastNumber} when it was taken over`,
      { where },
    );
  }

  /** Adds a replayed segment's entries to the log cache; they are durable. The replay began behind `position`. */
  #cache({ number, bytes }: ReplayedSegment, position: number): CachedSegment {
    const { cache, clock } = this.#components;
    const cached = cache.addSegment(this.#victim, WalSegment.stored(number, bytes), clock.monotonicMs());
    const what = describeSegment(this.#victim, number);
    for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; ) {
      const entry = decodeWalEntry(bytes, at, what);
      this.#cacheEntry(cached, entry, position, what);
      if (entry.closes) this.#closeCount += 1;
      at = entry.end;
    }
    if (this.#closeCount >= CLOSES_PER_COMMIT_MAX) {
      this.#cuts.push(number);
      this.#closeCount = 0;
    }
    return cached;
  }

  #cacheEntry(cached: CachedSegment, entry: WalEntry, position: number, what: string): void {
    const { cache } = this.#components;
    const cachedLog = cache.log(entry.streamId);
    const last = cachedLog?.last?.cached;
    // That of an earlier life may end below this entry, which then has the stream's state. So may that of a replay which broke off
    // before a late commit moved the position.
    const known = last?.wal === this.#victim && last.number > position ? cachedLog : undefined;
    if (known === undefined && entry.base === null) {
      throw new PicoError("corrupt", `${what}: stream ${entry.streamId} appears without its tail state`, { where: what });
    }
    // Behind a log that was lost and given up a stream may go on at a higher offset than it ended: its state says so.
    const isContinued = known !== undefined && known.durableChangeNumber !== entry.base?.changeNumber;
    const log = isContinued ? known : cache.openLog(entry.streamId, entry.base ?? emptyTailState());
    if (log.durableOffset !== entry.baseOffset || log.durableChangeNumber + 1 !== entry.changeNumber) {
      const found = `offset ${entry.baseOffset}, change ${entry.changeNumber}`;
      const expected = `offset ${log.durableOffset}, change ${log.durableChangeNumber + 1}`;
      throw new PicoError("corrupt", `${what}: stream ${entry.streamId} goes on at ${found} instead of ${expected}`, { where: what });
    }
    const { start, end, changeNumber, baseOffset, nextOffset, batch } = entry;
    cache.addEntry(cached, new LogEntry(log, cached, start, end, changeNumber, baseOffset, nextOffset, batch?.start ?? -1, null));
    log.durableOffset = nextOffset;
    log.durableChangeNumber = changeNumber;
  }

  async #end(lastNumber: number, heir: RegistrationName): Promise<void> {
    const outcome = await this.#components.metadata.propose({ type: "end", victim: this.#victim, lastNumber, heir }).outcome;
    if (!outcome.applied && outcome.code !== "already_ended") {
      throw new PicoError("fenced_node", `the end of registration ${formatRegistration(this.#victim)} was refused (${outcome.code})`, {});
    }
  }
}
