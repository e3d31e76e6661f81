/**
 * Tracks the entries that are not in a data object yet: their size, and their memory use, which is several times larger
 * for small entries.
 */
import type { CachedSegment, LogEntry } from "./log-cache.ts";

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

  add(entry: LogEntry): void {
    this.#bytes += entry.end - entry.start;
    this.#costBytes += entry.costBytes;
  }

  /** Subtracts the entries of segments that have been uploaded. */
  remove(segments: readonly CachedSegment[]): void {
    for (const { entries } of segments) {
      for (const entry of entries) {
        this.#bytes -= entry.end - entry.start;
        this.#costBytes -= entry.costBytes;
      }
    }
  }
}
