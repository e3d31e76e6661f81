/** Tracks the entries that are not in a data object yet: their size, and their memory use, which is larger. */
import type { CachedSegment } from "./cached-segment.ts";

export class Backlog {
  #bytes = 0;
  #costBytes = 0;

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

  get isFull(): boolean {
    return this.#costBytes >= this.costBytesMax;
  }

  /** True at `uploadBytes`, and at half the memory limit at the latest. */
  get isUploadDue(): boolean {
    return this.#bytes >= this.uploadBytes || this.#costBytes >= this.costBytesMax / 2;
  }

  add(bytes: number, costBytes: number): void {
    this.#bytes += bytes;
    this.#costBytes += costBytes;
  }

  /** Subtracts the entries of segments that have been uploaded. */
  remove(segments: readonly CachedSegment[]): void {
    for (const { entryBytes, costBytes } of segments) {
      this.#bytes -= entryBytes;
      this.#costBytes -= costBytes;
    }
  }
}
