/** Skips the ordinary bytes of JSON strings, which make up most of a batch, four at a time. */

const ONES = 0x01010101;
const HIGH_BITS = 0x80808080;
const SPACES = 0x20 * ONES;
const QUOTES = 0x22 * ONES;
const BACKSLASHES = 0x5c * ONES;
/** Creating a `DataView` takes as long as checking this many bytes one by one. */
const WORD_SCAN_BYTES_MIN = 512;

export class JsonText {
  readonly #words: DataView | null;

  constructor(private readonly bytes: Uint8Array) {
    this.#words = bytes.length < WORD_SCAN_BYTES_MIN ? null : new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Returns the position of the first quote, backslash or control character in `[from, stop)`, or `stop` if there is none. */
  skip(from: number, stop: number): number {
    const { bytes } = this;
    const words = this.#words;
    let at = from;
    for (; words !== null && at + 4 <= stop; at += 4) {
      const word = words.getInt32(at, true);
      // Subtracting sets the high bit of the lowest byte that was too small. `~word` excludes bytes whose high bit was set before.
      const borrows = (word - SPACES) | ((word ^ QUOTES) - ONES) | ((word ^ BACKSLASHES) - ONES);
      if ((borrows & ~word & HIGH_BITS) !== 0) break;
    }
    for (; at < stop; at++) {
      const byte = bytes[at] ?? 0;
      if (byte < 0x20 || byte === 0x22 || byte === 0x5c) break;
    }
    return at;
  }
}
