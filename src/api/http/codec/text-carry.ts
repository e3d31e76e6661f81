/**
 * Text whose characters or line breaks span two appends.
 *
 * Browsers decode each server-sent event separately, so an event must hold whole characters, and CR followed by LF must become one
 * line break even if two events share them. The *carry* is what an event stream remembers between two pages: the first bytes of a
 * character that it has not sent yet, or a CR that it has already sent as a line break. The carry is part of the reader's offset,
 * so the next request continues at the exact byte, on any node and in any read mode.
 */

import { concatBytes, EMPTY_BYTES } from "../../../lib/bytes.ts";
import { CARRIAGE_RETURN, LINE_FEED } from "../../../lib/encoding/ascii.ts";

const CARRY_BYTES_MAX = 3;
const SENT_CR = Uint8Array.of(CARRIAGE_RETURN);

/** The bytes to send, and the carry for the next page. An empty carry means none. */
export interface CarriedText {
  readonly parts: readonly Uint8Array[];
  readonly carry: Uint8Array;
}

export function isValidCarry(bytes: Uint8Array): boolean {
  return isSentCr(bytes) || incompleteSuffix(bytes).length === bytes.length;
}

/** True if the carry holds bytes that the reader has not received. */
export function hasUnsentBytes(carry: Uint8Array): boolean {
  return carry.length > 0 && !isSentCr(carry);
}

/** Continues after `carry` in a response that can hold any bytes. */
export function resumeBytes(carry: Uint8Array, parts: readonly Uint8Array[]): CarriedText {
  if (carry.length === 0) return { parts, carry };
  if (!isSentCr(carry)) return { parts: [carry, ...parts], carry: EMPTY_BYTES };
  const [first, ...rest] = parts.filter((part) => part.length > 0);
  if (first === undefined) return { parts: [], carry };
  return { parts: [first[0] === LINE_FEED ? first.subarray(1) : first, ...rest], carry: EMPTY_BYTES };
}

/** Continues after `carry` in an event. Holds back an incomplete last character, unless the stream ends with it. */
export function resumeText(carry: Uint8Array, parts: readonly Uint8Array[], isEnd: boolean): CarriedText {
  const resumed = resumeBytes(carry, parts);
  if (isEnd) return { parts: resumed.parts, carry: EMPTY_BYTES };
  const last = lastBytes(resumed.parts);
  if (last.length === 0) return resumed;
  if (last.at(-1) === CARRIAGE_RETURN) return { parts: resumed.parts, carry: SENT_CR };
  const held = incompleteSuffix(last);
  return { parts: withoutLastBytes(resumed.parts, held.length), carry: held };
}

/** True if the first byte continues a character that began earlier. */
export function startsInsideCharacter(parts: readonly Uint8Array[]): boolean {
  return isContinuation(parts.find((part) => part.length > 0)?.[0] ?? 0);
}

function isSentCr(carry: Uint8Array): boolean {
  return carry.length === 1 && carry[0] === CARRIAGE_RETURN;
}

function isContinuation(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

/** The start of a UTF-8 sequence at the end of `bytes` that still lacks bytes; empty if there is none. */
function incompleteSuffix(bytes: Uint8Array): Uint8Array {
  const start = bytes.findLastIndex((byte) => !isContinuation(byte));
  const lead = bytes[start] ?? 0;
  if (lead < 0xc2 || lead > 0xf4) return EMPTY_BYTES;
  const length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
  return bytes.length - start < length ? bytes.subarray(start) : EMPTY_BYTES;
}

/** A copy, so that a carry does not keep its page in memory. */
function lastBytes(parts: readonly Uint8Array[]): Uint8Array {
  const last: Uint8Array[] = [];
  let missing = CARRY_BYTES_MAX;
  for (let index = parts.length - 1; index >= 0 && missing > 0; index--) {
    const suffix = (parts[index] ?? EMPTY_BYTES).subarray(-missing);
    last.unshift(suffix);
    missing -= suffix.length;
  }
  return concatBytes(last);
}

function withoutLastBytes(parts: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  if (count === 0) return parts;
  const kept = [...parts];
  for (let excess = count; excess > 0; ) {
    const part = kept.pop() ?? EMPTY_BYTES;
    if (part.length > excess) kept.push(part.subarray(0, part.length - excess));
    excess -= part.length;
  }
  return kept;
}
