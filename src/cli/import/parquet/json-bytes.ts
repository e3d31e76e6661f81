/** Writes the JSON of a row as UTF-8, a cell at a time, so that no string is made for the whole row. */
import { type ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";

/** `json` is JSON text, or a part of it. */
export function writeJsonText(out: ByteWriter, json: string): void {
  out.reserve(Buffer.byteLength(json));
  out.length += utf8Encoder.encodeInto(json, out.buffer.subarray(out.length)).written;
}
