/** Tracks the entries that are not in a data object yet: their size, and their memory use, which is larger. */
import type { CachedSegment } from "./cached-segment.ts";

/** A full backlog takes this share of its limit on top, for the state of coordinators. */
export const BACKLOG_RESERVE_SHARE = 1 / 8;
/** While uploads are slow, the backlog is committed in this many parts. */
const PARTS = 4;

export class Backlog {
  #bytes = 0;
  #costBytes = 0;
  /** The part that was added since the last upload cut. */
  #uncutBytes = 0;
  #uncutCostBytes = 0;
  /** What was added since the backlog became full. The append that filled it may be larger than the whole reserve. */
  #reserveUsedBytes = 0;

  /** `costBytesMax`: memory use at which the backlog is full. `uploadBytes`: entry bytes that trigger an upload. */
  constructor(
    readonly costBytesMax: number,
    private readonly uploadBytes: number,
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

  get hasUncutPart(): boolean {
    return this.#uncutCostBytes >= this.costBytesMax / PARTS;
  }

  /** True at `uploadBytes`, and at half the memory limit at the latest. Entries that an upload has taken do not count. */
  get isUploadDue(): boolean {
    return this.#uncutBytes >= this.uploadBytes || this.#uncutCostBytes >= this.costBytesMax / 2;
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
  }

  /** Subtracts the entries of segments that have been uploaded. */
  remove(segments: readonly CachedSegment[]): void {
    for (const { entryBytes, costBytes } of segments) {
      this.#bytes -= entryBytes;
      this.#costBytes -= costBytes;
    }
  }
}
