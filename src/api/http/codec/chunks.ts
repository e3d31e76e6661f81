/** A large value as a lazy sequence of chunks, so that its encoding never has to be in memory at once. Chunks are never modified. */

import type { Steps, WorkQueue } from "../../../lib/async/work-queue.ts";
import { ByteWriter, concatBytes, utf8Encoder } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";

export type Chunks = Iterable<Uint8Array>;

/** Resolves with the next piece of a body, or null after the last. Must not be called again before that. */
export type NextPiece = () => Promise<Uint8Array | null>;

/** How much an encoder takes in one step. A multiple of 3, so that each chunk encodes to base64 without padding. */
export const CHUNK_BYTES = 48 * KIB;
/** A piece is one write to a socket. The runtime copies what the socket does not accept, so pieces must not be large. */
const PIECE_BYTES_MIN = CHUNK_BYTES;
const PIECE_BYTES_MAX = 512 * KIB;

/** Produces each piece in the work queue, and only when it is requested. */
export function piecesOf(work: WorkQueue, chunks: Chunks): NextPiece {
  const pieces = regroup(chunks);
  function* next(): Steps<Uint8Array | null> {
    yield;
    return pieces.next().value ?? null;
  }
  return () => work.run("page", next());
}

/** Produces all pieces, one per step. */
export function* collectPieces(chunks: Chunks): Steps<Uint8Array[]> {
  const pieces: Uint8Array[] = [];
  for (const piece of regroup(chunks)) {
    pieces.push(piece);
    yield;
  }
  return pieces;
}

/** Joins small chunks and splits large ones. No piece is empty. */
function* regroup(chunks: Chunks): Generator<Uint8Array, undefined> {
  let parts: Uint8Array[] = [];
  let sizeBytes = 0;
  for (const chunk of chunks) {
    for (const part of splitBytes(chunk, PIECE_BYTES_MAX)) {
      parts.push(part);
      sizeBytes += part.length;
      if (sizeBytes < PIECE_BYTES_MIN) continue;
      yield joinParts(parts);
      parts = [];
      sizeBytes = 0;
    }
  }
  if (sizeBytes > 0) yield joinParts(parts);
}

/** Concatenates the parts. A single part is returned without copying. */
export function joinParts(parts: readonly Uint8Array[]): Uint8Array {
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : concatBytes(parts);
}

/** Splits `bytes` into chunks without copying. */
export function* splitBytes(bytes: Uint8Array, chunkBytes = CHUNK_BYTES): Chunks {
  // A view of a small array costs more than the array itself.
  if (bytes.length > 0 && bytes.length <= chunkBytes) yield bytes;
  else for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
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
