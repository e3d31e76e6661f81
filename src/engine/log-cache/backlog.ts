/**
 * Tracks the entries that are not in a data object yet: their size, and their memory use, which is larger.
 *
 * A stream's first entry after each upload cut repeats its tail state, with all its producers. An upload cannot get rid of those bytes,
 * because the next entry brings them back. If they started an upload, each upload would cause the next. So large states count towards the
 * memory for producers instead of the backlog's.
 */
import { PicoError } from "../../lib/errors.ts";
import { decodeWalEntry, entryEnd, hasBase } from "../wal/entry.ts";
import type { CachedSegment } from "./cached-segment.ts";

/** A full backlog takes this share of its limit on top, for the state of coordinators. */
export const BACKLOG_RESERVE_SHARE = 1 / 8;
/** While uploads are slow, the backlog is committed in this many parts. */
const PARTS = 4;
/** The fields of an entry and a tail state with a few producers fit into this. */
const ORDINARY_HEAD_BYTES = 256;
/** Each upload costs two copies of the states. If memory allows, it waits until the other bytes are this many times as large. */
const BYTES_PER_STATE_BYTE = 4;

/** Returns how much of an entry with a tail state is due to that state being large. `headBytes` is its size without the records. */
export function largeStateBytes(headBytes: number): number {
  return Math.max(0, headBytes - ORDINARY_HEAD_BYTES);
}

/** Adds up `largeStateBytes` for the body of a stored segment. */
export function largeStateBytesIn(body: Uint8Array): number {
  let bytes = 0;
  for (let at = 0; at < body.length; at = entryEnd(body, at)) {
    if (!hasBase(body, at) || entryEnd(body, at) - at <= ORDINARY_HEAD_BYTES) continue;
    try {
      const { batch, end } = decodeWalEntry(body, at, "a WAL segment");
      bytes += largeStateBytes((batch?.start ?? end) - at);
    } catch (error) {
      // The replay reports an invalid entry. Here, the error would make an intact segment look like a torn one.
      if (!(error instanceof PicoError)) throw error;
    }
  }
  return bytes;
}

export class Backlog {
  #bytes = 0;
  #costBytes = 0;
  /** The part that was added since the last upload cut. */
  #uncutBytes = 0;
  #uncutCostBytes = 0;
  /** The large tail states among `#uncutBytes`, and the memory that their producers take. */
  #uncutStateBytes = 0;
  #uncutProducerBytes = 0;
  /** What was added since the backlog became full. The append that filled it may be larger than the whole reserve. */
  #reserveUsedBytes = 0;

  /** `costBytesMax`: memory use at which the backlog is full. `uploadBytes`: entry bytes that trigger an upload. */
  constructor(
    readonly costBytesMax: number,
    private readonly uploadBytes: number,
    private readonly producersBytesMax: number,
  ) {}

  get bytes(): number {
    return this.#bytes;
  }

  get costBytes(): number {
    return this.#costBytes;
  }

  /** Entry bytes that no upload has taken yet. */
  get uncutBytes(): number {
    return this.#uncutBytes;
  }

  get isFull(): boolean {
    return this.#costBytes >= this.costBytesMax;
  }

  get hasReserve(): boolean {
    return this.#reserveUsedBytes < this.costBytesMax * BACKLOG_RESERVE_SHARE;
  }

  /** False if the states that a cut would repeat take more memory than its commit frees. */
  get hasUncutPart(): boolean {
    return this.#uncutCostBytes >= Math.max(this.costBytesMax / PARTS, this.#uncutStateBytes);
  }

  /** True at `uploadBytes`, and at half the memory limit at the latest. Entries that an upload has taken do not count. */
  get isUploadDue(): boolean {
    const dueBytes = Math.max(this.uploadBytes, this.#uncutStateBytes * BYTES_PER_STATE_BYTE);
    return this.#uncutBytes - this.#uncutStateBytes >= dueBytes || this.#uncutCostBytes >= this.costBytesMax / 2;
  }

  /**
   * Adds a large tail state in `segment`, whose producers take `producerBytes` of memory. At twice the budget for producers, it counts like
   * any other bytes, because only an upload lets the node drop streams from its memory.
   */
  addState(segment: CachedSegment, stateBytes: number, producerBytes: number): void {
    if (this.#uncutProducerBytes >= 2 * this.producersBytesMax) {
      this.add(stateBytes, stateBytes);
      return;
    }
    segment.stateBytes += stateBytes;
    this.#bytes += stateBytes;
    this.#uncutBytes += stateBytes;
    this.#uncutStateBytes += stateBytes;
    this.#uncutProducerBytes += Math.max(producerBytes, stateBytes);
  }

  add(bytes: number, costBytes: number): void {
    this.#reserveUsedBytes = this.isFull ? this.#reserveUsedBytes + costBytes : 0;
    this.#bytes += bytes;
    this.#costBytes += costBytes;
    this.#uncutBytes += bytes;
    this.#uncutCostBytes += costBytes;
  }

  /** Records that an upload has taken all entries so far. */
  cut(): void {
    this.#uncutBytes = 0;
    this.#uncutCostBytes = 0;
    this.#uncutStateBytes = 0;
    this.#uncutProducerBytes = 0;
  }

  /** Subtracts the entries of segments that have been uploaded. */
  remove(segments: readonly CachedSegment[]): void {
    for (const { entryBytes, costBytes, stateBytes } of segments) {
      this.#bytes -= entryBytes;
      this.#costBytes -= costBytes - stateBytes;
    }
  }
}
