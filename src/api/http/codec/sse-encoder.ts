/**
 * Encodes server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). CR, LF and CRLF all end a line
 * in that format, so a payload is split at all three and cannot end its own event or forge another.
 *
 * Every line starts with a field name, so a payload of only line breaks grows to six times its size. Lines are therefore
 * written byte by byte: any per-line overhead could be paid millions of times for one record.
 */

import { ByteWriter, concatBytes, utf8Encoder } from "../../../lib/bytes.ts";
import { CARRIAGE_RETURN, LINE_FEED, SPACE } from "../../../lib/encoding/ascii.ts";
import { KIB } from "../../../lib/units.ts";
import { type Chunks, joinParts, splitBytes } from "./chunks.ts";

/** An empty comment, which keeps proxies and idle timers from closing a quiet stream. */
export const SSE_COMMENT = utf8Encoder.encode(":\n\n");

const NEXT_LINE_BYTES = "\ndata:".length;

/**
 * A token's events are written here and then copied, because each array or view costs as much as writing hundreds of bytes. Larger events
 * are joined from chunks, which is faster for them, since a chunk without a line break is not looked at byte by byte.
 */
const scratch = new Uint8Array(16 * KIB);
const scratchText = Buffer.from(scratch.buffer);

/** The text around the lines of a payload. It is ASCII, and may hold further events. */
export interface SseFrame {
  readonly before: string;
  readonly after: string;
}

/** `name` and `id` must be ASCII without a line break. */
export function sseFrame(name: string, id: string | null): SseFrame {
  return { before: id === null ? `event: ${name}\ndata:` : `event: ${name}\nid: ${id}\ndata:`, after: "\n\n" };
}

/** The same with the id last, for clients that expect `data` directly after `event`, as the Durable Streams conformance suite does. */
export function sseFrameIdLast(name: string, id: string): SseFrame {
  return { before: `event: ${name}\ndata:`, after: `\nid: ${id}\n\n` };
}

/** Returns a whole event as text. Unlike a payload, `line` must be ASCII, and hold neither a line break nor a leading space. */
export function sseEventText({ before, after }: SseFrame, line: string): string {
  return before + line + after;
}

/** Encodes one event, and after it the text of any further ones. The payload is the concatenation of `parts`, and may be any bytes. */
export function encodeSseEvent({ before, after }: SseFrame, parts: readonly Uint8Array[], further = ""): Uint8Array {
  let bytesMax = before.length + after.length + further.length;
  for (const part of parts) bytesMax += part.length * NEXT_LINE_BYTES;
  // Each part has a fixed cost among the chunks, and at the tail there is one for every append.
  if (bytesMax > scratch.length) return concatBytes([...sseEventChunks({ before, after: after + further }, [joinParts(parts)])]);

  let end = scratchText.write(before, 0, "latin1");
  let byteBefore = LINE_FEED;
  for (const part of parts) {
    end = writeLines(scratch, end, part, byteBefore);
    byteBefore = part[part.length - 1] ?? byteBefore;
  }
  end += scratchText.write(after + further, end, "latin1");
  return scratch.slice(0, end);
}

/** Like `encodeSseEvent`, but takes the payload and produces the event in chunks. */
export function* sseEventChunks({ before, after }: SseFrame, payload: Chunks): Chunks {
  yield utf8Encoder.encode(before);
  yield* dataLines(payload);
  yield utf8Encoder.encode(after);
}

function* dataLines(payload: Chunks): Chunks {
  const lines = new ByteWriter(0);
  let before = LINE_FEED;
  for (const part of payload) {
    for (const chunk of splitBytes(part)) {
      const isVerbatim = (chunk[0] !== SPACE || !isLineEnd(before)) && !chunk.includes(LINE_FEED) && !chunk.includes(CARRIAGE_RETURN);
      if (!isVerbatim) {
        lines.length = 0;
        lines.reserve(chunk.length * NEXT_LINE_BYTES);
        lines.length = writeLines(lines.buffer, 0, chunk, before);
      }
      before = chunk.at(-1) ?? before;
      yield isVerbatim ? chunk : lines.copy();
    }
  }
}

function isLineEnd(byte: number): boolean {
  return byte === LINE_FEED || byte === CARRIAGE_RETURN;
}

/**
 * Writes the lines of `chunk` from `start` on, and returns their end. `buffer` must have room for `NEXT_LINE_BYTES` for each byte. Parsers
 * drop one space after the colon, so a leading space is doubled.
 */
function writeLines(buffer: Uint8Array, start: number, chunk: Uint8Array, byteBefore: number): number {
  let end = start;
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
      end += NEXT_LINE_BYTES;
    } else if (byte !== LINE_FEED) {
      if (byte === SPACE && isLineEnd(before)) buffer[end++] = SPACE;
      buffer[end++] = byte;
    }
    before = byte;
  }
  return end;
}
