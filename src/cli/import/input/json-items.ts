/** Walks the elements of a JSON array, or the members of an object, in a file of any size. It checks only quotes and nesting. */

import {
  BACKSLASH,
  CLOSE_BRACE,
  CLOSE_BRACKET,
  COLON,
  COMMA,
  isJsonWhiteSpace,
  OPEN_BRACE,
  OPEN_BRACKET,
  QUOTE,
} from "../../../lib/encoding/ascii.ts";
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
  #at = 1;
  #isEnded = false;
  #isFirst = true;

  /** `position` is that of the opening bracket. */
  constructor(file: InputFile, position: number) {
    this.#file = file;
    this.#chunk = file.read(position, CHUNK_BYTES);
    this.#chunkStart = position;
    this.#isObject = this.#chunk[0] === OPEN_BRACE;
  }

  /** The position of the first byte that has not been looked at. */
  get position(): number {
    return this.#chunkStart + this.#at;
  }

  /** Returns null after the last item, and if the file ends before the item does. */
  next(): JsonItem | null {
    if (this.#isEnded) return null;
    let [start, valueStart, end, firstByte, depth] = [-1, -1, -1, 0, 0];
    let isInName = this.#isObject;
    let isInString = false;
    let isEscaped = false;
    for (; this.#at < this.#chunk.length || this.#load(); this.#at++) {
      const byte = this.#chunk[this.#at] ?? 0;
      if (isInString) {
        isInString = isEscaped || byte !== QUOTE;
        isEscaped = !isEscaped && byte === BACKSLASH;
      } else if (isJsonWhiteSpace(byte)) {
        this.hasLineBreak ||= byte === 0x0a || byte === 0x0d;
        continue;
      } else if (depth === 0 && (byte === COMMA || byte === CLOSE_BRACKET || byte === CLOSE_BRACE)) {
        this.#at++;
        this.#isEnded = byte !== COMMA;
        this.isClosed = byte === (this.#isObject ? CLOSE_BRACE : CLOSE_BRACKET);
        const isEmpty = this.#isFirst && this.#isEnded && start < 0;
        this.#isFirst = false;
        return isEmpty ? null : { start, valueStart, end, firstByte };
      } else {
        if (start < 0) start = this.position;
        if (isInName) isInName = byte !== COLON;
        else if (valueStart < 0) [valueStart, firstByte] = [this.position, byte];
        isInString = byte === QUOTE;
        if (byte === OPEN_BRACKET || byte === OPEN_BRACE) depth++;
        else if (byte === CLOSE_BRACKET || byte === CLOSE_BRACE) depth--;
      }
      end = this.#chunkStart + this.#at + 1;
    }
    this.#isEnded = true;
    return null;
  }

  /** Returns bytes of the file. Those of the last item are usually in memory. */
  read(start: number, end: number): Uint8Array {
    const from = start - this.#chunkStart;
    return from >= 0 ? this.#chunk.subarray(from, from + end - start) : this.#file.read(start, end - start);
  }

  #load(): boolean {
    this.#chunkStart += this.#chunk.length;
    this.#chunk = this.#file.read(this.#chunkStart, CHUNK_BYTES);
    this.#at = 0;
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
