/**
 * Encodes server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). CR, LF and CRLF all end a line
 * in that format, so a payload is split at all three and cannot end its own event or forge another.
 *
 * Every line starts with a field name, so a payload of only line breaks grows to six times its size. Lines are therefore
 * written byte by byte: any per-line overhead could be paid millions of times for one record.
 */

import { CARRIAGE_RETURN, LINE_FEED, SPACE } from "../../../lib/ascii.ts";
import { ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";
import { type Chunks, splitBytes } from "./chunks.ts";

/** An empty comment, which keeps proxies and idle timers from closing a quiet stream. */
export const SSE_COMMENT = utf8Encoder.encode(":\n\n");

const NEXT_LINE = utf8Encoder.encode("\ndata:");
const END = utf8Encoder.encode("\n\n");
/** Space reserved for the parts of an event other than its payload. */
const FRAME_BYTES = 64;

/** Appends one event. `name` and `id` must hold no line break; the payload may be any bytes. */
export function writeSseEvent(out: ByteWriter, name: string, id: string | null, payload: Uint8Array): void {
  out.reserve(payload.length + FRAME_BYTES);
  for (const chunk of sseEventChunks(name, id, [payload])) out.bytes(chunk);
}

export function encodeSseEvent(name: string, id: string | null, payload: Uint8Array): Uint8Array {
  const out = new ByteWriter(0);
  writeSseEvent(out, name, id, payload);
  return out.copy();
}

/** Like `writeSseEvent`, but takes the payload and produces the event in chunks. */
export function* sseEventChunks(name: string, id: string | null, payload: Chunks): Chunks {
  yield encodeHead(name, id);
  yield* dataLines(payload);
  yield END;
}

/** The same with the id last, for clients that expect `data` directly after `event`, as the Durable Streams conformance suite does. */
export function* sseEventChunksIdLast(name: string, id: string, payload: Chunks): Chunks {
  yield encodeHead(name, null);
  yield* dataLines(payload);
  yield utf8Encoder.encode(`\nid: ${id}\n\n`);
}

function* dataLines(payload: Chunks): Chunks {
  const lines = new ByteWriter(0);
  let before = LINE_FEED;
  for (const part of payload) {
    for (const chunk of splitBytes(part)) {
      const isVerbatim = (chunk[0] !== SPACE || !isLineEnd(before)) && !chunk.includes(LINE_FEED) && !chunk.includes(CARRIAGE_RETURN);
      if (!isVerbatim) writeLines(lines, chunk, before);
      before = chunk.at(-1) ?? before;
      yield isVerbatim ? chunk : lines.copy();
    }
  }
}

/** Encodes everything before the payload, including the `data:` of its first line. */
function encodeHead(name: string, id: string | null): Uint8Array {
  return utf8Encoder.encode(id === null ? `event: ${name}\ndata:` : `event: ${name}\nid: ${id}\ndata:`);
}

function isLineEnd(byte: number): boolean {
  return byte === LINE_FEED || byte === CARRIAGE_RETURN;
}

/** Overwrites `out` with the lines of `chunk`. Parsers drop one space after the colon, so a leading space is doubled. */
function writeLines(out: ByteWriter, chunk: Uint8Array, byteBefore: number): void {
  out.length = 0;
  out.reserve(chunk.length * NEXT_LINE.length);
  const { buffer } = out;
  let end = 0;
  let before = byteBefore;
  for (let at = 0; at < chunk.length; at++) {
    const byte = chunk[at] ?? 0;
    if (byte > SPACE) {
      buffer[end++] = byte;
    } else if (byte === CARRIAGE_RETURN || (byte === LINE_FEED && before !== CARRIAGE_RETURN)) {
      // Unrolled, because a loop takes twice as long.
      buffer[end] = LINE_FEED;
      buffer[end + 1] = 0x64;
      buffer[end + 2] = 0x61;
      buffer[end + 3] = 0x74;
      buffer[end + 4] = 0x61;
      buffer[end + 5] = 0x3a;
      end += NEXT_LINE.length;
    } else if (byte !== LINE_FEED) {
      if (byte === SPACE && isLineEnd(before)) buffer[end++] = SPACE;
      buffer[end++] = byte;
    }
    before = byte;
  }
  out.length = end;
}
