/** Splits chunks of input into lines, without their `\n` or `\r\n`. The last line may lack one. Buffers at most one unfinished line. */

import { concatBytes } from "../../lib/bytes.ts";
import { CARRIAGE_RETURN, LINE_FEED } from "../../lib/encoding/ascii.ts";

/** A line exceeds the limit. `split` has yielded all the lines before it. */
export class LineTooLong extends Error {
  override readonly name = "LineTooLong";
}

export class LineSplitter {
  /** Whether the line that `split` has yielded last ended with `\r\n`. */
  endedWithReturn = false;
  readonly #bytesMax: number;
  /** The chunks of the unfinished line. */
  #parts: Uint8Array[] = [];
  #size = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Yields the lines that end in `chunk`. They may share its memory, so consume them before passing the next chunk. */
  *split(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    let from = 0;
    for (let end = chunk.indexOf(LINE_FEED); end >= 0; end = chunk.indexOf(LINE_FEED, from)) {
      const line = this.#finish(chunk.subarray(from, end));
      from = end + 1;
      this.endedWithReturn = line.at(-1) === CARRIAGE_RETURN;
      yield this.endedWithReturn ? line.subarray(0, -1) : line;
    }
    if (from < chunk.length) this.#keep(new Uint8Array(chunk.subarray(from)));
  }

  /** Returns the unterminated last line, or null if the input ended with a line ending. */
  rest(): Uint8Array | null {
    return this.#size === 0 ? null : this.#finish(new Uint8Array(0));
  }

  #finish(end: Uint8Array): Uint8Array {
    this.#check(end.length);
    if (this.#size === 0) return end;
    const line = concatBytes([...this.#parts, end]);
    this.#parts = [];
    this.#size = 0;
    return line;
  }

  #keep(part: Uint8Array): void {
    this.#check(part.length);
    this.#parts.push(part);
    this.#size += part.length;
  }

  #check(more: number): void {
    if (this.#size + more > this.#bytesMax) throw new LineTooLong(`line is longer than ${this.#bytesMax} bytes`);
  }
}
