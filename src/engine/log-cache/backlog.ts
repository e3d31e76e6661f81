/** Entries that no data object holds yet: their bytes, and the memory that they take, which is several times that where they are small. */
import type { CachedSegment, LogEntry } from "./log-cache.ts";

export class Backlog {
  #bytes = 0;
  #costBytes = 0;

  /** Of memory, from which on it is full; and of entries, from which on an upload is due. */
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

  /** Well before it is full, whatever is set. */
  get isUploadDue(): boolean {
    return this.#bytes >= this.uploadBytes || this.#costBytes >= this.costBytesMax / 2;
  }

  add(entry: LogEntry): void {
    this.#bytes += entry.end - entry.start;
    this.#costBytes += entry.costBytes;
  }

  /** They are uploaded. */
  remove(segments: readonly CachedSegment[]): void {
    for (const { entries } of segments) {
      for (const entry of entries) {
        this.#bytes -= entry.end - entry.start;
        this.#costBytes -= entry.costBytes;
      }
    }
  }
}
