/** Reads a text file as lines of UTF-8, whatever its line endings, and also if it is UTF-16. */

import { CARRIAGE_RETURN, LINE_FEED } from "../../../lib/encoding/ascii.ts";
import { KIB } from "../../../lib/units.ts";
import { detectWideEncoding, ENCODING_SAMPLE_BYTES, type InputEncoding } from "../../append/input-encoding.ts";
import { InputLines } from "../../append/input-lines.ts";
import type { InputFile } from "./input-file.ts";
import type { ReadContext } from "./reader.ts";

const CHUNK_BYTES = 64 * KIB;

/** Yields every line, without its ending and without a byte order mark, which concatenated files have on any line. */
export function* textLines(file: InputFile, context: ReadContext): Generator<Uint8Array, void, undefined> {
  const start = file.read(0, CHUNK_BYTES);
  const isCarriageReturnEnding = detectWideEncoding(start) === null && hasCarriageReturnEndings(start);
  const lines = new InputLines({ encoding: textEncodingOf(file, context), fromLine: 1 });
  for (let position = 0; ; position += CHUNK_BYTES) {
    const chunk = file.read(position, CHUNK_BYTES);
    for (const line of lines.split(isCarriageReturnEnding ? chunk.map((byte) => (byte === CARRIAGE_RETURN ? LINE_FEED : byte)) : chunk)) {
      yield line[0] === 0xef && line[1] === 0xbb && line[2] === 0xbf ? line.subarray(3) : line;
    }
    if (chunk.length === 0) return;
    context.advance((position + chunk.length) / file.sizeBytes);
  }
}

/** Returns null for UTF-8, unless that was given. */
export function textEncodingOf(file: InputFile, { options }: ReadContext): InputEncoding | null {
  const wide = detectWideEncoding(file.read(0, ENCODING_SAMPLE_BYTES));
  return options.encoding ?? (wide === "utf-16le" || wide === "utf-16be" ? wide : null);
}

/** Excel's "CSV (Macintosh)" ends lines with a carriage return alone, and may have line feeds inside cells. */
function hasCarriageReturnEndings(start: Uint8Array): boolean {
  const endings =
    Buffer.from(start)
      .toString("latin1")
      .match(/\r*\n|\r/g) ?? [];
  return endings[0] === "\r" && endings.every((ending) => ending.length === 1);
}
