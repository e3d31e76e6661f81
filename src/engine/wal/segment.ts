/** A WAL segment in memory, and the position of an entry in it. See `segment-format.ts` for the stored format. */
import { assert } from "../../lib/assert.ts";
import type { ByteWriter } from "../../lib/bytes.ts";

/** `open` accepts entries, `sealed` waits for the store, `durable` is acknowledged, and `failed` never will be. */
export type WalSegmentState = "open" | "sealed" | "durable" | "failed";

/** A segment in memory. Keep a reference to the segment, not to its bytes: the buffer can be reallocated while it is open. */
export class WalSegment {
  state: WalSegmentState;
  #bytes: Uint8Array;
  #out: ByteWriter | null;

  private constructor(
    readonly number: number,
    out: ByteWriter | null,
    bytes: Uint8Array,
    state: WalSegmentState,
  ) {
    this.#out = out;
    this.#bytes = bytes;
    this.state = state;
  }

  static open(number: number, out: ByteWriter): WalSegment {
    return new WalSegment(number, out, out.buffer, "open");
  }

  /** Wraps a segment read from the store, including its header. */
  static stored(number: number, bytes: Uint8Array): WalSegment {
    return new WalSegment(number, null, bytes, "durable");
  }

  /** Header and body. While the segment is open, bytes past `length` are undefined. */
  get bytes(): Uint8Array {
    return this.#out === null ? this.#bytes : this.#out.buffer;
  }

  /** Current size, including the header. */
  get length(): number {
    return this.#out === null ? this.#bytes.length : this.#out.length;
  }

  /** Makes the segment immutable. `bytes` must be exactly what was written so far. */
  seal(bytes: Uint8Array): void {
    assert(this.state === "open", "only an open segment is sealed");
    this.#out = null;
    this.#bytes = bytes;
    this.state = "sealed";
  }
}

/** The position of an entry: bytes `[start, end)` of `segment.bytes`. */
export interface WalPosition {
  readonly segment: WalSegment;
  readonly start: number;
  readonly end: number;
}
