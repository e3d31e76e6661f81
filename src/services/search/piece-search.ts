/** Rules out most bytes without decoding them, by looking for a piece of ASCII that every match must have, in any case. */
import { isAscii } from "node:buffer";
import { utf8Encoder } from "../../lib/bytes.ts";
import { escapeUnit, fold, LIGATURES, SPELLINGS_OF_ASCII } from "./text-folding.ts";

const PIECE_LENGTH_MAX = 32;
/** Setting it in both of two bytes ignores their case. It also confuses some other bytes, which only lets more through. */
const CASE_BIT = 0x20;
/** What is not ASCII, or has a short escape in JSON. Three s in a row can be spelled with ß in too many ways. */
const NOT_IN_PIECE = /[^ -~]|["\\/]|(?<=ss)s+/;
/** The bytes with which every ligature starts, so that one pass finds them all. */
const LIGATURE_START = utf8Encoder.encode("ﬁ").subarray(0, -1);

/** Returns false only if the range cannot have the text. */
export type PieceSearch = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Looks for a piece that is written as it is. It uses Horspool's algorithm. */
function compilePlainSearch(piece: string): PieceSearch {
  const wanted = utf8Encoder.encode(piece).map((byte) => byte | CASE_BIT);
  if (wanted.length === 0) return () => true;
  const last = wanted.length - 1;
  const shifts = new Uint8Array(256).fill(wanted.length);
  for (const [at, byte] of wanted.subarray(0, -1).entries()) shifts[byte] = last - at;
  const endsAt = (bytes: Uint8Array, at: number): boolean => {
    for (let back = 1; back <= last; back++) if (((bytes[at - back] ?? 0) | CASE_BIT) !== wanted[last - back]) return false;
    return true;
  };
  const lastByte = wanted[last];
  return (bytes, start, end) => {
    if (end - start <= last) return false;
    // Each step waits for the one before it, so the processor can search two halves in the time of one.
    const middle = (start + last + end) >>> 1;
    let left = start + last;
    let right = middle;
    while (left < middle && right < end) {
      const leftByte = (bytes[left] ?? 0) | CASE_BIT;
      const rightByte = (bytes[right] ?? 0) | CASE_BIT;
      if ((leftByte === lastByte && endsAt(bytes, left)) || (rightByte === lastByte && endsAt(bytes, right))) return true;
      left += shifts[leftByte] ?? 1;
      right += shifts[rightByte] ?? 1;
    }
    const restEnd = left < middle ? middle : end;
    for (let at = left < middle ? left : right; at < restEnd; ) {
      const byte = (bytes[at] ?? 0) | CASE_BIT;
      if (byte === lastByte && endsAt(bytes, at)) return true;
      at += shifts[byte] ?? 1;
    }
    return false;
  };
}

/**
 * The piece of a text may also be spelled with `\u` escapes, or with letters such as ß that fold to ASCII. That is rare, and slower to
 * look for. So this returns a function that looks at a long range once, and chooses the search for its parts.
 */
export function compileSearchChoice(text: string): (bytes: Uint8Array, start: number, end: number) => PieceSearch {
  const piece = pieceOf(fold(text));
  const plainSearch = compilePlainSearch(piece);
  if (piece === "") return () => plainSearch;
  // The native search is many times faster, but cannot ignore case.
  const hasCaselessRun = compileIncludes([longestOf(piece.split(/[a-z]/))]);
  const hasAnyEscape = compileIncludes(["\\u"]);
  // A search is compiled for each page, and most pages need neither of these.
  let otherSpellings: OtherSpellings | undefined;
  let anySearch: PieceSearch | undefined;
  const spellings = (): OtherSpellings => {
    otherSpellings ??= compileOtherSpellings(piece);
    return otherSpellings;
  };
  return (bytes, start, end) => {
    const buffer = bufferOf(bytes, start, end);
    const isPlain = (isAscii(buffer) || !spellings().hasLetter(buffer)) && !(hasAnyEscape(buffer) && spellings().hasEscape(buffer));
    if (isPlain) return hasCaselessRun(buffer) && plainSearch(bytes, start, end) ? plainSearch : findsNothing;
    anySearch ??= compileAnySearch(piece);
    return anySearch;
  };
}

/** Whether bytes have a letter or an escape with which the piece might be spelled. */
interface OtherSpellings {
  readonly hasLetter: (buffer: Buffer) => boolean;
  readonly hasEscape: (buffer: Buffer) => boolean;
}

function compileOtherSpellings(piece: string): OtherSpellings {
  const characters = [...new Set(piece + piece.toUpperCase())];
  const letters = characters.flatMap((character) => SPELLINGS_OF_ASCII[character] ?? []).map((letter) => letter.slice(-1));
  const ligatures = ligaturesFor(piece);
  // Without their last digit, few escapes have to be looked for, and those of most other letters still differ.
  const escapes = [...characters, ...letters, ...ligatures].map((character) => escapeUnit(character).slice("\\u".length, -1));
  return {
    hasLetter: compileIncludes(ligatures.length === 0 ? letters : [...letters, LIGATURE_START]),
    hasEscape: compileIncludes(escapes.flatMap((digits) => [`\\u${digits}`, `\\u${digits.toUpperCase()}`])),
  };
}

function findsNothing(): boolean {
  return false;
}

function compileIncludes(texts: readonly (string | Uint8Array)[]): (buffer: Buffer) => boolean {
  const distinct = Array.from(new Set(texts), (text) => Buffer.from(text));
  return (buffer) => distinct.some((bytes) => buffer.includes(bytes));
}

function compileAnySearch(piece: string): PieceSearch {
  const pattern = new RegExp([patternOf(piece), ...ligaturesFor(piece).map((ligature) => anyOf([ligature]))].join("|"), "i");
  return (bytes, start, end) => pattern.test(bufferOf(bytes, start, end).toString("latin1"));
}

/** Returns the ligatures that can be part of a match: those inside the piece, around it, or across one of its ends. */
function ligaturesFor(piece: string): string[] {
  const overlaps = (left: string, right: string): boolean =>
    left.includes(right) || [...left].some((_, at) => right.startsWith(left.slice(at)));
  return LIGATURES.filter(([, letters]) => overlaps(piece, letters) || overlaps(letters, piece)).map(([ligature]) => ligature);
}

function pieceOf(text: string): string {
  return longestOf(text.split(NOT_IN_PIECE)).slice(0, PIECE_LENGTH_MAX);
}

function longestOf(runs: readonly string[]): string {
  return runs.reduce((longest, run) => (run.length > longest.length ? run : longest));
}

export function bufferOf(bytes: Uint8Array, start: number, end: number): Buffer {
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
