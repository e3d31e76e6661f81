/** Walks the elements of a JSON array, or the members of an object, in a file of any size. It checks only quotes and nesting. */

import {
  CARRIAGE_RETURN,
  CLOSE_BRACE,
  CLOSE_BRACKET,
  COLON,
  COMMA,
  isJsonWhiteSpace,
  LINE_FEED,
  OPEN_BRACE,
} from "../../../lib/encoding/ascii.ts";
import { END, JsonTokens } from "../../../lib/encoding/json-tokens.ts";
import { KIB } from "../../../lib/units.ts";
import type { InputFile } from "./input-file.ts";

const CHUNK_BYTES = 64 * KIB;

/** Positions in the file, without the white space around the item. */
export interface JsonItem {
  readonly start: number;
  /** Where a member's value starts; `start` for an element. */
  readonly valueStart: number;
  readonly end: number;
  /** The first byte of the value, or 0 if there is none, as after a trailing comma. */
  readonly firstByte: number;
}

export class JsonItems {
  /** Whether there has been a line break between any two tokens. */
  hasLineBreak = false;
  /** Whether the matching bracket has been reached. */
  isClosed = false;
  readonly #file: InputFile;
  readonly #isObject: boolean;
  #chunk: Uint8Array;
  #chunkStart: number;
  readonly #tokens: JsonTokens;
  #isEnded = false;
  #isFirst = true;

  /** `position` is that of the opening bracket. */
  constructor(file: InputFile, position: number) {
    this.#file = file;
    this.#chunk = file.read(position, CHUNK_BYTES);
    this.#chunkStart = position;
    this.#tokens = new JsonTokens(this.#chunk);
    this.#isObject = this.#tokens.next() === OPEN_BRACE;
  }

  /** The position of the first byte that has not been looked at. */
  get position(): number {
    return this.#chunkStart + this.#tokens.end;
  }

  /** Returns null after the last item, and if the file ends before the item does. */
  next(): JsonItem | null {
    if (this.#isEnded) return null;
    const tokens = this.#tokens;
    const item = { start: -1, valueStart: -1, end: -1, firstByte: 0 };
    let isInName = this.#isObject;
    for (let first = this.#nextToken(); first !== END; first = this.#nextToken()) {
      if (tokens.depth === 0 || (tokens.depth === 1 && first === COMMA)) {
        this.#isEnded = first !== COMMA;
        this.isClosed = first === (this.#isObject ? CLOSE_BRACE : CLOSE_BRACKET);
        const isEmpty = this.#isFirst && this.#isEnded && item.start < 0;
        this.#isFirst = false;
        return isEmpty ? null : item;
      }
      const tokenStart = this.#chunkStart + tokens.start;
      if (item.start < 0) item.start = tokenStart;
      if (isInName) isInName = first !== COLON;
      else if (item.valueStart < 0) {
        item.valueStart = tokenStart;
        item.firstByte = first;
      }
      while (tokens.isUnterminated) if (!this.#load()) break;
      item.end = this.position;
    }
    this.#isEnded = true;
    return null;
  }

  /** Returns bytes of the file. Those of the last item are usually in memory. */
  read(start: number, end: number): Uint8Array {
    const from = start - this.#chunkStart;
    return from >= 0 ? this.#chunk.subarray(from, from + end - start) : this.#file.read(start, end - start);
  }

  /** A literal that spans two chunks becomes two tokens, which makes no difference to an item. */
  #nextToken(): number {
    const tokens = this.#tokens;
    for (;;) {
      const spaceStart = tokens.end;
      const first = tokens.next();
      for (let at = spaceStart; at < tokens.start; at++)
        this.hasLineBreak ||= this.#chunk[at] === LINE_FEED || this.#chunk[at] === CARRIAGE_RETURN;
      if (first !== END || !this.#load()) return first;
    }
  }

  /** Returns false at the end of the file. */
  #load(): boolean {
    this.#chunkStart += this.#chunk.length;
    this.#chunk = this.#file.read(this.#chunkStart, CHUNK_BYTES);
    this.#tokens.continueWith(this.#chunk);
    return this.#chunk.length > 0;
  }
}

/** Returns the position of the first byte from `position` on that is not white space or a byte order mark, or null if there is none. */
export function findToken(file: InputFile, position: number): number | null {
  for (let from = position; from < file.sizeBytes; from += CHUNK_BYTES) {
    const at = file.read(from, CHUNK_BYTES).findIndex((byte) => !isJsonWhiteSpace(byte));
    if (at >= 0) return file.read(from + at, 3).toHex() === "efbbbf" ? findToken(file, from + at + 3) : from + at;
  }
  return null;
}
