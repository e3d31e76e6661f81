/**
 * Taking over the WAL of a registration whose fence is applied (DESIGN 6): what is in it, whether it is
 * whole, and an end that its writer cannot pass.
 *
 * 1. *Survey*: list and read everything above the position *p* of the fence.
 * 2. *Damage*: a number that some readable segment, or the writer's last heartbeat, knew to be durable is missing
 *    or bad. The takeover stops there, before anything is written, and names it.
 * 3. *End*: without a tombstone the log ends below the first number above *p* that is missing or bad (a torn
 *    tail), and a tombstone that says so goes to the first missing number: the old writer, whose numbers
 *    have no gaps, meets it before any acknowledgement beyond. Refused: someone was faster; survey again.
 * 4. The answer is always taken from a survey that saw the end in place (FAULTS O2), and it is the word of
 *    the lowest tombstone. So running it again, or on several nodes at once, gives the same answer, even
 *    where a torn tail reads well another time.
 *
 * What lies above the end is void for ever.
 *
 * A segment that was read intact before the fence, and that another one knew to be durable, need not be read again: its bytes
 * never change, and no end lies below it. Which numbers there are, and the tail that decides the end, is found out behind the fence.
 */
import { assert } from "../../lib/assert.ts";
import { backOffMs } from "../../lib/async/backoff.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import { MIB, SEGMENT_BYTES_DEFAULT } from "../../lib/limits.ts";
import type { Random } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { cacheCostBytes } from "../log-cache/log-cache.ts";
import { stopping } from "../objects/put.ts";
import { WAL_BAD_READS_MAX, WAL_RETRY_MS_MAX, WAL_RETRY_MS_MIN } from "../wal/limits.ts";
import { type DecodedSegment, decodeSegment, describeSegment, encodeTombstone } from "../wal/segment-format.ts";
import type { WalStore } from "../wal/wal-store.ts";

/** Reads of a takeover under way at once: of small segments so many, of large ones as many as are about so many bytes. */
export const TAKEOVER_READS_MAX = 32;
const TAKEOVER_READ_BYTES = 64 * MIB;
/** Segment bytes that a takeover keeps from its check to its replay; what is beyond is read again. */
const TAKEOVER_KEPT_BYTES = 64 * MIB;
/** Attempts of one read or create in a takeover before it gives up; the caller may start it again. */
const TAKEOVER_ATTEMPTS_MAX = 20;
/** Times that a takeover may find a writer, not yet aware of its fence, to have been faster. */
const TAKEOVER_ROUNDS_MAX = 1000;
/** Each time it has lost so many it leaves the writer a fence notice. One or two are what a dead writer's last creates take. */
const TAKEOVER_ROUNDS_OUTRUN = 3;

/** Each of the reads under way at once is followed by so many less one before their number is decided anew. */
const READS_PER_SIZE = 4;

export interface TakeoverOptions {
  readonly store: WalStore;
  readonly clock: Clock;
  readonly random: Random;
  /** Whose WAL. */
  readonly registration: RegistrationName;
  /** The committed position at the fence, where every recoverer replays from. */
  readonly position: number;
  /** Its writer has told elsewhere that everything up to here was durable. Null: an operator gives up what is missing. @default 0 */
  readonly toldNumber?: number | null;
  /** Of the same WAL, from before the fence. @default none */
  readonly early?: EarlySurvey | null;
  /** Told of each segment that was read and looked at, and its size. */
  readonly onSurveyed?: (bytes: number) => void;
  /** Called again and again while the writer keeps being faster: it should be told of its fence by another way. */
  readonly onOutrun?: (() => void) | undefined;
  /** Gets a warning if a takeover discards segments after the end. */
  readonly log?: Logger;
  /** Once it aborts the store is asked for nothing more, and the takeover ends with `unavailable`. */
  readonly signal?: AbortSignal;
}

export interface ReplayedSegment {
  readonly number: number;
  /** The stored bytes, header included: entries keep referring to them. */
  readonly bytes: Uint8Array;
  readonly segment: DecodedSegment;
}

export interface TakenWal {
  /** The last number to replay; the position where there is none. */
  readonly lastNumber: number;
  /** The log has an end that its writer cannot pass. False only for what `inspectWal` saw before a takeover. */
  readonly isFenced: boolean;
  /** Memory that the log cache would take for all but the largest segment: a backlog is above its bound by one entry at most. */
  readonly cacheCostBytes: number;
  /**
   * The segments above the position up to the last number, in order, a few in memory at a time. Throws
   * `corrupt` where one does not read back as it did before, `storage_failed` where the store fails for long.
   */
  segments(): AsyncGenerator<ReplayedSegment>;
}

/**
 * Ends the WAL and says what it holds. Throws `corrupt` (facts `where`, `number`) for damage, before anything
 * is written; `incompatible` for segments of a newer program; `storage_failed`, `storage_full` or
 * `unknown_outcome` where the store fails for long: it may be called again then.
 */
export async function takeOverWal(options: TakeoverOptions & { readonly takenBy: RegistrationName }): Promise<TakenWal> {
  const survey = new Survey(options);
  for (let round = 0; round < TAKEOVER_ROUNDS_MAX; round++) {
    await survey.lookWhole();
    const end = survey.findEnd();
    if (end.tombstoneGoesTo === null) {
      survey.logDiscardedTail(end.lastNumber);
      return survey.result(end.lastNumber, true);
    }
    if (round > 0 && round % TAKEOVER_ROUNDS_OUTRUN === 0) options.onOutrun?.();
    await putTombstone(options, end.lastNumber, end.tombstoneGoesTo);
  }
  const { registration, store } = options;
  throw new PicoError("storage_failed", `${formatRegistration(registration)} keeps writing its WAL in ${store.description}; try again`, {
    registration: formatRegistration(registration),
  });
}

/**
 * What a takeover would replay, without writing anything: for a start while the disk is full. Valid only as
 * long as nobody writes. Errors as `takeOverWal`.
 */
export async function inspectWal(options: TakeoverOptions): Promise<TakenWal> {
  const survey = new Survey(options);
  await survey.lookWhole();
  const end = survey.findEnd();
  return survey.result(end.lastNumber, end.tombstoneGoesTo === null);
}

/** Segments of a WAL that were read while its writer may have gone on. */
export type EarlySurvey = Pick<Survey, "takeDurable">;

/** Begins to read what one list names; `position` is the committed one of now. Writes nothing, and takes nothing for damage. */
export function surveyEarly(options: TakeoverOptions, onFailed: (error: unknown) => void): EarlySurvey {
  const survey = new Survey(options);
  survey.look().catch(onFailed);
  return survey;
}

interface SurveyedSegment {
  readonly checksum: bigint;
  readonly isTombstone: boolean;
  readonly durableNumber: number;
  readonly trimPoint: number;
  /** Numbers up to this one were durable or trimmable when it was written. */
  readonly mark: number;
  readonly sizeBytes: number;
  readonly cacheCostBytes: number;
}

/** A reason where the bytes are no intact segment. */
type Surveyed = SurveyedSegment | { readonly damage: string };

class Survey {
  readonly #options: TakeoverOptions;
  readonly #found = new Map<number, Surveyed>();
  /** Bytes of segments from the survey to the replay, the lowest numbers first as far as they come. */
  readonly #kept = new Map<number, Uint8Array>();
  #keptBytes = 0;
  /** Of the segments that were read. */
  #largestBytes = 0;
  /** The highest mark of those. */
  #highestMark = 0;
  /** What is replayed lies above: the position, or the end of what is given up. */
  #start: number;

  constructor(options: TakeoverOptions) {
    this.#options = options;
    this.#start = options.position;
  }

  /**
   * What reads back from a local disk may be in the page cache only, where a failed sync of the dead left it
   * (FAULTS W2): a tombstone's word that it was readable vouches for nothing that a power cut takes. None of
   * it was ever acknowledged, and one node alone takes such a WAL over, so its end may come down.
   */
  get #isLocal(): boolean {
    return this.#options.store.kind === "local";
  }

  /**
   * Looks until nothing is missing that a segment vouches for, twice at most: the pages of a list are of different moments, so that one
   * of a writer that goes on may name a segment and not the one before, which was on its way. Throws `corrupt` where it is missing.
   */
  async lookWhole(): Promise<void> {
    await this.look();
    const { mark } = this.#vouchedFor();
    for (let number = this.#options.position + 1; number <= mark; number++) {
      if (this.#found.has(number)) continue;
      await this.look();
      break;
    }
    if (this.#options.toldNumber === null) this.#passMissing();
    this.#assertWhole();
  }

  /**
   * What was uploaded is trimmed, and a database that was set back behind the upload does not know it. The replay can begin behind what is
   * missing, where each stream has its tail state again; or there is nothing left to replay. A segment below that no trim point passes
   * was not uploaded: it would be given up with the gap, so that the gap stays damage.
   */
  #passMissing(): void {
    const { mark } = this.#vouchedFor();
    let missing = 0;
    for (let number = this.#options.position + 1; number <= mark; number++) if (!this.#found.has(number)) missing = number;
    if (missing === 0) return;
    let trimPoint = 0;
    let isTrimmed = true;
    for (const [number, found] of this.#found) {
      if ("checksum" in found) trimPoint = Math.max(trimPoint, found.trimPoint);
      if ("damage" in found || !found.isTombstone) isTrimmed &&= number > missing;
    }
    if (missing <= trimPoint || isTrimmed) this.#start = Math.max(missing, trimPoint);
  }

  /** Lists again, and reads what was not seen before. */
  async look(): Promise<void> {
    const { store, registration, position } = this.#options;
    const numbers = await patiently(this.#options, () => store.list(registration, position));
    for (const number of numbers) {
      assert(number > position, "a WAL store lists above the number asked");
      if (!this.#found.has(number)) this.#adoptEarly(number);
    }
    const unseen = numbers.filter((number) => !this.#found.has(number));
    // A store does not say beforehand how large a segment is: each may be as large as the largest so far.
    for (let from = 0; from < unseen.length; ) {
      const fitting = Math.floor(TAKEOVER_READ_BYTES / (this.#largestBytes || SEGMENT_BYTES_DEFAULT));
      const readsAtOnce = Math.min(Math.max(fitting, 1), TAKEOVER_READS_MAX);
      const group = unseen.slice(from, from + readsAtOnce * (this.#largestBytes === 0 ? 1 : READS_PER_SIZE));
      await mapConcurrently(group, readsAtOnce, (number) => this.#read(number));
      from += group.length;
    }
  }

  /** What is known of a segment, and its bytes where they were kept, which they are no longer. Null: not read, bad, or vouched for by none. */
  takeDurable(number: number): { readonly found: SurveyedSegment; readonly bytes: Uint8Array | null } | null {
    const found = this.#found.get(number);
    if (found === undefined || "damage" in found || number > this.#highestMark) return null;
    const bytes = this.#kept.get(number) ?? null;
    this.#kept.delete(number);
    return { found, bytes };
  }

  #adoptEarly(number: number): void {
    const early = this.#options.early?.takeDurable(number) ?? null;
    if (early === null) return;
    this.#found.set(number, early.found);
    this.#largestBytes = Math.max(this.#largestBytes, early.found.sizeBytes);
    if (early.bytes !== null) this.#keep(number, early.bytes);
  }

  async #read(number: number): Promise<void> {
    const { store, registration } = this.#options;
    for (let badReads = 1; ; badReads++) {
      const bytes = await patiently(this.#options, () => store.read(registration, number));
      // Gone since it was listed: the same as never listed.
      if (bytes === null) return;
      this.#largestBytes = Math.max(this.#largestBytes, bytes.length);
      if (badReads === 1) this.#options.onSurveyed?.(bytes.length);
      try {
        const segment = decodeSegment(bytes, registration, number);
        const mark = Math.max(segment.trimPoint, segment.durableNumber);
        this.#highestMark = Math.max(this.#highestMark, mark);
        this.#found.set(number, {
          checksum: segment.checksum,
          isTombstone: segment.tombstoneBy !== null,
          durableNumber: segment.durableNumber,
          trimPoint: segment.trimPoint,
          mark,
          sizeBytes: bytes.length,
          cacheCostBytes: cacheCostBytes(segment.body),
        });
        this.#keep(number, bytes);
        return;
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
        if (badReads < WAL_BAD_READS_MAX) continue;
        this.#found.set(number, { damage: error.message });
        return;
      }
    }
  }

  #keep(number: number, bytes: Uint8Array): void {
    if (this.#keptBytes + bytes.length > TAKEOVER_KEPT_BYTES) return;
    this.#keptBytes += bytes.length;
    this.#kept.set(number, bytes);
  }

  /** Up to which number everything must be there, and the segment that says so; null: the last heartbeat did, or the position of the fence. */
  #vouchedFor(): { readonly mark: number; readonly witness: number | null } {
    const { position, toldNumber } = this.#options;
    let mark = Math.max(position, toldNumber ?? 0);
    let witness: number | null = null;
    for (const [number, found] of this.#found) {
      if ("damage" in found || found.mark <= mark || (found.isTombstone && this.#isLocal)) continue;
      mark = found.mark;
      witness = number;
    }
    return { mark, witness };
  }

  /** Throws `corrupt` for the first number that is missing, bad or a tombstone although a segment vouches for it. */
  #assertWhole(): void {
    const { registration, position } = this.#options;
    const { mark, witness } = this.#vouchedFor();
    for (let number = this.#start + 1; number <= mark; number++) {
      const found = this.#found.get(number);
      if (found !== undefined && "checksum" in found && !found.isTombstone) continue;
      const where = describeSegment(registration, number);
      const what = found === undefined ? "is missing" : "damage" in found ? `cannot be read (${found.damage})` : "is a tombstone";
      const why =
        witness === null
          ? `the last heartbeat of its writer vouches for everything up to ${mark}; the WAL is damaged or older than the database: copy it again from where it is whole, or start once with --accept-missing, which gives up what is not here`
          : `number ${witness} vouches for everything up to ${mark}; the WAL is damaged or the database is older than it. If no whole copy of it is left, start once with --accept-missing; where that is refused as well, move the WAL aside before: what was uploaded stays`;
      throw new PicoError("corrupt", `${where} in ${this.#options.store.description} ${what}, yet ${why}`, {
        where,
        number,
        witness,
        mark,
        position,
      });
    }
  }

  /** Where the log ends, and the number that a tombstone must take to make it so; null where the end is in place. */
  findEnd(): { readonly lastNumber: number; readonly tombstoneGoesTo: number | null } {
    let number = this.#start + 1;
    let firstBad: number | null = null;
    for (; ; number++) {
      const found = this.#found.get(number);
      if (found === undefined) break;
      if ("damage" in found) firstBad ??= number;
      else if (found.isTombstone) {
        const word = Math.max(this.#start, found.durableNumber);
        return { lastNumber: firstBad !== null && this.#isLocal ? Math.min(word, firstBad - 1) : word, tombstoneGoesTo: null };
      }
    }
    return { lastNumber: (firstBad ?? number) - 1, tombstoneGoesTo: number };
  }

  /** A crash during a write leaves such a tail, but so does a disk that corrupts the last segment, so the operator must see it. */
  logDiscardedTail(lastNumber: number): void {
    const { log, registration, store } = this.#options;
    const discarded = [...this.#found]
      .filter(([number, found]) => number > lastNumber && ("damage" in found || !found.isTombstone))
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
      reason: "damage" in found ? found.damage : `segment ${lastNumber + 1} was not complete when the WAL was ended`,
    });
  }

  result(lastNumber: number, isFenced: boolean): TakenWal {
    let sum = 0;
    let largest = 0;
    for (const [number, found] of this.#found) {
      if (number > lastNumber || "damage" in found) continue;
      sum += found.cacheCostBytes;
      largest = Math.max(largest, found.cacheCostBytes);
    }
    return { lastNumber, isFenced, cacheCostBytes: sum - largest, segments: () => this.#replay(lastNumber) };
  }

  async *#replay(lastNumber: number): AsyncGenerator<ReplayedSegment> {
    const ahead: Promise<ReplayedSegment>[] = [];
    let next = this.#start + 1;
    let aheadBytes = 0;
    const sizeOf = (number: number) => {
      const found = this.#found.get(number);
      assert(found !== undefined && !("damage" in found), "every number to replay was surveyed");
      return found.sizeBytes;
    };
    for (let number = next; number <= lastNumber; number++) {
      // One is always under way; more only as far as they are small.
      while (next <= lastNumber && (ahead.length === 0 || (ahead.length < TAKEOVER_READS_MAX && aheadBytes < TAKEOVER_KEPT_BYTES / 2))) {
        aheadBytes += sizeOf(next);
        const reading = this.#readAgain(next++);
        // The failure is met when its turn comes, or never where the caller stops before.
        reading.catch(() => {});
        ahead.push(reading);
      }
      const replayed = await ahead.shift();
      assert(replayed !== undefined, "the next segment is being read");
      aheadBytes -= sizeOf(number);
      yield replayed;
    }
  }

  async #readAgain(number: number): Promise<ReplayedSegment> {
    const { store, registration } = this.#options;
    const found = this.#found.get(number);
    const kept = this.#kept.get(number);
    this.#kept.delete(number);
    for (let attempt = 0; attempt < WAL_BAD_READS_MAX; attempt++) {
      const bytes = kept ?? (await patiently(this.#options, () => store.read(registration, number)));
      if (bytes === null) break;
      try {
        const segment = decodeSegment(bytes, registration, number);
        if (found !== undefined && "checksum" in found && found.checksum === segment.checksum) return { number, bytes, segment };
      } catch (error) {
        if (!isPicoError(error, "corrupt")) throw error;
      }
    }
    const where = describeSegment(registration, number);
    throw new PicoError("corrupt", `${where} in ${store.description} no longer reads back as it did`, { where, number });
  }
}

/** Returns once the number is taken, by this tombstone or by whatever came first; the next survey tells. */
async function putTombstone(
  options: TakeoverOptions & { readonly takenBy: RegistrationName },
  lastNumber: number,
  number: number,
): Promise<void> {
  const { store, registration, position, takenBy } = options;
  const bytes = encodeTombstone({ registration, number, trimPoint: position, durableNumber: lastNumber }, takenBy);
  await patiently(options, () => store.create(registration, number, bytes));
}

/** Repeats a call to the store that failed or whose answer was lost; every call here can be repeated. */
async function patiently<T>(options: TakeoverOptions, call: () => Promise<T>): Promise<T> {
  const { clock, random, signal } = options;
  for (let attempt = 1; ; attempt++) {
    if (signal?.aborted) throw stopping();
    try {
      return await call();
    } catch (error) {
      const isRetryable = isPicoError(error, "storage_failed") || isPicoError(error, "unknown_outcome");
      if (!isRetryable || attempt >= TAKEOVER_ATTEMPTS_MAX) throw error;
      await sleep(clock, backOffMs(random, attempt, WAL_RETRY_MS_MIN, WAL_RETRY_MS_MAX), signal);
    }
  }
}
