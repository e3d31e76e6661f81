/** Looks for text in the bytes of a record, as they are and with the escapes of JSON resolved. */
import type { Steps } from "../../lib/async/work-queue.ts";
import { KIB } from "../../lib/units.ts";
import type { EncodedRecord } from "../schemas/record-decoder.ts";
import { compileContains, fold } from "./text-folding.ts";

export const STEP_BYTES = 16 * KIB;
/** A letter can be written as a base and three accents, each as an escape. */
const CHARACTER_BYTES_MAX = 4 * "\\u0000".length;
/** The end of a window can cut off a letter's accents, or an escape. So these characters are left to the next window. */
const MARGIN_LENGTH = 16;
const ESCAPES = /(?:\\u[\da-fA-F]{4}|\\["\\/bfnrt])+/g;
const ACCENT_ESCAPES = /(?:\\u03[0-6][\da-fA-F])+/g;
/** The characters that JSON can write as a backslash and one more. */
const HAS_SHORT_ESCAPE = /["\\/\b\f\n\r\t]/;
const lenientDecoder = new TextDecoder();

export interface SearchedRecord extends EncodedRecord {
  /** The stored key or body, if its decoded form does not show all of its text. */
  readonly hiddenKey?: Uint8Array | null;
  readonly hiddenBody?: Uint8Array | null;
  /** The headers to look in, if not all of them. */
  readonly searchedHeaders?: EncodedRecord["headers"];
}

export function compileTextSearch(text: string): (record: SearchedRecord) => Steps<boolean> {
  const contains = compileContains(text);
  const escapeStart = HAS_SHORT_ESCAPE.test(text) ? "\\" : "\\u";
  const hasBackslash = text.includes("\\");
  const hasText = (part: string, marginLength: number): boolean => {
    if (!part.includes(escapeStart)) return contains(part, marginLength);
    // An escaped accent belongs to the letter before it, unless the search is for the escape itself.
    const asWritten = hasBackslash ? part : resolveEscapes(part, ACCENT_ESCAPES);
    return contains(asWritten, marginLength) || contains(resolveEscapes(part, ESCAPES), marginLength);
  };
  // Windows overlap, so that any match is whole in one of them.
  const windowBytes = STEP_BYTES + CHARACTER_BYTES_MAX * (fold(text).length + 2 * MARGIN_LENGTH);
  return function* ({ key, headers, searchedHeaders = headers, body, hiddenKey = null, hiddenBody = null }) {
    for (const bytes of [body, key, hiddenBody, hiddenKey, ...searchedHeaders.map(({ value }) => value)]) {
      for (let start = 0; bytes !== null && start < bytes.length; start += STEP_BYTES) {
        if (start > 0) yield;
        const window = bytes.length > STEP_BYTES ? bytes.subarray(start, start + windowBytes) : bytes;
        if (hasText(lenientDecoder.decode(window), start + windowBytes < bytes.length ? MARGIN_LENGTH : 0)) return true;
      }
    }
    return searchedHeaders.some(({ name }) => hasText(name, 0));
  };
}

function resolveEscapes(text: string, form: RegExp): string {
  return text.replace(form, (escapes) => JSON.parse(`"${escapes}"`));
}
