/** Reads a text file as lines of UTF-8, whatever its encoding and its line endings. */

import { CARRIAGE_RETURN, LINE_FEED } from "../../../lib/encoding/ascii.ts";
import { withoutByteOrderMark } from "../../../lib/encoding/saved-text.ts";
import { KIB } from "../../../lib/units.ts";
import { InputDecoder } from "../../append/input-encoding.ts";
import { InputLines } from "../../append/input-lines.ts";
import type { InputFile } from "./input-file.ts";
import type { ReadContext } from "./reader.ts";

const CHUNK_BYTES = 64 * KIB;
const BYTE_ORDER_MARK = "\ufeff";

export interface TextLine {
  /** Without its ending and without a byte order mark, which concatenated files have on any line. */
  readonly bytes: Uint8Array;
  /** What the file has between the previous line's bytes and these. */
  readonly breakBefore: string;
}

export function* textLines(file: InputFile, context: ReadContext): Generator<TextLine, void, undefined> {
  const { encoding } = context.options;
  const start = file.read(0, CHUNK_BYTES);
  const isCarriageReturnEnding = !new InputDecoder(start, encoding).isUtf16 && hasCarriageReturnEndings(start);
  const lines = new InputLines({ encoding, fromLine: 1 });
  let ending = "";
  for (let position = 0; ; position += CHUNK_BYTES) {
    const chunk = file.read(position, CHUNK_BYTES);
    const replacedEndings = isCarriageReturnEnding ? replaceCarriageReturns(chunk) : null;
    for (const line of lines.split(chunk)) {
      const bytes = withoutByteOrderMark(line);
      yield { bytes, breakBefore: bytes.length < line.length ? ending + BYTE_ORDER_MARK : ending };
      ending = replacedEndings?.next().value ?? lines.ending;
    }
    if (chunk.length === 0) return;
    context.advance((position + chunk.length) / file.sizeBytes);
  }
}

/** Turns each carriage return into a line feed. Returns the endings that the chunk had. */
function replaceCarriageReturns(chunk: Uint8Array): Iterator<string, undefined> {
  const endings: string[] = [];
  for (let at = 0; at < chunk.length; at++) {
    if (chunk[at] !== CARRIAGE_RETURN && chunk[at] !== LINE_FEED) continue;
    endings.push(chunk[at] === LINE_FEED ? "\n" : "\r");
    chunk[at] = LINE_FEED;
  }
  return endings.values();
}

/** Excel's "CSV (Macintosh)" ends lines with a carriage return alone, and may have line feeds inside cells. */
function hasCarriageReturnEndings(start: Uint8Array): boolean {
  const endings =
    Buffer.from(start)
      .toString("latin1")
      .match(/\r*\n|\r/g) ?? [];
  return endings[0] === "\r" && endings.every((ending) => ending.length === 1);
}
