/** Reads a text file as lines of UTF-8, whatever its encoding and its line endings. */

import { CARRIAGE_RETURN, LINE_FEED } from "../../../lib/encoding/ascii.ts";
import { withoutByteOrderMark } from "../../../lib/encoding/saved-text.ts";
import { KIB } from "../../../lib/units.ts";
import { InputDecoder } from "../../append/input-encoding.ts";
import { InputLines } from "../../append/input-lines.ts";
import type { InputFile } from "./input-file.ts";
import type { ReadContext } from "./reader.ts";

const CHUNK_BYTES = 64 * KIB;

/** Yields every line, without its ending and without a byte order mark, which concatenated files have on any line. */
export function* textLines(file: InputFile, context: ReadContext): Generator<Uint8Array, void, undefined> {
  const { encoding } = context.options;
  const start = file.read(0, CHUNK_BYTES);
  const isCarriageReturnEnding = !new InputDecoder(start, encoding).isUtf16 && hasCarriageReturnEndings(start);
  const lines = new InputLines({ encoding, fromLine: 1 });
  for (let position = 0; ; position += CHUNK_BYTES) {
    const chunk = file.read(position, CHUNK_BYTES);
    for (const line of lines.split(isCarriageReturnEnding ? chunk.map((byte) => (byte === CARRIAGE_RETURN ? LINE_FEED : byte)) : chunk)) {
      yield withoutByteOrderMark(line);
    }
    if (chunk.length === 0) return;
    context.advance((position + chunk.length) / file.sizeBytes);
  }
}

/** Excel's "CSV (Macintosh)" ends lines with a carriage return alone, and may have line feeds inside cells. */
function hasCarriageReturnEndings(start: Uint8Array): boolean {
  const endings =
    Buffer.from(start)
      .toString("latin1")
      .match(/\r*\n|\r/g) ?? [];
  return endings[0] === "\r" && endings.every((ending) => ending.length === 1);
}
