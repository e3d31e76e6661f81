/** Large text as a JSON string, in chunks. It has the same bytes as `JSON.stringify` gives, without ever becoming a string. */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { CHUNK_BYTES, type Chunks, splitBytes } from "./chunks.ts";

const QUOTE = utf8Encoder.encode('"');
/** As in `\u001f`. */
const ESCAPE_BYTES_MAX = 6;

/** The escape sequence of each byte that needs one. */
const ESCAPES: readonly (Uint8Array | null)[] = Array.from({ length: 256 }, (_, byte) => {
  const escaped = JSON.stringify(String.fromCharCode(byte)).slice(1, -1);
  return escaped.length === 1 ? null : utf8Encoder.encode(escaped);
});

/** Shared by all encoders, because none yields while it uses it. */
let scratch: Uint8Array | null = null;

/** `utf8` must be valid UTF-8 as a whole. A chunk without escapes shares memory with it. */
export function* jsonStringChunks(utf8: Chunks): Chunks {
  yield QUOTE;
  for (const part of utf8) for (const chunk of splitBytes(part)) yield escapeChunk(chunk);
  yield QUOTE;
}

/** Replaces whatever is not valid UTF-8 by U+FFFD. */
export function* validUtf8Chunks(bytes: Uint8Array): Chunks {
  // The decoder buffers a character that is split across two chunks.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  for (const chunk of splitBytes(bytes)) yield utf8Encoder.encode(decoder.decode(chunk, { stream: true }));
  yield utf8Encoder.encode(decoder.decode());
}

function escapeChunk(chunk: Uint8Array): Uint8Array {
  scratch ??= new Uint8Array(CHUNK_BYTES * ESCAPE_BYTES_MAX);
  const out = scratch;
  let end = 0;
  for (let at = 0; at < chunk.length; at++) {
    const byte = chunk[at] ?? 0;
    const sequence = ESCAPES[byte] ?? null;
    if (sequence === null) out[end++] = byte;
    else for (let index = 0; index < sequence.length; index++) out[end++] = sequence[index] ?? 0;
  }
  return end === chunk.length ? chunk : out.slice(0, end);
}
