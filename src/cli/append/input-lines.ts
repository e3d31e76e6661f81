/** Turns the input of `pico append` into numbered lines of valid UTF-8. Holds at most one unfinished line. */
import { REQUEST_BYTES_DEFAULT } from "../../domain/limits.ts";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { LINE_FEED } from "../../lib/encoding/ascii.ts";
import { compressionOf, MAGIC_BYTES } from "../../lib/encoding/compression-magic.ts";
import { PicoError } from "../../lib/errors.ts";
import { InputDecoder, type InputEncoding } from "./input-encoding.ts";
import { describeTooLong, InvalidInput } from "./invalid-input.ts";
import { LineSplitter, LineTooLong } from "./line-splitter.ts";

/** The longest accepted line: the largest record that a server with default settings accepts. */
export const CLI_LINE_BYTES_MAX = REQUEST_BYTES_DEFAULT;

export interface InputOptions {
  /** That of `--encoding`, if it is given. */
  readonly encoding: InputEncoding | null;
  /** The lines before this one are skipped unchecked. Lines count from 1. */
  readonly fromLine: number;
}

export class InputLines {
  readonly #options: InputOptions;
  readonly #splitter = new LineSplitter(CLI_LINE_BYTES_MAX);
  /** The start of the input, held until it is long enough to show a byte order mark or a compression. */
  #start: Uint8Array = EMPTY_BYTES;
  #decoder: InputDecoder | null = null;
  #number = 0;

  constructor(options: InputOptions) {
    this.#options = options;
  }

  /** The number of the line that was yielded last. */
  get number(): number {
    return this.#number;
  }

  /** The ending of the line that was yielded last, if that had one. */
  get ending(): string {
    return this.#splitter.endedWithReturn ? "\r\n" : "\n";
  }

  /** Yields the lines that end in `chunk`, which may share its memory. An empty chunk ends the input. Throws `InvalidInput`. */
  *split(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    const isEnd = chunk.length === 0;
    let bytes = chunk;
    if (this.#decoder === null) {
      const start = Buffer.concat([this.#start, chunk]);
      if (!isEnd && start.length < MAGIC_BYTES && !start.includes(LINE_FEED)) {
        this.#start = start;
        return;
      }
      this.#decoder = this.#openDecoder(start);
      bytes = start.subarray(this.#decoder.markBytes);
    }
    const decoder = this.#decoder;
    try {
      for (const part of decoder.isUtf16 ? this.#convertUtf16(decoder, bytes, isEnd) : [bytes]) {
        const unread = this.#skipLines(part);
        // One check of all lines is much faster than one of each. It does not cover the first, which may have begun in an earlier chunk.
        const areOthersClean = decoder.isCleanUtf8(unread.subarray(unread.indexOf(LINE_FEED) + 1, unread.lastIndexOf(LINE_FEED) + 1));
        let isClean = false;
        for (const line of this.#splitter.split(unread)) {
          this.#number += 1;
          yield isClean ? line : this.#check(decoder, line);
          isClean = areOthersClean;
        }
      }
      const rest = isEnd ? this.#splitter.rest() : null;
      if (rest !== null) {
        this.#number += 1;
        yield this.#check(decoder, rest);
      }
      if (isEnd) this.#checkFromLineReached();
    } catch (error) {
      if (!(error instanceof LineTooLong)) throw error;
      const lastLine = this.#number + 1;
      throw new InvalidInput(describeTooLong(`line ${lastLine}`, CLI_LINE_BYTES_MAX), { kind: "skip", lastLine });
    }
  }

  #openDecoder(start: Uint8Array): InputDecoder {
    const { encoding, fromLine } = this.#options;
    const compression = compressionOf(start);
    if (compression !== null) throw new InvalidInput(`the input is compressed with ${compression}`, { kind: "decompress", compression });
    const decoder = new InputDecoder(start, encoding);
    // In UTF-16LE, the only NUL byte of the first line may be that of its line feed, which is split off with the second line.
    if (!decoder.isUtf16 && fromLine === 1) decoder.refuseNul(start.subarray(0, start.indexOf(LINE_FEED) + 2), "line 1", 1);
    return decoder;
  }

  /** Converts at most one line at a time, so that the lines before a broken character are still yielded, and the error names its line. */
  *#convertUtf16(decoder: InputDecoder, bytes: Uint8Array, isEnd: boolean): Generator<Uint8Array, void, undefined> {
    let from = 0;
    do {
      const lineFeedAt = bytes.indexOf(LINE_FEED, from);
      const end = lineFeedAt < 0 ? bytes.length : lineFeedAt + (decoder.encoding === "utf-16le" ? 2 : 1);
      const part = decoder.convertUtf16(bytes.subarray(from, end), { isEnd: isEnd && end >= bytes.length });
      const line = this.#number + 1;
      if (part === null)
        throw new InvalidInput(`line ${line} is not valid UTF-16`, { kind: "correct", line: Math.max(line, this.#options.fromLine) });
      yield part;
      from = end;
    } while (from < bytes.length);
  }

  /** Resuming just after the last line is allowed, whether or not that line ends with a line feed. */
  #checkFromLineReached(): void {
    const { fromLine } = this.#options;
    if (fromLine <= this.#number + 2) return;
    throw new PicoError("settings", `--from-line ${fromLine} is past the end of the input; give the whole original input`, {
      flag: "--from-line",
    });
  }

  #skipLines(bytes: Uint8Array): Uint8Array {
    let from = 0;
    for (; this.#number + 1 < this.#options.fromLine; this.#number++) {
      from = bytes.indexOf(LINE_FEED, from) + 1;
      if (from === 0) return EMPTY_BYTES;
    }
    return bytes.subarray(from);
  }

  #check(decoder: InputDecoder, bytes: Uint8Array): Uint8Array {
    return decoder.toUtf8(bytes, `line ${this.#number}`, this.#number);
  }
}
