/** Recognises text that is not UTF-8, and converts the encodings that `pico append --encoding` accepts. */

import { concatBytes, EMPTY_BYTES, utf8Encoder } from "../../lib/bytes.ts";
import { LINE_FEED } from "../../lib/encoding/ascii.ts";

export const INPUT_ENCODINGS = ["utf-8", "utf-16le", "utf-16be", "windows-1252"] as const;
export type InputEncoding = (typeof INPUT_ENCODINGS)[number];
export type WideEncoding = "utf-16le" | "utf-16be" | "utf-32le" | "utf-32be";

/** Detection looks at no more than this many bytes. */
export const ENCODING_SAMPLE_BYTES = 1024;

/** UTF-32 comes first, because its little-endian byte order mark starts with that of UTF-16. */
const WIDE_ENCODINGS = [
  { encoding: "utf-32le", unitBytes: 4, isLittleEndian: true },
  { encoding: "utf-32be", unitBytes: 4, isLittleEndian: false },
  { encoding: "utf-16le", unitBytes: 2, isLittleEndian: true },
  { encoding: "utf-16be", unitBytes: 2, isLittleEndian: false },
] as const;
const BYTE_ORDER_MARK = 0xfeff;
/** Tab, line feed, form feed, carriage return and escape. */
const TEXT_CONTROLS = [0x09, LINE_FEED, 0x0c, 0x0d, 0x1b];
/** The alphabets from Latin to Greek Extended lie below this. Read as UTF-8, their high bytes would be control characters. */
const ALPHABETS_END = 0x2000;
const UNICODE_END = 0x110000;
/** A byte that valid UTF-8 never contains. */
const INVALID_BYTE = Uint8Array.of(0xff);

/** Returns the UTF-16 or UTF-32 encoding that `bytes` start in, or null. UTF-8 with an occasional NUL is neither. */
export function detectWideEncoding(bytes: Uint8Array): WideEncoding | null {
  const sample = bytes.subarray(0, ENCODING_SAMPLE_BYTES);
  const view = new DataView(sample.buffer, sample.byteOffset, sample.length);
  const readings = WIDE_ENCODINGS.map(({ encoding, unitBytes, isLittleEndian }) => ({
    encoding,
    unitBytes,
    units: Array.from({ length: Math.floor(sample.length / unitBytes) }, (_, index) =>
      unitBytes === 4 ? view.getUint32(index * 4, isLittleEndian) : view.getUint16(index * 2, isLittleEndian),
    ),
  }));
  const marked = readings.find(({ units }) => units[0] === BYTE_ORDER_MARK);
  if (marked !== undefined) return marked.encoding;
  if (!sample.includes(0)) return null;
  // A plain first line whose line feed would be the upper half of a character is UTF-8, whatever follows it.
  const lineEnd = sample.indexOf(LINE_FEED);
  const isFirstLinePlain = lineEnd >= 2 && sample.subarray(0, lineEnd).every(isTextUnit);
  const texts = readings
    .filter(({ units }) => units.length >= 2 && units.every(isTextUnit))
    .filter(({ units, unitBytes }) => !isFirstLinePlain || ((units[Math.floor(lineEnd / unitBytes)] ?? 0) & 0xff) === LINE_FEED);
  const withLineEnds = texts.filter(({ units }) => units.includes(LINE_FEED));
  const candidates = withLineEnds.length > 0 ? withLineEnds : texts;
  const alphabetic = candidates.find(({ units }) => units.filter((unit) => unit < ALPHABETS_END).length * 2 > units.length);
  // Chinese, Japanese and Korean text shows only in its line ends. If it is also valid UTF-8, there must be several, all with a NUL.
  const lineEnds = sample.filter((byte) => byte === LINE_FEED).length;
  const isWideOnly = (units: readonly number[]) => lineEnds >= 2 && units.filter((unit) => unit === LINE_FEED).length === lineEnds;
  const other = withLineEnds.find(({ units }) => isWideOnly(units) || !startsAsUtf8(sample));
  return (alphabetic ?? other)?.encoding ?? null;
}

function isTextUnit(unit: number): boolean {
  return unit < UNICODE_END && (unit >= 0x20 || TEXT_CONTROLS.includes(unit));
}

/** The sample may end in the middle of a character. */
function startsAsUtf8(sample: Uint8Array): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(sample, { stream: true });
    return true;
  } catch {
    return false;
  }
}

/** Whether a line that is not valid UTF-8 could be Windows-1252 text, rather than corrupt UTF-8 or binary data. */
export function couldBeWindows1252(line: Uint8Array): boolean {
  const hasUtf8Character = /[^\p{ASCII}\ufffd]/u.test(new TextDecoder().decode(line));
  return !hasUtf8Character && line.every(isTextUnit);
}

export function decodeWindows1252(bytes: Uint8Array): string {
  return new TextDecoder("windows-1252").decode(bytes);
}

/**
 * Converts UTF-16 to UTF-8 chunk by chunk, without its byte order mark. A broken character becomes a byte that is invalid
 * in UTF-8, so that the line check reports its line number and the lines before it are still appended.
 */
export class Utf16Converter {
  readonly #isBigEndian: boolean;
  /** The start of a character that continues in the next chunk. */
  #partial: Uint8Array = EMPTY_BYTES;
  #isAtStart = true;

  constructor(encoding: "utf-16le" | "utf-16be") {
    this.#isBigEndian = encoding === "utf-16be";
  }

  convert(chunk: Uint8Array): Uint8Array {
    const bytes = Buffer.concat([this.#partial, chunk]);
    let end = bytes.length - (bytes.length % 2);
    const isHighSurrogateLast = ((bytes[end - (this.#isBigEndian ? 2 : 1)] ?? 0) & 0xfc) === 0xd8;
    if (isHighSurrogateLast) end -= 2;
    this.#partial = bytes.subarray(end);
    const units = bytes.subarray(0, end);
    const decoded = (this.#isBigEndian ? units.swap16() : units).toString("utf16le");
    const text = this.#isAtStart ? decoded.replace(/^\ufeff/, "") : decoded;
    this.#isAtStart &&= end === 0;
    const parts = text.split(/\p{Surrogate}/u).flatMap((part) => [INVALID_BYTE, utf8Encoder.encode(part)]);
    return concatBytes(parts.slice(1));
  }

  /** Returns what is left at the end of the input. */
  end(): Uint8Array {
    return this.#partial.length === 0 ? EMPTY_BYTES : INVALID_BYTE;
  }
}
