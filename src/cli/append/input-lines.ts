/** Turns the input of `pico append` into numbered lines of valid UTF-8. Holds at most one unfinished line. */
import { isUtf8 } from "node:buffer";
import { REQUEST_BYTES_DEFAULT } from "../../domain/limits.ts";
import { concatBytes, EMPTY_BYTES, utf8Encoder } from "../../lib/bytes.ts";
import { LINE_FEED } from "../../lib/encoding/ascii.ts";
import { PicoError } from "../../lib/errors.ts";
import { compressionOf } from "./compression.ts";
import {
  couldBeWindows1252,
  decodeWindows1252,
  detectWideEncoding,
  ENCODING_SAMPLE_BYTES,
  type InputEncoding,
  Utf16Converter,
} from "./input-encoding.ts";
import { InvalidInput } from "./invalid-input.ts";
import { LineSplitter, LineTooLong } from "./line-splitter.ts";

/** The longest accepted line: the largest record that a server with default settings accepts. */
export const CLI_LINE_BYTES_MAX = REQUEST_BYTES_DEFAULT;
/** Bytes shown on each side of the first one that is not ASCII. */
const EXCERPT_BYTES = 20;

export interface InputOptions {
  /** Null means UTF-8, with a check that the input is not UTF-16 or UTF-32. */
  readonly encoding: InputEncoding | null;
  /** The lines before this one are skipped unchecked. Lines count from 1. */
  readonly fromLine: number;
}

export class InputLines {
  readonly #options: InputOptions;
  readonly #splitter = new LineSplitter(CLI_LINE_BYTES_MAX);
  readonly #converter: Utf16Converter | null;
  /** The start of the input, held until it is long enough to show its encoding; null after that. */
  #start: Uint8Array | null = EMPTY_BYTES;
  #number = 0;

  constructor(options: InputOptions) {
    const { encoding } = options;
    this.#options = options;
    this.#converter = encoding === "utf-16le" || encoding === "utf-16be" ? new Utf16Converter(encoding) : null;
  }

  /** The number of the line that was yielded last. */
  get number(): number {
    return this.#number;
  }

  /** Yields the lines that end in `chunk`, which may share its memory. An empty chunk ends the input. Throws `InvalidInput`. */
  *split(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    const isEnd = chunk.length === 0;
    let bytes = chunk;
    if (this.#start !== null) {
      bytes = Buffer.concat([this.#start, chunk]);
      this.#start = isEnd || bytes.length >= ENCODING_SAMPLE_BYTES || bytes.includes(LINE_FEED) ? null : bytes;
      if (this.#start !== null) return;
      this.#checkStart(bytes);
    }
    if (this.#converter !== null) bytes = this.#converter.convert(bytes);
    if (this.#converter !== null && isEnd) bytes = concatBytes([bytes, this.#converter.end()]);
    try {
      for (const line of this.#splitter.split(this.#skipLines(bytes))) yield this.#check(line);
      const rest = isEnd ? this.#splitter.rest() : null;
      if (rest !== null) yield this.#check(rest);
      if (isEnd) this.#checkFromLineReached();
    } catch (error) {
      if (!(error instanceof LineTooLong)) throw error;
      const lastLine = this.#number + 1;
      throw new InvalidInput(`line ${lastLine} is longer than ${CLI_LINE_BYTES_MAX} bytes, the largest record`, { kind: "skip", lastLine });
    }
  }

  #checkStart(bytes: Uint8Array): void {
    const { encoding: given, fromLine: line } = this.#options;
    const compression = compressionOf(bytes);
    if (compression !== null) throw new InvalidInput(`the input is compressed with ${compression}`, { kind: "decompress", compression });
    const encoding = given === "utf-8" ? null : detectWideEncoding(bytes);
    if (encoding === null || encoding === given) return;
    const message = `the input is ${encoding.toUpperCase()}, not ${(given ?? "utf-8").toUpperCase()}`;
    const isSupported = encoding === "utf-16le" || encoding === "utf-16be";
    throw new InvalidInput(message, isSupported ? { kind: "decode", line, encoding } : { kind: "convert", line, encoding });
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

  #check(bytes: Uint8Array): Uint8Array {
    const line = ++this.#number;
    const { encoding: given } = this.#options;
    const isValid = isUtf8(bytes);
    if (this.#converter !== null) {
      if (isValid) return bytes;
      throw new InvalidInput(`line ${line} is not valid UTF-16`, { kind: "skip", lastLine: line });
    }
    // Files change their encoding midway if another program appends to them, as `>>` does in Windows PowerShell.
    const encoding = given !== "utf-8" && (!isValid || bytes.includes(0)) ? detectWideEncoding(bytes) : null;
    if (encoding !== null) {
      throw new InvalidInput(`line ${line} is ${encoding.toUpperCase()}, not UTF-8`, { kind: "convert", line, encoding });
    }
    // Also with Windows-1252: its accented letters almost never form valid UTF-8, and a file may mix the two.
    if (isValid) return bytes;
    if (given === "windows-1252") return utf8Encoder.encode(decodeWindows1252(bytes));
    if (!couldBeWindows1252(bytes)) {
      throw new InvalidInput(`line ${line} is not UTF-8: it holds binary data or a broken character`, { kind: "skip", lastLine: line });
    }
    const at = bytes.findIndex((byte) => byte >= 0x80);
    const excerpt = JSON.stringify(decodeWindows1252(bytes.subarray(Math.max(0, at - EXCERPT_BYTES), at + EXCERPT_BYTES)));
    const message = `line ${line} is not UTF-8: in Windows-1252 (Latin-1) it reads ${excerpt}`;
    throw new InvalidInput(message, { kind: "decode", line, encoding: "windows-1252" });
  }
}
