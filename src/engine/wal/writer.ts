/**
 * The writer of one registration's WAL: group commit over a `WalStore`.
 *
 * ```
 *  append ──▶ open segment ──seal──▶ queue ──at most inFlightMax──▶ create … settled
 *                                                                      │ in number order
 *                                                                  onDurable
 * ```
 *
 * An idle WAL seals at the end of the turn in which the first entry came and writes at once; while all
 * places of the store are taken the next segment collects. So latency is one store round trip when
 * there is little to do, and batches grow by themselves when there is much.
 *
 * Writers who are answered together mostly append again together. So behind a segment of several entries the next one
 * waits until as many have come, for as long as that segment took at most: they share few requests instead of
 * spreading over many, each of which costs the store, this process, and money. A lone writer never waits, nor does anybody
 * on a local disk, whose writes cost little.
 *
 * Invariants:
 * - Numbers rise by one from 1. A number's bytes are fixed at its first attempt and are the only ones
 *   ever offered for it.
 * - `onDurable` is called once a segment, in number order, only when it and all below it are durable. It
 *   is the only ground for an acknowledgement: a bare count of another registration says nothing.
 * - What proves too old is held (`stale-ack-guard.ts`).
 * - An outcome that is not known is settled by reading back, never assumed (`segment-put.ts`).
 * - What the store did not take is offered again one segment at a time, the lowest number first, and nothing is sent beside it: that
 *   many share a slow way to the store may be all that is wrong, and would be so again.
 * - Once fenced, failed or abandoned the writer is dead for good: nothing more becomes durable, whatever
 *   creates are still under way, and everyone who waits is told.
 */
import { assert } from "../../lib/assert.ts";
import type { ByteWriter } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { NEVER_SENT, type SentAt, sentNow } from "../../lib/clock-reading.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { fencedNode } from "../../lib/identity/fenced-error.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MAX } from "../../lib/limits.ts";
import type { Random } from "../../lib/random.ts";
import { DurationHistogram } from "../../lib/telemetry/duration-histogram.ts";
import { STALL_ANSWER_MS } from "./limits.ts";
import { OpenSegment } from "./open-segment.ts";
import type { WalPosition, WalSegment } from "./segment.ts";
import { describeSegment, encodeSegmentHeader, SEGMENT_HEADER_BYTES } from "./segment-format.ts";
import { settleSegment } from "./segment-put.ts";
import { FenceDoubt, type FenceDoubtOptions } from "./stale-ack-guard.ts";
import type { WalStore } from "./wal-store.ts";

/** How long a segment waits at most for the writers whom the one before has answered. */
export const GATHER_MS_MAX = 5;

export interface WalWriterOptions extends FenceDoubtOptions {
  readonly store: WalStore;
  readonly registration: RegistrationName;
  readonly random: Random;
  /** A segment seals at this size, even while all places of the store are taken. */
  readonly segmentBytes?: number;
  /** How long an idle WAL collects before it writes; 0 writes at the end of the turn. */
  readonly lingerMs?: number;
  /** The segment and all below it are durable. Must not throw. */
  readonly onDurable: (segment: WalSegment) => void;
  /** The store did not take a segment, which is offered again. Must not throw. */
  readonly onRetry?: (error: PicoError) => void;
  /** Another registration holds one of our numbers: `fenced_node`. Called once, and then never `onFailed`. */
  readonly onFenced: (error: PicoError) => void;
  /** The writer is dead: `durability`, or `corrupt` where our own segment reads back damaged. Called once, and then never `onFenced`. */
  readonly onFailed: (error: PicoError) => void;
}

/** A sealed segment on its way. */
interface Flight {
  readonly segment: WalSegment;
  readonly entryCount: number;
  /** Just before the first attempt. */
  sentAt: SentAt;
  isSettled: boolean;
  /** Resolved when all below it are settled, or the writer is dead. */
  readonly next: PromiseWithResolvers<void>;
}

/** The open segment takes entries until there are so many, or the timer fires. */
interface Gathering {
  readonly timer: Timer;
  entryCount: number;
}

/** What was written, for operators. */
export interface WalFigures {
  /** Segments that the store has confirmed, and their bytes. */
  readonly segmentCount: number;
  readonly segmentBytes: number;
  /** Segments being written. */
  readonly inFlightCount: number;
  /** Bytes taken that are not durable yet. */
  readonly undurableBytes: number;
  /** From the first attempt of a segment to its confirmation. */
  readonly flushes: DurationHistogram;
}

/** No timer waits less. */
const TIMER_MS = 1;

interface DurableWaiter {
  readonly number: number;
  readonly resolve: () => void;
  readonly reject: (error: PicoError) => void;
}

export class WalWriter {
  readonly #options: WalWriterOptions;
  readonly #segmentBytes: number;
  readonly #lingerMs: number;
  readonly #stopRetries = new AbortController();
  readonly #open = new OpenSegment();
  /** Sealed and not yet acknowledged, in number order; those from `#unsent` on were never attempted. */
  #flights: Flight[] = [];
  #unsent = 0;
  #inFlight = 0;
  #retrying = 0;
  #sealedNumber = 0;
  #durableNumber = 0;
  #settledCount = 0;
  #settledBytes = 0;
  readonly #flushes = new DurationHistogram();
  #trimPoint = 0;
  readonly #doubt: FenceDoubt;
  #provenAt = NEVER_SENT;
  #sealIsDue = false;
  #gathering: Gathering | null = null;
  #waiters: DurableWaiter[] = [];
  #proof: Promise<void> | null = null;
  #isStopping = false;
  #failure: PicoError | null = null;

  constructor(options: WalWriterOptions) {
    this.#options = options;
    this.#segmentBytes = options.segmentBytes ?? SEGMENT_BYTES_DEFAULT;
    this.#lingerMs = options.lingerMs ?? 0;
    this.#doubt = new FenceDoubt(options);
  }

  /** Highest sealed number; 0 before the first. */
  get sealedNumber(): number {
    return this.#sealedNumber;
  }

  /** Highest number that is durable with all below it; 0 before the first. */
  get durableNumber(): number {
    return this.#durableNumber;
  }

  get figures(): WalFigures {
    return {
      segmentCount: this.#settledCount,
      segmentBytes: this.#settledBytes,
      inFlightCount: this.#inFlight,
      undurableBytes: this.#flights.reduce((sum, { segment }) => sum + segment.length, this.#open.length),
      flushes: this.#flushes,
    };
  }

  /** Why the writer is dead; null while it lives. */
  get failure(): PicoError | null {
    return this.#failure;
  }

  /** The store refuses, or has not answered for `STALL_ANSWER_MS`: appends should be refused meanwhile. */
  get isStalled(): boolean {
    if (this.#retrying > 0) return true;
    const oldest = this.#flights[0];
    return oldest !== undefined && this.#unsent > 0 && this.#options.clock.monotonicMs() - oldest.sentAt.monotonicMs >= STALL_ANSWER_MS;
  }

  /** When this registration was certainly not fenced: taken before the newest durable segment was first sent. */
  get provenAt(): SentAt {
    return this.#provenAt;
  }

  /**
   * Adds what `encode` writes as one entry. Nothing is durable before `onDurable` was called with the
   * segment. Throws the writer's failure, `unavailable` once it stops, or `payload_too_large` for an entry that
   * no segment holds; these and an error of `encode` leave no trace.
   */
  append(encode: (out: ByteWriter) => void): WalPosition {
    this.#assertTakesAppends();
    this.#open.begin(this.#sealedNumber + 1);
    const position = this.#open.add(encode);
    if (position.end > SEGMENT_BYTES_MAX) return this.#moveToNext(position);
    if (position.end >= this.#segmentBytes) this.#sealOpen();
    else this.#sealSoon();
    return position;
  }

  /** Cuts behind the last entry and returns the highest sealed number, the cut's. */
  seal(): number {
    if (this.#failure === null && this.#open.hasEntries) this.#sealOpen();
    return this.#sealedNumber;
  }

  /** Resolves when `number`, which must be sealed, and all below it are durable. Rejects with the writer's failure. */
  whenDurable(number: number): Promise<void> {
    assert(number <= this.#sealedNumber, "a waiter waits for a sealed number");
    if (number <= this.#durableNumber) return Promise.resolve();
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => this.#waiters.push({ number, resolve, reject }));
  }

  /**
   * Proves that this registration is not fenced: sends what is open, or an empty segment, and resolves
   * when it and all below it are durable; `provenAt` then says how old that is. Callers that come meanwhile
   * share the proof. Rejects with the writer's failure.
   */
  prove(): Promise<void> {
    this.#proof ??= this.#sendProof().finally(() => {
      this.#proof = null;
    });
    return this.#proof;
  }

  /** Highest number already trimmable, for the headers to come. Never falls. */
  setTrimPoint(number: number): void {
    assert(number <= this.#durableNumber, "only durable segments are trimmed");
    this.#trimPoint = Math.max(this.#trimPoint, number);
  }

  /** Takes no more appends, seals, and resolves when everything is durable. Rejects with the writer's failure. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    const number = this.seal();
    if (this.#failure !== null) throw this.#failure;
    await this.whenDurable(number);
  }

  /** Gives up at once: nothing more becomes durable, retries end, waiting callers get `unavailable`. */
  abandon(): void {
    this.#die(new PicoError("unavailable", "the WAL writer was stopped before everything was durable", { retryAfterSeconds: 1 }));
  }

  #assertTakesAppends(): void {
    if (this.#failure !== null) throw this.#failure;
    if (this.#isStopping) throw new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 });
  }

  /** Moves the entry written last, with which the open segment is too large, into a segment of its own. */
  #moveToNext(position: WalPosition): WalPosition {
    const entry = this.#open.takeBack(position);
    if (SEGMENT_HEADER_BYTES + entry.length > SEGMENT_BYTES_MAX) {
      throw new PicoError("payload_too_large", `a WAL entry of ${entry.length} bytes fits no segment of ${SEGMENT_BYTES_MAX}`, {
        limit: SEGMENT_BYTES_MAX,
        size: entry.length,
      });
    }
    this.#sealOpen();
    return this.append((next) => next.bytes(entry));
  }

  #hasPlace(): boolean {
    return this.#inFlight < this.#options.store.inFlightMax && this.#retrying === 0;
  }

  #hasRoom(): boolean {
    return this.#hasPlace() && this.#unsent === this.#flights.length;
  }

  /** Lets the entries of this turn, and those that are waited for, share a segment. */
  #sealSoon(): void {
    if (this.#gathering !== null && this.#open.entryCount < this.#gathering.entryCount) return;
    if (this.#sealIsDue || !this.#hasRoom()) return;
    if (this.#lingerMs > 0) {
      this.#gather(this.#lingerMs, Number.POSITIVE_INFINITY);
    } else {
      this.#stopGathering();
      this.#sealIsDue = true;
      this.#options.clock.soon(this.#sealNow);
    }
  }

  readonly #sealNow = (): void => {
    this.#sealIsDue = false;
    this.#stopGathering();
    if (this.#failure === null && this.#open.hasEntries && this.#hasRoom()) this.#sealOpen();
  };

  /** One wait at a time, which what comes meanwhile makes no longer. */
  #gather(timeMs: number, entryCount: number): void {
    if (this.#gathering === null) this.#gathering = { timer: this.#options.clock.schedule(timeMs, this.#sealNow), entryCount };
    else this.#gathering.entryCount = entryCount;
  }

  #stopGathering(): void {
    this.#gathering?.timer.cancel();
    this.#gathering = null;
  }

  #sealOpen(): Flight {
    const { segment, entryCount } = this.#open.seal();
    this.#sealedNumber = segment.number;
    this.#stopGathering();
    const flight = { segment, entryCount, sentAt: NEVER_SENT, isSettled: false, next: Promise.withResolvers<void>() };
    this.#flights.push(flight);
    this.#send();
    return flight;
  }

  /** Starts queued segments, in number order, as far as the store has places. */
  #send(): void {
    this.#flights.find(({ isSettled }) => !isSettled)?.next.resolve();
    while (this.#unsent < this.#flights.length && this.#hasPlace()) {
      const flight = this.#flights[this.#unsent++];
      assert(flight !== undefined, "an unsent flight is queued");
      this.#inFlight++;
      void this.#fly(flight);
    }
  }

  /** Never rejects: every outcome ends in `#settle` or `#die`. */
  async #fly(flight: Flight): Promise<void> {
    try {
      const { segment, next } = flight;
      flight.sentAt = sentNow(this.#options.clock);
      // Awaited, so that no outcome, be it the writer's end, comes before the append that sealed has returned.
      const outcome = await this.#offer(segment, next.promise);
      if (this.#failure !== null) return;
      if (outcome === "ours") this.#settle(flight);
      else if (outcome !== "stopped") this.#die(this.#fencedAt(segment.number, outcome.foreignBy));
    } catch (error) {
      this.#die(isPicoError(error) ? error : new PicoError("durability", `the WAL writer failed: ${messageOf(error)}`, {}, error));
    }
  }

  async #offer(segment: WalSegment, whenNext: Promise<void>): ReturnType<typeof settleSegment> {
    const { store, registration, clock, random } = this.#options;
    let isRetried = false;
    const onRetry = (error: PicoError) => {
      if (!isRetried) this.#retrying++;
      isRetried = true;
      if (this.#failure === null) this.#options.onRetry?.(error);
    };
    try {
      encodeSegmentHeader(segment.bytes, {
        registration,
        number: segment.number,
        trimPoint: this.#trimPoint,
        durableNumber: this.#durableNumber,
      });
      const options = { store, registration, clock, random, signal: this.#stopRetries.signal, onRetry, whenNext };
      return await settleSegment(options, segment.number, segment.bytes);
    } finally {
      if (isRetried) this.#retrying--;
    }
  }

  #settle(flight: Flight): void {
    flight.isSettled = true;
    this.#inFlight--;
    const flushMs = this.#options.clock.monotonicMs() - flight.sentAt.monotonicMs;
    const answeredCount = this.#acknowledge();
    this.#settledCount += 1;
    this.#settledBytes += flight.segment.length;
    this.#flushes.record(flushMs);
    if (this.#failure !== null) return;
    this.#send();
    if (this.#sealIsDue || !this.#hasRoom()) return;
    const gatherMs = this.#options.store.kind === "local" ? 0 : Math.min(flushMs, GATHER_MS_MAX);
    if (this.#lingerMs === 0 && answeredCount > 1 && gatherMs >= TIMER_MS) {
      this.#gather(gatherMs, this.#open.entryCount + answeredCount);
    } else if (this.#gathering === null && this.#open.hasEntries) {
      // What collected while all places were taken has waited long enough.
      this.#sealOpen();
    }
  }

  /**
   * Tells of every settled segment that has no unsettled one below it, unless this registration may be over. Returns how many
   * entries these have.
   */
  #acknowledge(): number {
    const firstUnsettled = this.#flights.findIndex(({ isSettled }) => !isSettled);
    const settled = this.#flights.slice(0, firstUnsettled < 0 ? this.#flights.length : firstUnsettled);
    const youngest = settled.at(-1);
    if (youngest === undefined) return 0;
    if (!this.#doubt.isEndedBy(youngest.sentAt)) {
      this.#askForProof();
      return 0;
    }
    let answeredCount = 0;
    for (const { segment, entryCount, sentAt } of settled) {
      assert(segment.number === this.#durableNumber + 1, "segments become durable in number order");
      segment.state = "durable";
      this.#durableNumber = segment.number;
      this.#provenAt = sentAt;
      this.#options.onDurable(segment);
      if (this.#failure !== null) return 0;
      answeredCount += entryCount;
    }
    this.#flights.splice(0, settled.length);
    this.#unsent -= settled.length;
    this.#wakeWaiters();
    return answeredCount;
  }

  /** Once a doubt: whatever is sent from here on proves it, an empty segment where nothing waits to be sent. */
  #askForProof(): void {
    if (!this.#doubt.begin() || this.#unsent < this.#flights.length) return;
    this.#sealProof();
  }

  /** What is open, or an empty segment. */
  #sealProof(): Flight {
    this.#open.begin(this.#sealedNumber + 1);
    return this.#sealOpen();
  }

  #wakeWaiters(): void {
    if (this.#waiters.length === 0) return;
    const waiting: DurableWaiter[] = [];
    for (const waiter of this.#waiters) {
      if (waiter.number <= this.#durableNumber) waiter.resolve();
      else waiting.push(waiter);
    }
    this.#waiters = waiting;
  }

  async #sendProof(): Promise<void> {
    // Behind a stop the registration ends with the last number there is, and that one is uploaded.
    this.#assertTakesAppends();
    await this.whenDurable(this.#sealProof().segment.number);
  }

  #fencedAt(number: number, by: RegistrationName | null): PicoError {
    const { registration } = this.#options;
    const where = describeSegment(registration, number);
    return fencedNode(registration, by, `${where} is another's`, { where, number });
  }

  #die(failure: PicoError): void {
    if (this.#failure !== null) return;
    this.#failure = failure;
    this.#stopRetries.abort();
    this.#stopGathering();
    this.#open.fail();
    for (const { segment, next } of this.#flights) {
      if (segment.state !== "durable") segment.state = "failed";
      next.resolve();
    }
    this.#flights = [];
    this.#unsent = 0;
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) waiter.reject(failure);
    if (failure.code === "fenced_node") this.#options.onFenced(failure);
    else if (failure.code !== "unavailable") this.#options.onFailed(failure);
  }
}
