/**
 * A large value as a lazy sequence of chunks. A chunk may be overwritten when the next one is produced, so the consumer holds
 * one at a time and yields to other work in between.
 */
import { TimeSlicer } from "../../lib/async/time-slicer.ts";
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { KIB } from "../../lib/limits.ts";

export type Chunks = Iterable<Uint8Array>;

/** A multiple of 3, so that each chunk encodes to base64 without padding. */
const CHUNK_BYTES = 48 * KIB;

export async function forEachChunk(chunks: Chunks, clock: Clock, consume: (chunk: Uint8Array) => void): Promise<void> {
  const slices = new TimeSlicer(clock);
  for (const chunk of chunks) {
    consume(chunk);
    const pause = slices.step(chunk.length);
    if (pause !== null) await pause;
  }
}

/** Splits `bytes` into chunks without copying. */
export function* splitBytes(bytes: Uint8Array): Chunks {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES);
}

/** Encodes the concatenation of `parts` as one base64 value. */
export function* base64Chunks(parts: Chunks): Chunks {
  const chunk = new ByteWriter();
  for (const part of parts) {
    for (let at = 0; at < part.length; ) {
      const added = part.subarray(at, at + CHUNK_BYTES - chunk.length);
      chunk.bytes(added);
      at += added.length;
      if (chunk.length < CHUNK_BYTES) continue;
      yield utf8Encoder.encode(chunk.written().toBase64());
      chunk.length = 0;
    }
  }
  yield utf8Encoder.encode(chunk.written().toBase64());
}
