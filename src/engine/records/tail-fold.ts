/**
 * Folds WAL entries onto a tail state: recovery and upload come by it to the state that the stream's
 * owner had after the last of them.
 *
 * Invariants: entries are consecutive (each change number one above the last, records at the tail), or
 * the fold throws `corrupt`. States given and handed out never change; the producers are copied at most
 * once between two `state` calls, however many entries there are.
 */
import { PicoError } from "../../lib/errors.ts";
import { PRODUCER_IDLE_MS, PRODUCER_PLACE_BYTES, PRODUCERS_MAX } from "../../lib/limits.ts";
import type { ProducerStamp, ProducerState, TailState } from "./tail-state.ts";

/** What of an entry changes a tail state; a decoded `WalEntry` is one. */
export interface TailChange {
  readonly streamId: number;
  readonly changeNumber: number;
  readonly baseOffset: number;
  readonly nextOffset: number;
  readonly timestampMs: number;
  readonly producer: ProducerStamp | null;
  readonly streamSeq: string | null;
  readonly closes: boolean;
}

export class TailFold {
  #changeNumber: number;
  #nextOffset: number;
  #lastTimestampMs: number;
  #streamSeq: string | null;
  #isClosed: boolean;
  #closedBy: ProducerStamp | null;
  #producers: ReadonlyMap<string, ProducerState>;
  /** The same map while it is ours to change; null while others may hold it. */
  #ownProducers: Map<string, ProducerState> | null = null;
  #producerPlaces: number;

  constructor(base: TailState) {
    this.#changeNumber = base.changeNumber;
    this.#nextOffset = base.nextOffset;
    this.#lastTimestampMs = base.lastTimestampMs;
    this.#streamSeq = base.streamSeq;
    this.#isClosed = base.isClosed;
    this.#closedBy = base.closedBy;
    this.#producers = base.producers;
    this.#producerPlaces = producerPlaces(base.producers.keys());
  }

  get changeNumber(): number {
    return this.#changeNumber;
  }

  get nextOffset(): number {
    return this.#nextOffset;
  }

  get lastTimestampMs(): number {
    return this.#lastTimestampMs;
  }

  get streamSeq(): string | null {
    return this.#streamSeq;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get closedBy(): ProducerStamp | null {
    return this.#closedBy;
  }

  producer(producerId: string): ProducerState | undefined {
    return this.#producers.get(producerId);
  }

  get producers(): ReadonlyMap<string, ProducerState> {
    return this.#producers;
  }

  /** What the producers take of `PRODUCERS_MAX`. */
  get producerPlaces(): number {
    return this.#producerPlaces;
  }

  /**
   * Whether this producer may be remembered from `nowMs` on: there is room, or others that were idle for `PRODUCER_IDLE_MS` make it.
   * Else the stream's owner refuses its append.
   */
  hasProducerRoom(producerId: string, nowMs: number): boolean {
    return this.#leavingFor(producerId, nowMs) !== null;
  }

  /** Throws `corrupt` unless the change is the one right behind the last. */
  apply(change: TailChange): void {
    if (change.changeNumber !== this.#changeNumber + 1) {
      throw broken(change.streamId, `change ${change.changeNumber} follows change ${this.#changeNumber}`);
    }
    if (change.baseOffset !== this.#nextOffset || change.nextOffset < change.baseOffset) {
      throw broken(change.streamId, `records ${change.baseOffset} to ${change.nextOffset} follow the tail ${this.#nextOffset}`);
    }
    this.#changeNumber = change.changeNumber;
    if (change.nextOffset > change.baseOffset) {
      this.#nextOffset = change.nextOffset;
      this.#lastTimestampMs = change.timestampMs;
    }
    if (change.streamSeq !== null) this.#streamSeq = change.streamSeq;
    if (change.closes) {
      this.#isClosed = true;
      this.#closedBy = change.producer;
    }
    if (change.producer !== null) this.#applyProducer(change.producer, change.timestampMs);
  }

  state(): TailState {
    this.#ownProducers = null;
    return {
      changeNumber: this.#changeNumber,
      nextOffset: this.#nextOffset,
      lastTimestampMs: this.#lastTimestampMs,
      streamSeq: this.#streamSeq,
      isClosed: this.#isClosed,
      closedBy: this.#closedBy,
      producers: this.#producers,
    };
  }

  #applyProducer(stamp: ProducerStamp, timestampMs: number): void {
    this.#ownProducers ??= new Map(this.#producers);
    this.#producers = this.#ownProducers;
    if (!this.#ownProducers.has(stamp.producerId)) {
      // What its owner took has its place, also where that owner counted otherwise: nobody is forgotten too early.
      const leaving = this.#leavingFor(stamp.producerId, timestampMs) ?? [];
      for (const producerId of leaving) this.#ownProducers.delete(producerId);
      this.#producerPlaces += producerPlaces([stamp.producerId]) - producerPlaces(leaving);
    }
    this.#ownProducers.set(stamp.producerId, { producerEpoch: stamp.producerEpoch, lastSeq: stamp.seq, lastUsedMs: timestampMs });
  }

  /**
   * Who gives their places up to a producer that is new: those that were idle for longest, and no more than it needs, so that a
   * clock that is wrong costs a few producers and not all. Null where too few were idle for long enough.
   */
  #leavingFor(producerId: string, nowMs: number): Iterable<string> | null {
    if (this.#producers.has(producerId)) return [];
    const places = producerPlaces([producerId]);
    const leaving = new Set<string>();
    // Where more are taken than there are, by an older count, it needs as many as it takes.
    for (let missing = Math.min(places, this.#producerPlaces + places - PRODUCERS_MAX); missing > 0; ) {
      const idlest = idlestBeside(this.#producers, leaving);
      if (nowMs - idlest.lastUsedMs < PRODUCER_IDLE_MS) return null;
      leaving.add(idlest.producerId);
      missing -= producerPlaces([idlest.producerId]);
    }
    return leaving;
  }
}

function idlestBeside(
  producers: ReadonlyMap<string, ProducerState>,
  leaving: ReadonlySet<string>,
): { readonly producerId: string; readonly lastUsedMs: number } {
  let idlest = { producerId: "", lastUsedMs: Number.POSITIVE_INFINITY };
  for (const [producerId, { lastUsedMs }] of producers) {
    if (lastUsedMs < idlest.lastUsedMs && !leaving.has(producerId)) idlest = { producerId, lastUsedMs };
  }
  return idlest;
}

/** What producers of these ids take of `PRODUCERS_MAX`: a long id counts as several. */
export function producerPlaces(producerIds: Iterable<string>): number {
  let places = 0;
  for (const id of producerIds) places += Math.max(1, Math.ceil(Buffer.byteLength(id) / PRODUCER_PLACE_BYTES));
  return places;
}

function broken(streamId: number, fact: string): PicoError {
  return new PicoError("corrupt", `WAL entries of stream ${streamId} do not follow each other: ${fact}`, {
    where: `WAL entries of stream ${streamId}`,
    streamId,
  });
}
