/**
 * Server-sent events (https://html.spec.whatwg.org/multipage/server-sent-events.html). CR, LF and CRLF
 * each end a line there, so a payload is split at all three: it cannot end its own event or forge another.
 *
 * Each line has a field name before it, so that a payload of line ends alone grows to six times its size. Hence lines are
 * written byte by byte: anything done once a line is done millions of times for one record.
 */
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import { cutBytes, type Pieces } from "./chunks.ts";

/** A comment: keeps proxies and idle timers from cutting a quiet stream. */
export const SSE_COMMENT = utf8Encoder.encode(":\n\n");

const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
const NEXT_LINE = utf8Encoder.encode("\ndata:");
const END = utf8Encoder.encode("\n\n");
/** More than the rest of an event takes. */
const FRAME_BYTES = 64;

/** Appends one event. `name` and `id` must hold no line break; the payload may be any bytes. */
export function writeSseEvent(out: ByteWriter, name: string, id: string | null, payload: Uint8Array): void {
  out.reserve(payload.length + FRAME_BYTES);
  for (const piece of sseEventPieces(name, id, [payload])) out.bytes(piece);
}

export function encodeSseEvent(name: string, id: string | null, payload: Uint8Array): Uint8Array {
  const out = new ByteWriter(0);
  writeSseEvent(out, name, id, payload);
  return out.copy();
}

/** As `writeSseEvent`, of a payload in parts. */
export function* sseEventPieces(name: string, id: string | null, payload: Pieces): Pieces {
  yield encodeHead(name, id);
  yield* dataLines(payload);
  yield END;
}

/** The same with the id last, for clients that expect `data` directly after `event`, as the Durable Streams conformance suite does. */
export function* sseEventPiecesIdLast(name: string, id: string, payload: Pieces): Pieces {
  yield encodeHead(name, null);
  yield* dataLines(payload);
  yield utf8Encoder.encode(`\nid: ${id}\n\n`);
}

function* dataLines(payload: Pieces): Pieces {
  const lines = new ByteWriter(0);
  let before = LF;
  for (const part of payload) {
    for (const piece of cutBytes(part)) {
      const isAsItIs = (piece[0] !== SPACE || !isLineEnd(before)) && !piece.includes(LF) && !piece.includes(CR);
      if (!isAsItIs) writeLines(lines, piece, before);
      before = piece.at(-1) ?? before;
      yield isAsItIs ? piece : lines.written();
    }
  }
}

/** All before the payload, the name of its first line included. */
function encodeHead(name: string, id: string | null): Uint8Array {
  return utf8Encoder.encode(id === null ? `event: ${name}\ndata:` : `event: ${name}\nid: ${id}\ndata:`);
}

function isLineEnd(byte: number): boolean {
  return byte === LF || byte === CR;
}

/** A parser drops one space behind the colon, so a line that begins with one gets another. Overwrites `out`. */
function writeLines(out: ByteWriter, piece: Uint8Array, byteBefore: number): void {
  out.length = 0;
  out.reserve(piece.length * NEXT_LINE.length);
  const { buffer } = out;
  let end = 0;
  let before = byteBefore;
  for (let at = 0; at < piece.length; at++) {
    const byte = piece[at] ?? 0;
    if (byte > SPACE) {
      buffer[end++] = byte;
    } else if (byte === CR || (byte === LF && before !== CR)) {
      // One by one: a loop takes twice the time.
      buffer[end] = LF;
      buffer[end + 1] = 0x64;
      buffer[end + 2] = 0x61;
      buffer[end + 3] = 0x74;
      buffer[end + 4] = 0x61;
      buffer[end + 5] = 0x3a;
      end += NEXT_LINE.length;
    } else if (byte !== LF) {
      if (byte === SPACE && isLineEnd(before)) buffer[end++] = SPACE;
      buffer[end++] = byte;
    }
    before = byte;
  }
  out.length = end;
}
