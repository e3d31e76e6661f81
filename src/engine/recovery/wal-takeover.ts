/**
 * Takes over the WAL of a fenced registration: finds its segments, checks that none is missing, and writes a tombstone
 * that its writer cannot pass. See docs/internals/engine.md#starting-and-recovering.
 *
 * 1. *Scan.* List and read everything above the position *p* of the fence.
 * 2. *Check.* If a readable segment or the writer's last heartbeat reports a number as durable, and that segment is
 *    missing or corrupt, fail with an error that names it, before writing anything. With `--accept-missing`, such
 *    numbers are *holes* instead, which the later steps pass over.
 * 3. *End.* If there is no tombstone, the log ends before the first missing or corrupt number above *p* (a torn tail).
 *    Write a tombstone that records this end at the first missing number. The old writer's numbers have no gaps, so it
 *    hits the tombstone before it can acknowledge anything later. If another write wins the number, scan again.
 * 4. *Result.* The result always comes from a scan that saw a tombstone, and the lowest tombstone decides the end.
 *    Repeated and concurrent takeovers therefore agree, even if a torn tail later reads back intact.
 *
 * Segments above the end are permanently void.
 *
 * A segment that was read intact before the fence, and that a later segment reports as durable, is not read again: its
 * bytes never change and the end cannot be below it. The listing, and the tail that decides the end, are always read after
 * the fence.
 */

import { formatRegistration, type RegistrationName } from "../../domain/identity/registration.ts";
import { SEGMENT_BYTES_DEFAULT } from "../../domain/limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import { assert } from "../../lib/assert.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { type RetryPolicy, retry } from "../../lib/async/retry.ts";
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { largeStateBytesIn } from "../log-cache/backlog.ts";
import { cacheCostBytes } from "../log-cache/log-cache.ts";
import { stopping } from "../objects/put.ts";
import { WAL_BAD_READS_MAX, WAL_RETRY_MS_MAX, WAL_RETRY_MS_MIN } from "../wal/limits.ts";
import { type DecodedSegment, decodeSegment, describeSegment, encodeTombstone } from "../wal/segment-format.ts";
import { readSmallSegments } from "../wal/small-segments.ts";
import type { StoredSegment, WalStore } from "../wal/wal-store.ts";

/** A takeover's concurrent reads are limited by count, and approximately by total size. */
export const TAKEOVER_READS_MAX = 32;
/** Attempts of one read or create in a takeover before it gives up; the caller may start it again. */
const TAKEOVER_ATTEMPTS_MAX = 20;
/** How many times a takeover may lose the race to a writer that does not know yet that it is fenced. */
const TAKEOVER_ROUNDS_MAX = 1000;

/** Reads per concurrent slot before the concurrency is recomputed from the segment sizes seen. */
const READS_PER_SIZE = 4;

/** What a scan needs of a store. */
export type ReadableWal = Pick<WalStore, "description" | "kind" | "list" | "read" | "readSmall">;

export interface TakeoverOptions<Store extends ReadableWal = WalStore> {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  /** The registration that wrote the WAL. */
  readonly registration: RegistrationName;
  /** The committed position at the time of the fence. Every recovery replays from here. */
  readonly position: number;
  /** The durable number that the writer reported in its last heartbeat. Null with `--accept-missing`. @default 0 */
  readonly reportedNumber?: number | null;
  /** Segments of the same WAL that were prefetched before the fence. @default none */
  readonly prefetched?: PrefetchedWal | null;
  /** Called with the size of each segment scanned. */
  readonly onScanned?: (bytes: number) => void;
  /** Gets a warning if a takeover discards segments after the end. */
  readonly log?: Logger;
  /** Once it aborts, no further store requests are made and the takeover rejects with `unavailable`. */
  readonly signal?: AbortSignal;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
}

export interface ReplayedSegment {
  readonly number: number;
  /** The stored bytes, header included: entries keep referring to them. */
  readonly bytes: Uint8Array;
  readonly segment: DecodedSegment;
}

/** Consecutive segments that were durable, and are missing or unreadable. */
export interface WalHole {
  readonly firstNumber: number;
  lastNumber: number;
}

export interface TakenWal {
  /** In ascending order. There are none without `--accept-missing`. */
  readonly holes: readonly WalHole[];
  /** The last number to replay; equal to `position` if there is nothing to replay. */
  readonly lastNumber: number;
  /** True if the log has a tombstone that its writer cannot pass. Only `inspectWal` can return false. */
  readonly isFenced: boolean;
  /** Log cache memory needed for all segments but the largest, which is left out because a backlog can exceed its limit by one entry. */
  readonly cacheCostBytes: number;
  /** The large tail states in all segments, which the backlog of their node has left out. */
  readonly stateBytes: number;
  /**
   * Yields the segments above `position` up to `lastNumber` in order, prefetching a few. Throws `corrupt` if one differs
   * from what the scan read, and `storage_failed` if the store keeps failing.
   */
  segments(): AsyncGenerator<ReplayedSegment>;
}

/**
 * Ends the WAL and returns its contents. Throws `corrupt` (with details `where` and `number`) before writing anything if
 * the WAL is corrupt, and `incompatible` for segments from a newer release. If the store keeps failing, throws
 * `storage_failed`, `storage_full` or `unknown_outcome`, and can be retried.
 */
export async function takeOverWal(options: TakeoverOptions & { readonly takenBy: RegistrationName }): Promise<TakenWal> {
  const scan = new WalScan(options);
  for (let round = 0; round < TAKEOVER_ROUNDS_MAX; round++) {
    await scan.scanAndCheck();
    const end = scan.findEnd();
    if (end.tombstoneGoesTo === null) {
      scan.logDiscardedTail(end.lastNumber);
      return scan.result(end.lastNumber, true);
    }
    await putTombstone(options, end.lastNumber, end.tombstoneGoesTo);
  }
  const { registration, store } = options;
  throw new PicoError("storage_failed", `${formatRegistration(registration)} keeps writing its WAL in ${store.description}; try again`, {
    registration: formatRegistration(registration),
  });
}

/**
 * Returns what a takeover would replay, without writing anything, for a startup on a full disk. Valid only while no
 * process writes the WAL. Throws the same errors as `takeOverWal`.
 */
export async function inspectWal(options: TakeoverOptions<ReadableWal>): Promise<TakenWal> {
  const scan = new WalScan(options);
  await scan.scanAndCheck();
  const end = scan.findEnd();
  return scan.result(end.lastNumber, end.tombstoneGoesTo === null);
}

/** Segments of a WAL that were read while its writer may still have been writing. */
export type PrefetchedWal = Pick<WalScan, "takeDurable">;

/** Starts reading the segments of one listing above `position`, the current committed position. Writes nothing and checks for no gaps. */
export function startPrefetch(options: TakeoverOptions, onFailed: (error: unknown) => void): PrefetchedWal {
  const scan = new WalScan(options);
  scan.scan().catch(onFailed);
  return scan;
}

interface ScannedSegment {
  readonly checksum: bigint;
  readonly isTombstone: boolean;
  readonly durableNumber: number;
  /** Numbers up to this one were durable or trimmable when it was written. */
  readonly mark: number;
  readonly sizeBytes: number;
  readonly cacheCostBytes: number;
  readonly stateBytes: number;
}

/** `corruption` says why the stored bytes are not an intact segment. */
type ScanResult = ScannedSegment | { readonly corruption: string };

class WalScan {
  readonly #options: TakeoverOptions<ReadableWal>;
  /** The size of the reads in flight, and of the segments that are cached for the replay. The remaining ones are read again. */
  readonly #budgetBytes: number;
  readonly #found = new Map<number, ScanResult>();
  /** Segment bytes cached from the scan for the replay. They are read in ascending order, so low numbers tend to be cached. */
  readonly #cached = new Map<number, Uint8Array>();
  #cachedBytes = 0;
  /** Size of the largest segment that was read by itself so far. */
  #largestBytes = 0;
  /** Highest mark among the segments read so far. */
  #highestMark = 0;
  #holes: readonly WalHole[] = [];

  constructor(options: TakeoverOptions<ReadableWal>) {
    this.#options = options;
    this.#budgetBytes = (options.budgets ?? AMPLE_BUDGETS).takeoverBytes;
  }

  /**
   * Data read from a local disk may be only in the page cache, left there by a failed sync of the dead process. A local
   * tombstone therefore cannot confirm that the segments below it survive a power cut. Such segments were never
   * acknowledged, and only one node takes over a local WAL, so its end may safely move down.
   */
  get #isLocal(): boolean {
    return this.#options.store.kind === "local";
  }

  /**
   * Scans the WAL, and scans once more if a segment that is known to be durable is missing. The pages of a listing are
   * taken at different times, so with an active writer it can include a segment but miss an earlier one that was in
   * flight. Throws `corrupt` if the segment is still missing.
   */
  async scanAndCheck(): Promise<void> {
    await this.scan();
    const { mark } = this.#knownDurable();
    for (let number = this.#options.position + 1; number <= mark; number++) {
      if (this.#found.has(number)) continue;
      await this.scan();
      break;
    }
    this.#holes = this.#findHoles();
    const [first] = this.#holes;
    if (first !== undefined && this.#options.reportedNumber !== null) throw this.#holeError(first.firstNumber);
  }

  #findHoles(): WalHole[] {
    const { mark } = this.#knownDurable();
    const holes: WalHole[] = [];
    for (let number = this.#options.position + 1; number <= mark; number++) {
      if (this.#isIntact(number)) continue;
      const previous = holes.at(-1);
      if (previous?.lastNumber === number - 1) previous.lastNumber = number;
      else holes.push({ firstNumber: number, lastNumber: number });
    }
    return holes;
  }

  #isIntact(number: number): boolean {
    const found = this.#found.get(number);
    return found !== undefined && "checksum" in found && !found.isTombstone;
  }

  /** Lists the WAL and reads the segments not seen before. */
  async scan(): Promise<void> {
    const { store, registration, position } = this.#options;
    const numbers = await withRetries(this.#options, () => store.list(registration, position));
    for (const number of numbers) {
      assert(number > position, "a WAL store lists only numbers above the given one");
      if (!this.#found.has(number)) this.#adoptPrefetched(number);
    }
    const isUnseen = (number: number): boolean => !this.#found.has(number);
    await readSmallSegments({
      store,
      registration,
      numbers: numbers.filter(isUnseen),
      onRead: (segment) => {
        // A corrupt one is left to `#read`, which tries it several times.
        if (this.#accept(segment) === null) this.#options.onScanned?.(segment.bytes.length);
      },
      attempt: (request) => withRetries(this.#options, request),
    });
    const unseen = numbers.filter(isUnseen);
    // Segment sizes are unknown before reading, so assume that each is as large as the largest so far.
    for (let from = 0; from < unseen.length; ) {
      const fitting = Math.floor(this.#budgetBytes / (this.#largestBytes || SEGMENT_BYTES_DEFAULT));
      const concurrency = Math.min(Math.max(fitting, 1), TAKEOVER_READS_MAX);
      const group = unseen.slice(from, from + concurrency * (this.#largestBytes === 0 ? 1 : READS_PER_SIZE));
      await mapConcurrently(group, concurrency, (number) => this.#read(number));
      from += group.length;
    }
  }

  /** Hands over a scanned segment and its bytes, if cached. Returns null if it is unread, corrupt or not known to be durable. */
  takeDurable(number: number): { readonly found: ScannedSegment; readonly bytes: Uint8Array | null } | null {
    const found = this.#found.get(number);
    if (found === undefined || "corruption" in found || number > this.#highestMark) return null;
    const bytes = this.#cached.get(number) ?? null;
    this.#cached.delete(number);
    return { found, bytes };
  }

  #adoptPrefetched(number: number): void {
    const early = this.#options.prefetched?.takeDurable(number) ?? null;
    if (early === null) return;
    this.#found.set(number, early.found);
    this.#largestBytes = Math.max(this.#largestBytes, early.found.sizeBytes);
    if (early.bytes !== null) this.#cache(number, early.bytes);
  }

  async #read(number: number): Promise<void> {
    const { store, registration } = this.#options;
    for (let badReads = 1; ; badReads++) {
      const bytes = await withRetries(this.#options, () => store.read(registration, number));
      // Deleted since the listing; treat it as not listed.
      if (bytes === null) return;
      this.#largestBytes = Math.max(this.#largestBytes, bytes.length);
      if (badReads === 1) this.#options.onScanned?.(bytes.length);
      const corruption = this.#accept({ number, bytes });
      if (corruption === null) return;
      if (badReads < WAL_BAD_READS_MAX) continue;
      this.#found.set(number, { corruption });
      return;
    }
  }

  /** Records an intact segment and returns null. Returns what is wrong with any other. */
  #accept({ number, bytes }: StoredSegment): string | null {
    try {
      const segment = decodeSegment(bytes, this.#options.registration, number);
      const mark = Math.max(segment.trimPoint, segment.durableNumber);
      this.#highestMark = Math.max(this.#highestMark, mark);
      this.#found.set(number, {
        checksum: segment.checksum,
        isTombstone: segment.tombstoneBy !== null,
        durableNumber: segment.durableNumber,
        mark,
        sizeBytes: bytes.length,
        cacheCostBytes: cacheCostBytes(segment.body),
        stateBytes: largeStateBytesIn(segment.body),
      });
      this.#cache(number, bytes);
      return null;
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw error;
      return error.message;
    }
  }

  #cache(number: number, bytes: Uint8Array): void {
    if (this.#cachedBytes + bytes.length > this.#budgetBytes) return;
    this.#cachedBytes += bytes.length;
    this.#cached.set(number, bytes);
  }

  /**
   * Returns the number up to which all segments must exist, and the segment that attests it. `attestedBy` is null if the
   * number comes from the last heartbeat or the position of the fence.
   */
  #knownDurable(): { readonly mark: number; readonly attestedBy: number | null } {
    const { position, reportedNumber } = this.#options;
    let mark = Math.max(position, reportedNumber ?? 0);
    let attestedBy: number | null = null;
    for (const [number, found] of this.#found) {
      if ("corruption" in found || found.mark <= mark || (found.isTombstone && this.#isLocal)) continue;
      mark = found.mark;
      attestedBy = number;
    }
    return { mark, attestedBy };
  }

  /** The error for a number that is known to be durable but is missing, corrupt or a tombstone. */
  #holeError(number: number): PicoError {
    const { registration, position } = this.#options;
    const { mark, attestedBy } = this.#knownDurable();
    const found = this.#found.get(number);
    const where = describeSegment(registration, number);
    const what = found === undefined ? "is missing" : "corruption" in found ? `cannot be read (${found.corruption})` : "is a tombstone";
    const why =
      attestedBy === null
        ? `its writer's last heartbeat reports everything up to ${mark} as durable. The WAL is corrupt or older than the database. Restore it from an intact copy, or start once with --accept-missing to discard the missing segments`
        : `segment ${attestedBy} reports everything up to ${mark} as durable. The WAL is corrupt or newer than the database. If no intact copy exists, start once with --accept-missing and --node-id ${registration.nodeId}, which keeps the other segments and logs what is lost`;
    return new PicoError("corrupt", `${where} in ${this.#options.store.description} ${what}, but ${why}`, {
      where,
      number,
      witness: attestedBy,
      mark,
      position,
    });
  }

  /** Finds the log's last number, and the number at which to write a tombstone (null if one already exists). */
  findEnd(): { readonly lastNumber: number; readonly tombstoneGoesTo: number | null } {
    const start = this.#holes.at(-1)?.lastNumber ?? this.#options.position;
    let number = start + 1;
    let firstBad: number | null = null;
    for (; ; number++) {
      const found = this.#found.get(number);
      if (found === undefined) break;
      if ("corruption" in found) firstBad ??= number;
      else if (found.isTombstone) {
        const recordedEnd = Math.max(start, found.durableNumber);
        return {
          lastNumber: firstBad !== null && this.#isLocal ? Math.min(recordedEnd, firstBad - 1) : recordedEnd,
          tombstoneGoesTo: null,
        };
      }
    }
    return { lastNumber: (firstBad ?? number) - 1, tombstoneGoesTo: number };
  }

  /** A crash during a write leaves such a tail, but so does a disk that corrupts the last segment, so the operator must see it. */
  logDiscardedTail(lastNumber: number): void {
    const { log, registration, store } = this.#options;
    const discarded = [...this.#found]
      .filter(([number, found]) => number > lastNumber && ("corruption" in found || !found.isTombstone))
      .sort(([left], [right]) => left - right);
    const [first] = discarded;
    if (first === undefined) return;
    const [firstNumber, found] = first;
    log?.warn("discarded a torn WAL tail that was not known to be durable", {
      registration: formatRegistration(registration),
      wal: store.description,
      lastKeptNumber: lastNumber,
      firstDiscardedNumber: firstNumber,
      segments: discarded.length,
      reason: "corruption" in found ? found.corruption : `segment ${lastNumber + 1} was not complete when the WAL was ended`,
    });
  }

  result(lastNumber: number, isFenced: boolean): TakenWal {
    let sum = 0;
    let largest = 0;
    let stateBytes = 0;
    for (const [number, found] of this.#found) {
      if (number > lastNumber || "corruption" in found) continue;
      sum += found.cacheCostBytes;
      stateBytes += found.stateBytes;
      largest = Math.max(largest, found.cacheCostBytes);
    }
    return {
      holes: this.#holes,
      lastNumber,
      isFenced,
      cacheCostBytes: sum - largest,
      stateBytes,
      segments: () => this.#replay(lastNumber),
    };
  }

  async *#replay(lastNumber: number): AsyncGenerator<ReplayedSegment> {
    const ahead: Promise<ReplayedSegment>[] = [];
    const numbers = [...this.#found.keys()].filter((number) => number <= lastNumber && this.#isIntact(number));
    numbers.sort((left, right) => left - right);
    const unread = numbers.values();
    let next = unread.next().value;
    let prefetchBytes = 0;
    const sizeOf = (number: number) => {
      const found = this.#found.get(number);
      assert(found !== undefined && !("corruption" in found), "every number to replay was scanned");
      return found.sizeBytes;
    };
    for (const number of numbers) {
      // One read is always in flight; more start only while the prefetched bytes are few.
      while (next !== undefined && (ahead.length === 0 || (ahead.length < TAKEOVER_READS_MAX && prefetchBytes < this.#budgetBytes / 2))) {
        prefetchBytes += sizeOf(next);
        const reading = this.#readAgain(next);
        next = unread.next().value;
        // A failure surfaces when this read is awaited, or never if the caller stops first.
        reading.catch(() => {});
        ahead.push(reading);
      }
      const replayed = await ahead.shift();
      assert(replayed !== undefined, "the next segment is being read");
      prefetchBytes -= sizeOf(number);
      yield replayed;
    }
  }

  async #readAgain(number: number): Promise<ReplayedSegment> {
    const { store, registration } = this.#options;
    const found = this.#found.get(number);
    const cached = this.#cached.get(number);
    this.#cached.delete(number);
    for (let attempt = 0; attempt < WAL_BAD_READS_MAX; attempt++) {
      const bytes = cached ?? (await withRetries(this.#options, () => store.read(registration, number)));
      if (bytes === null) break;
      try {
        const segment = decodeSegment(bytes, registration, number);
        if (found !== undefined && "checksum" in found && found.checksum === segment.checksum) return { number, bytes, segment };
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
      }
    }
    const where = describeSegment(registration, number);
    throw new PicoError("corrupt", `${where} in ${store.description} changed since it was first read`, { where, number });
  }
}

/** Resolves once the number is taken, by this tombstone or by an earlier write. The next scan shows which. */
async function putTombstone(
  options: TakeoverOptions & { readonly takenBy: RegistrationName },
  lastNumber: number,
  number: number,
): Promise<void> {
  const { store, registration, position, takenBy } = options;
  const bytes = encodeTombstone({ registration, number, trimPoint: position, durableNumber: lastNumber }, takenBy);
  await withRetries(options, () => store.create(registration, number, bytes));
}

/** Retries a store call that failed or whose response was lost. All calls in this file are safe to repeat. */
async function withRetries<T>({ clock, random, signal }: TakeoverOptions<ReadableWal>, call: () => Promise<T>): Promise<T> {
  if (signal?.aborted) throw stopping();
  const policy: RetryPolicy = {
    clock,
    random,
    signal,
    delayMs: [WAL_RETRY_MS_MIN, WAL_RETRY_MS_MAX],
    attemptsMax: TAKEOVER_ATTEMPTS_MAX,
    isRetryable: (error) => isPicoError(error, "storage_failed") || isPicoError(error, "unknown_outcome"),
    stoppedError: () => stopping(),
  };
  return retry(policy, call);
}
