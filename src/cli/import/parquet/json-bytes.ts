/** Writes JSON as UTF-8. A string for each cell, and encoding each row from those, would take half of an import's time. */
import { isUtf8 } from "node:buffer";
import { type ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const FIRST_PRINTABLE = 0x20;
const LAST_ASCII = 0x7f;
/** Room is reserved for escaping every byte, which would double the memory of a large value. */
const COPIED_BYTES_MAX = 4 * KIB;

/** `json` is JSON text, or a part of it. */
export function writeJsonText(out: ByteWriter, json: string): void {
  out.reserve(Buffer.byteLength(json));
  out.length += utf8Encoder.encodeInto(json, out.buffer.subarray(out.length)).written;
}

/** Writes `source[start, end)` as a JSON string. Returns false, and writes nothing, if it is long, has a control character or is not UTF-8. */
export function tryWriteString(out: ByteWriter, source: Uint8Array, start: number, end: number): boolean {
  if (end - start > COPIED_BYTES_MAX) return false;
  out.reserve(2 * (end - start) + 2);
  const { buffer } = out;
  let to = out.length;
  let allBits = 0;
  buffer[to++] = QUOTE;
  for (let at = start; at < end; at++) {
    const byte = source[at] ?? 0;
    if (byte < FIRST_PRINTABLE) return false;
    if (byte === QUOTE || byte === BACKSLASH) buffer[to++] = BACKSLASH;
    buffer[to++] = byte;
    allBits |= byte;
  }
  buffer[to++] = QUOTE;
  if (allBits > LAST_ASCII && !isUtf8(source.subarray(start, end))) return false;
  out.length = to;
  return true;
}
