/** Rules out most bytes without decoding them, by looking for a piece of ASCII that every match must have, in any case. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { escapeUnit, fold, SPELLINGS_OF_ASCII } from "./text-folding.ts";

const PIECE_LENGTH_MAX = 32;
/** Setting it in both of two bytes ignores their case. It also confuses some other bytes, which only lets more through. */
const CASE_BIT = 0x20;
/** What is not ASCII, or has a short escape in JSON. Three s in a row can be spelled with ß in too many ways. */
const NOT_IN_PIECE = /[^ -~]|["\\/]|(?<=ss)s+/;

/** Returns false only if the range cannot have the text. */
export type PieceSearch = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Looks for text that is written as it is, or by `JSON.stringify`. It uses Horspool's algorithm. */
export function compilePlainSearch(text: string): PieceSearch {
  const wanted = utf8Encoder.encode(pieceOf(text)).map((byte) => byte | CASE_BIT);
  if (wanted.length === 0) return () => true;
  const last = wanted.length - 1;
  const shifts = new Uint8Array(256).fill(wanted.length);
  for (const [at, byte] of wanted.subarray(0, -1).entries()) shifts[byte] = last - at;
  return (bytes, start, end) => {
    for (let at = start + last; at < end; at += shifts[(bytes[at] ?? 0) | CASE_BIT] ?? 1) {
      for (let back = 0; ((bytes[at - back] ?? 0) | CASE_BIT) === wanted[last - back]; back++) if (back === last) return true;
    }
    return false;
  };
}

/**
 * The piece of a text may also be spelled with `\u` escapes, or with letters such as ß that fold to ASCII. That is rare, and slower to
 * look for. So this returns a function that chooses the search for some bytes, such as a whole batch, by whether they have any.
 */
export function compileSearchChoice(text: string): (bytes: Uint8Array) => PieceSearch {
  const piece = pieceOf(fold(text));
  const plainSearch = compilePlainSearch(piece);
  if (piece === "") return () => plainSearch;
  const pattern = new RegExp(patternOf(piece), "i");
  const anySearch: PieceSearch = (bytes, start, end) => pattern.test(bufferOf(bytes, start, end).toString("latin1"));
  const letters = [...new Set(piece)].flatMap((character) => SPELLINGS_OF_ASCII[character] ?? []);
  const signs = [...new Set(["\\u", ...letters.map((letter) => letter.slice(-1))])].map((sign) => Buffer.from(sign));
  return (bytes) => {
    const buffer = bufferOf(bytes, 0, bytes.length);
    return signs.some((sign) => buffer.includes(sign)) ? anySearch : plainSearch;
  };
}

function pieceOf(text: string): string {
  const longestRun = text.split(NOT_IN_PIECE).reduce((longest, run) => (run.length > longest.length ? run : longest));
  return longestRun.slice(0, PIECE_LENGTH_MAX);
}

function bufferOf(bytes: Uint8Array, start: number, end: number): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset + start, Math.max(0, end - start));
}

/** Matches every spelling of the piece, in bytes that are read as Latin-1. A single s may be half of a ß. */
function patternOf(piece: string): string {
  return piece.replace(/ss|./g, (part) => {
    const character = part.charAt(0);
    const one = anyOf([...new Set([character, character.toUpperCase()]), ...(SPELLINGS_OF_ASCII[character] ?? [])]);
    return part === "ss" ? `(?:${one}${one}|${anyOf(SPELLINGS_OF_ASCII.s ?? [])})` : one;
  });
}

/** Matches any of the texts, each character of which may be an escape. No two choices match the same bytes, or it could take long. */
function anyOf(texts: readonly string[]): string {
  const choices = new Set(texts.flatMap(encodingsOf).map((encoded) => (/^[A-Z]/.test(encoded) ? encoded.toLowerCase() : encoded)));
  const literals = [...choices].map((encoded) => Buffer.from(encoded).toString("latin1").replace(/./gs, escapeUnit));
  return `(?:${literals.join("|")})`;
}

function encodingsOf(text: string): string[] {
  if (text === "") return [""];
  const character = text.charAt(0);
  return [character, escapeUnit(character)].flatMap((first) => encodingsOf(text.slice(1)).map((rest) => first + rest));
}
