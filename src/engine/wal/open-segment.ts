/**
 * The WAL segment that currently accepts entries, and its buffer. One slab is reused for successive segments. Sealing
 * copies the bytes into an exactly sized array, unless the segment nearly fills a slab that has grown too large to
 * reuse, in which case it keeps the slab.
 */
import { assert } from "../../lib/assert.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { type WalPosition, WalSegment } from "./segment.ts";
import { reserveSegmentHeader, SEGMENT_HEADER_BYTES } from "./segment-format.ts";

/** Initial size of the reusable buffer in which segments are built. */
export const WAL_SLAB_BYTES = 64 * KIB;
/** A slab is reused up to this size. Growing a new one for each segment of a busy producer costs more than copying the segment. */
const REUSED_SLAB_BYTES_MAX = 16 * MIB;
/** A slab above this size is dropped after a segment that is smaller than `WAL_SLAB_BYTES`. */
const KEPT_SLAB_BYTES_MAX = MIB;

export class OpenSegment {
  #slab: ByteWriter | null = null;
  #segment: WalSegment | null = null;
  #entryCount = 0;

  get entryCount(): number {
    return this.#entryCount;
  }

  /** Current size including the header, or 0 if no segment is open. */
  get length(): number {
    return this.#segment?.length ?? 0;
  }

  get hasEntries(): boolean {
    return this.length > SEGMENT_HEADER_BYTES;
  }

  /** Begins segment `number`, unless one is open. */
  begin(number: number): void {
    if (this.#segment !== null) return;
    this.#slab ??= new ByteWriter(WAL_SLAB_BYTES);
    this.#slab.length = 0;
    reserveSegmentHeader(this.#slab);
    this.#segment = WalSegment.open(number, this.#slab);
  }

  /** Adds the bytes that `encode` writes as one entry of any size. If `encode` throws, the segment is unchanged. */
  add(encode: (out: ByteWriter) => void): WalPosition {
    const segment = this.#segment;
    const out = this.#slab;
    assert(segment !== null && out !== null, "an entry goes into an open segment");
    const start = out.length;
    try {
      encode(out);
    } catch (error) {
      out.length = start;
      throw error;
    }
    this.#entryCount += 1;
    return { segment, start, end: out.length };
  }

  /** Removes the most recently added entry and returns its bytes. */
  takeBack({ start, end }: WalPosition): Uint8Array {
    const out = this.#slab;
    assert(out !== null && out.length === end, "only the last entry is taken back");
    const entry = out.buffer.slice(start, end);
    out.length = start;
    this.#entryCount -= 1;
    return entry;
  }

  /** Seals the segment. Afterwards no segment is open. */
  seal(): { readonly segment: WalSegment; readonly entryCount: number } {
    const segment = this.#segment;
    const slab = this.#slab;
    assert(segment !== null && slab !== null, "there is an open segment to seal");
    const isReused = slab.buffer.length <= (slab.length < WAL_SLAB_BYTES ? KEPT_SLAB_BYTES_MAX : REUSED_SLAB_BYTES_MAX);
    const isHandedOver = !isReused && slab.length >= slab.buffer.length * 0.875;
    segment.seal(isHandedOver ? slab.written() : slab.copy());
    if (!isReused) this.#slab = null;
    const entryCount = this.#entryCount;
    this.#segment = null;
    this.#entryCount = 0;
    return { segment, entryCount };
  }

  /** Marks the open segment as failed: it will never be durable. */
  fail(): void {
    if (this.#segment !== null) this.#segment.state = "failed";
  }
}
