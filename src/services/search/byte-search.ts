/** Looks for text in the bytes of a record, whatever its case. */
import type { Steps } from "../../lib/async/work-queue.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { KIB } from "../../lib/limits.ts";
import type { EncodedRecord } from "../schemas/record-decoder.ts";

export const STEP_BYTES = 16 * KIB;
/** The characters that some JSON encoder escapes. */
const ESCAPABLE = /[^ -~]|["&'+/<=>\\`]/;
const ESCAPE_BYTES = 6;
const CASE_BIT = 0x20;
const lenientDecoder = new TextDecoder();

export function compileTextSearch(text: string): (record: EncodedRecord) => Steps<boolean> {
  const lowerCase = text.toLowerCase();
  const mayBeEscaped = ESCAPABLE.test(text);
  const hasText = (part: string): boolean =>
    part.toLowerCase().includes(lowerCase) || (mayBeEscaped && unescapeJson(part).toLowerCase().includes(lowerCase));
  const windowBytes = STEP_BYTES + ESCAPE_BYTES * text.length;
  return function* ({ key, headers, body }: EncodedRecord): Steps<boolean> {
    for (const bytes of [body, key, ...headers.map(({ value }) => value)]) {
      for (let at = 0; bytes !== null && at < bytes.length; at += STEP_BYTES) {
        if (at > 0) yield;
        if (hasText(lenientDecoder.decode(bytes.length > STEP_BYTES ? bytes.subarray(at, at + windowBytes) : bytes))) return true;
      }
    }
    return headers.some(({ name }) => hasText(name));
  };
}

/**
 * Returns a test for a piece of ASCII that all bytes with the text must have. It uses Horspool's algorithm, and setting one bit in each
 * byte ignores case.
 */
export function compilePieceSearch(text: string): (bytes: Uint8Array, start: number, end: number) => boolean {
  const pieces = text.split(ESCAPABLE);
  const piece = pieces.reduce((longest, each) => (each.length > longest.length ? each : longest)).slice(0, 32);
  if (piece === "") return () => true;
  const wanted = utf8Encoder.encode(piece).map((byte) => byte | CASE_BIT);
  const last = wanted.length - 1;
  const shifts = new Uint8Array(256).fill(wanted.length);
  for (const [at, byte] of wanted.subarray(0, -1).entries()) shifts[byte] = last - at;
  return (bytes: Uint8Array, start: number, end: number): boolean => {
    for (let at = start + last; at < end; at += shifts[(bytes[at] ?? 0) | CASE_BIT] ?? 1) {
      for (let back = 0; ((bytes[at - back] ?? 0) | CASE_BIT) === wanted[last - back]; back++) if (back === last) return true;
    }
    return false;
  };
}

function unescapeJson(text: string): string {
  return text.replace(/(?:\\u[\da-fA-F]{4}|\\["\\/nrt])+/g, (escapes) => JSON.parse(`"${escapes}"`));
}
