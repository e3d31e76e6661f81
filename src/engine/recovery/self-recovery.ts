/**
 * Recovers a fenced registration at startup. It ends the WAL with a tombstone, replays the segments below it into the log
 * cache, uploads them, and ends the registration with the recovering node as the successor for its streams.
 *
 * A WAL larger than a node's backlog limit is uploaded in batches instead and is not cached. This happens if the database
 * is older than the WAL, for example after a restore from backup. So is a WAL with holes (`hole-bridge.ts`).
 *
 * Recovery can be retried from any point, by any node. The replay starts at the position of the fence, unless the WAL
 * is being drained for lack of space (`wal-drain.ts`). The upload starts at the current committed position, and the `end`
 * command is rejected until that position is the WAL's last number.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { assert } from "../../lib/assert.ts";
import { sleep } from "../../lib/clock.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { WalTrimmer } from "../gc/wal-trimmer.ts";
import { BACKLOG_RESERVE_SHARE } from "../log-cache/backlog.ts";
import type { CachedSegment } from "../log-cache/cached-segment.ts";
import { WalInterval } from "../log-cache/interval.ts";
import type { LogCache } from "../log-cache/log-cache.ts";
import { stopping } from "../objects/put.ts";
import { CLOSES_PER_COMMIT_MAX } from "../upload/loop.ts";
import { decodeWalEntry, type WalEntry } from "../wal/entry.ts";
import { WalSegment } from "../wal/segment.ts";
import { describeSegment, SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";
import { ALL_NUMBERS, type WalStore } from "../wal/wal-store.ts";
import { type BatchReplayDeps, replayInBatches } from "./batch-replay.ts";
import { HoleBridge, type HoleBridgeDeps, logLostSegments } from "./hole-bridge.ts";
import { replayFoldOf } from "./replay-fold.ts";
import type { WalDrain } from "./wal-drain.ts";
import { inspectWal, type ReplayedSegment, type TakenWal, type TakeoverOptions, takeOverWal } from "./wal-takeover.ts";

export interface SelfRecoveryDeps extends BatchReplayDeps, Pick<TakeoverOptions, "budgets"> {
  readonly random: Random;
  readonly log: Logger;
  readonly wal: WalStore;
  readonly cache: LogCache;
  /** Memory limit for entries that are not uploaded yet. */
  readonly backlogBytesMax: number;
  readonly trimmer: WalTrimmer;
  /** Without it, an upload that lacks disk space waits for more. */
  readonly drain?: WalDrain;
  /** See `TakeoverOptions`. */
  readonly reportedNumber: (victim: RegistrationName) => Promise<number | null>;
  /** Required with `--accept-missing`. */
  readonly uploadedTail?: HoleBridgeDeps["uploadedTail"];
  /** Aborts when the node stops. */
  readonly signal: AbortSignal;
  /** Called after each failed upload attempt. The replayed entries stay in the log cache meanwhile. */
  readonly onUploadFailed?: () => Promise<void>;
  /** Called whenever the progress changes. */
  readonly report: (progress: RecoveryProgress) => void;
}

/** Progress, for `/ready`. */
export interface RecoveryProgress {
  readonly victim: RegistrationName;
  /** In `survey`, all segments are read and validated before any is replayed. */
  readonly step: "survey" | "replay" | "upload" | "end" | "done";
  /** Segments scanned so far during the first step, and replayed so far afterwards. */
  readonly segments: number;
  readonly bytes: number;
}

/** How often the wait before the end checks the view. */
const END_POLL_MS = 50;

/** Ends an upload that will not fit on the disk. Always caught within this file. */
class NeedsDrain extends Error {}

export class SelfRecovery {
  readonly #deps: SelfRecoveryDeps;
  readonly #victim: RegistrationName;
  /** Segments added to the log cache. An interrupted replay resumes after them, since none may be added twice. */
  readonly #replayed: CachedSegment[] = [];
  /** Intervals at whose end a commit must end because it closes many streams. */
  readonly #fullIntervals: WalInterval[] = [];
  /** The interval after those, and the streams that it closes. */
  #interval: WalInterval;
  #closeCount = 0;
  /** True once the WAL's contents would survive a power cut, so that readers may see them. */
  #isPersisted = false;
  /** The WAL's last number once it has been fully replayed; null until then. */
  #lastNumber: number | null = null;
  /** Monotonic time from which the wait before the end counts. Unless it is given, it is when the tombstone was first seen. */
  #silentSinceMs: number | null = null;
  #replayedBytes = 0;
  #progress: RecoveryProgress;

  constructor(deps: SelfRecoveryDeps, victim: RegistrationName) {
    this.#deps = deps;
    this.#victim = victim;
    this.#interval = new WalInterval(victim);
    this.#progress = { victim, step: "survey", segments: 0, bytes: 0 };
  }

  /**
   * Replays the WAL without ending it, so that a node that cannot write yet can serve reads. Valid only while no other
   * process can write the WAL, that is, while this process holds the directory lock.
   */
  async inspect(position: number): Promise<void> {
    const { wal, clock, random, signal, budgets } = this.#deps;
    // This includes segments that were replayed for an upload that has not succeeded: they may be only in the page cache.
    if (!this.#isPersisted) await wal.persist(this.#victim);
    this.#isPersisted = true;
    // A late commit may have overtaken an interrupted replay. The tail states then come from the data objects.
    this.#noteCommitted(position);
    if (this.#lastNumber !== null) return;
    if (await this.#deps.drain?.hasBegun()) {
      throw unavailable(`the WAL of ${formatRegistration(this.#victim)} is partly deleted: its streams can be read once it is uploaded`);
    }
    const onScanned = this.#beginStep("survey");
    const seen = await inspectWal({ store: wal, clock, random, registration: this.#victim, position, onScanned, signal, budgets });
    if (this.#exceedsBacklog(seen)) {
      const what = `the WAL of ${formatRegistration(this.#victim)} needs ${seen.cacheCostBytes} bytes of memory`;
      throw unavailable(`${what}, the limit is ${this.#deps.backlogBytesMax}: its streams can be read once it is uploaded`);
    }
    await this.#replay(seen);
  }

  /**
   * Ends the WAL, uploads the remaining segments, and ends the registration with `self` as the successor. The last step
   * waits until `endMs` after the tombstone. Pass 0 if the old process is certainly dead and cannot respond to clients.
   * If `silentSinceMs` is given, the wait counts from that monotonic time instead (see `PeerRecoveryDeps`).
   */
  async run(self: RegistrationName, endMs = 0, silentSinceMs: number | null = null): Promise<void> {
    this.#silentSinceMs ??= silentSinceMs;
    try {
      await this.#run(self, endMs, (await this.#deps.drain?.hasBegun()) === true);
    } catch (error) {
      if (!(error instanceof NeedsDrain)) throw error;
      // Its preparation has trimmed the WAL, so the WAL is read again from the committed position.
      await this.#run(self, endMs, true);
    }
  }

  async #run(self: RegistrationName, endMs: number, isDraining: boolean): Promise<void> {
    const { wal, clock, random, trimmer, log, signal, budgets } = this.#deps;
    const registration = this.#victim;
    const position = isDraining ? this.#entry().committedNumber : this.#entry().fencedNumber;
    if (position === null)
      throw new PicoError("internal", `cannot recover registration ${formatRegistration(registration)}: it is not fenced`);
    const reportedNumber = await this.#deps.reportedNumber(registration);
    const onScanned = this.#beginStep("survey");
    const options: TakeoverOptions = { store: wal, clock, random, registration, position, reportedNumber, onScanned, signal, budgets };
    const taken = await takeOverWal({ ...options, log, takenBy: self });
    this.#silentSinceMs ??= clock.monotonicMs();
    const bridge = this.#acceptHoles(taken, position);
    const lastNumber = isDraining ? await this.#drain(taken, bridge) : await this.#upload(taken, bridge);
    this.#report({ step: "end" });
    if (endMs > 0) await this.#waitUntil(this.#silentSinceMs + endMs);
    await this.#end(lastNumber, self);
    this.releaseCache();
    this.#report({ step: "done" });
    log.info("recovered a registration", {
      registration: formatRegistration(registration),
      segments: this.#progress.segments,
      bytes: this.#progress.bytes,
    });
    // The trim keeps the tombstone.
    trimmer.requestTrim(registration, ALL_NUMBERS);
  }

  /** Returns early if a peer has ended the registration, since its wait may have begun sooner. Throws if the node stops. */
  async #waitUntil(untilMs: number): Promise<void> {
    const { clock, signal } = this.#deps;
    while (clock.monotonicMs() < untilMs && this.#entry().state !== "ended") {
      await sleep(clock, Math.min(END_POLL_MS, Math.ceil(untilMs - clock.monotonicMs())), signal);
      if (signal.aborted) throw stopping();
    }
  }

  /** Call once any node has ended the registration. Its cached entries are then in data objects and no longer block eviction. */
  releaseCache(): void {
    const { cache, metadata } = this.#deps;
    for (const interval of [...this.#fullIntervals, this.#interval]) interval.markUploaded();
    // Entries of a stream that the view does not know are in no data object. A database that is older than the WAL will reuse the
    // stream's id, and the new stream must not find this log.
    for (const { streamId, isEmpty, isUploaded } of cache.logs()) {
      if (!isEmpty && isUploaded && metadata.view.streamById(streamId) === null) cache.forgetLog(streamId);
    }
    cache.evict();
  }

  /** True if the WAL is larger than any backlog that a node using this database could have left. */
  #exceedsBacklog({ cacheCostBytes, stateBytes }: TakenWal): boolean {
    const { backlogBytesMax, budgets = AMPLE_BUDGETS } = this.#deps;
    return cacheCostBytes - Math.min(stateBytes, budgets.producersBytesMax) > backlogBytesMax * (1 + BACKLOG_RESERVE_SHARE);
  }

  /** Logs the holes above `position`, and returns the bridge across them if there are any. */
  #acceptHoles({ holes }: TakenWal, position: number): HoleBridge | undefined {
    if (holes.length === 0) return undefined;
    const { log, metadata, uploadedTail } = this.#deps;
    assert(uploadedTail !== undefined, "a recovery that accepts holes can read tail states");
    for (const hole of holes) logLostSegments(log, this.#victim, hole);
    const inner = holes.find(({ firstNumber }) => firstNumber > position + 1);
    return new HoleBridge({ log, metadata, uploadedTail }, this.#victim, inner?.firstNumber ?? Number.POSITIVE_INFINITY);
  }

  /** Returns the number up to which everything is committed, as the next three methods do. */
  #upload(taken: TakenWal, bridge: HoleBridge | undefined): Promise<number> {
    const isBatched = bridge !== undefined || this.#exceedsBacklog(taken);
    return isBatched ? this.#uploadInBatches(taken, bridge) : this.#uploadThroughCache(taken);
  }

  #drain(taken: TakenWal, bridge: HoleBridge | undefined): Promise<number> {
    const { drain, signal } = this.#deps;
    assert(drain !== undefined, "only a recovery that has a drain begins one");
    return drain.run(taken, { signal, bridge, onReplayed: this.#beginStep("upload") });
  }

  async #uploadInBatches(taken: TakenWal, bridge: HoleBridge | undefined): Promise<number> {
    const { signal } = this.#deps;
    const replayed = await replayInBatches(this.#deps, this.#victim, taken, { signal, bridge, onReplayed: this.#beginStep("upload") });
    return replayed.lastNumber;
  }

  /** Replays the whole WAL into the log cache and uploads it. */
  async #uploadThroughCache(taken: TakenWal): Promise<number> {
    const { uploader, onUploadFailed, drain, signal } = this.#deps;
    const onFailed = async (): Promise<void> => {
      await onUploadFailed?.();
      if (await drain?.prepare(this.#replayedBytes)) throw new NeedsDrain();
    };
    if (this.#lastNumber === null) await this.#replay(taken);
    this.#assertSame(taken);
    const from = this.#entry().committedNumber;
    this.#noteCommitted(from);
    this.#reportReplayed("upload");
    // An attempt would fill the disk, and leave no space for the marker that allows its objects to be deleted.
    if (await drain?.isNeeded(this.#replayedBytes)) await onFailed();
    // The WAL can end below the committed position if a power cut lost local segments that an earlier recovery had uploaded.
    const lastNumber = Math.max(taken.lastNumber, from);
    for (const interval of [...this.#fullIntervals, this.#interval]) {
      const to = interval === this.#interval ? lastNumber : (interval.segments.at(-1)?.number ?? 0);
      const { committedNumber } = this.#entry();
      if (to <= committedNumber) continue;
      const segments = interval.segments.filter(({ number }) => number > committedNumber);
      const source = { wal: this.#victim, from: committedNumber, to, segments, streams: interval.streams };
      await uploader.upload({ ...source, onFailed }, signal);
    }
    return lastNumber;
  }

  #noteCommitted(number: number): void {
    for (const cached of this.#replayed) cached.isUploaded ||= cached.number <= number;
  }

  #entry(): RegistrationEntry {
    const entry = this.#deps.metadata.view.registration(this.#victim);
    if (entry === null)
      throw new PicoError("corrupt", `registration ${formatRegistration(this.#victim)} is not known`, { where: "metadata" });
    return entry;
  }

  #report(change: Partial<RecoveryProgress>): void {
    this.#progress = { ...this.#progress, ...change };
    this.#deps.report(this.#progress);
  }

  /** Starts a step and returns a callback to call with the size of each segment. */
  #beginStep(step: "survey" | "upload"): (bytes: number) => void {
    this.#report({ step, segments: 0, bytes: 0 });
    return (bytes) => this.#report({ segments: this.#progress.segments + 1, bytes: this.#progress.bytes + bytes });
  }

  #reportReplayed(step: "replay" | "upload"): void {
    this.#report({ step, segments: this.#replayed.length, bytes: this.#replayedBytes });
  }

  async #replay(taken: TakenWal): Promise<void> {
    this.#reportReplayed("replay");
    let position: number | null = null;
    for await (const segment of taken.segments()) {
      if (position === null) this.#noteCommitted(segment.number - 1);
      position ??= segment.number - 1;
      if (segment.number <= (this.#replayed.at(-1)?.number ?? 0)) continue;
      this.#replayed.push(this.#cache(segment, position));
      this.#replayedBytes += segment.bytes.length;
      this.#reportReplayed("replay");
    }
    this.#lastNumber = taken.lastNumber;
  }

  /** Checks that the takeover found the same end as the earlier inspection, unless a late commit has passed that end. */
  #assertSame(taken: TakenWal): void {
    if (taken.lastNumber === Math.max(this.#lastNumber ?? 0, this.#entry().fencedNumber ?? 0)) return;
    const where = `WAL ${formatRegistration(this.#victim)}`;
    throw new PicoError(
      "corrupt",
      `${where} ended at ${this.#lastNumber} when it was read, and at ${taken.lastNumber} when it was taken over`,
      { where },
    );
  }

  /** Adds a replayed segment's entries to the log cache as durable. The replay started after `position`. */
  #cache({ number, bytes }: ReplayedSegment, position: number): CachedSegment {
    const cached = this.#deps.cache.addSegment(this.#interval, WalSegment.stored(number, bytes));
    const what = describeSegment(this.#victim, number);
    for (let at = SEGMENT_HEADER_BYTES; at < bytes.length; ) {
      const entry = decodeWalEntry(bytes, at, what);
      this.#cacheEntry(entry, position, what);
      if (entry.closes) this.#closeCount += 1;
      at = entry.end;
    }
    if (this.#closeCount >= CLOSES_PER_COMMIT_MAX) {
      this.#fullIntervals.push(this.#interval);
      this.#interval = new WalInterval(this.#victim);
      this.#closeCount = 0;
    }
    return cached;
  }

  #cacheEntry(entry: WalEntry, position: number, what: string): void {
    const { cache } = this.#deps;
    const changes = cache.log(entry.streamId)?.changes;
    // A log from an earlier incarnation may end below this entry, which then carries a base. So may a log from a replay that was
    // interrupted before a late commit moved the position.
    const known = changes?.last.wal === this.#victim && changes.last.number > position ? changes : undefined;
    const { base } = entry;
    const tail = base === null ? known?.tail : replayFoldOf(this.#deps.metadata.view, entry.streamId, base);
    if (tail === undefined) {
      throw new PicoError("corrupt", `${what}: stream ${entry.streamId} appears without its tail state`, { where: what });
    }
    // After `--accept-missing` has discarded a lost WAL, a stream can resume at a higher offset. The entry's base shows this.
    const isContinued = known !== undefined && known.log.durableChangeNumber !== base?.changeNumber;
    const log = isContinued ? known.log : cache.openLog(entry.streamId, tail.state());
    if (log.durableOffset !== entry.baseOffset || log.durableChangeNumber + 1 !== entry.changeNumber) {
      const found = `offset ${entry.baseOffset}, change ${entry.changeNumber}`;
      const expected = `offset ${log.durableOffset}, change ${log.durableChangeNumber + 1}`;
      throw new PicoError("corrupt", `${what}: stream ${entry.streamId} continues at ${found} instead of ${expected}`, { where: what });
    }
    cache.addEntry(this.#interval, log, tail, entry, entry.batch?.start ?? null, entry.end);
    log.durableOffset = entry.nextOffset;
    log.durableChangeNumber = entry.changeNumber;
    log.durableTransactions = tail.transactions;
  }

  async #end(lastNumber: number, successor: RegistrationName): Promise<void> {
    const outcome = await this.#deps.metadata.propose({ type: "end", victim: this.#victim, lastNumber, successor }).outcome;
    if (!outcome.applied && outcome.code !== "already_ended") {
      throw new PicoError(
        "fenced_node",
        `the command to end registration ${formatRegistration(this.#victim)} was rejected (${outcome.code})`,
        {},
      );
    }
  }
}
