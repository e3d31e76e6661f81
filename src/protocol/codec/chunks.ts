/**
 * Large values in pieces. Each is made when it is asked for, and may be overwritten when the next one is: whoever walks
 * them holds one at a time, and gives way to other work in between.
 */
import { WorkSlices } from "../../lib/async/time-slicer.ts";
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { KIB } from "../../lib/limits.ts";

export type Pieces = Iterable<Uint8Array>;

/** Whole groups of base64. */
const PIECE_BYTES = 48 * KIB;

export async function forEachPiece(pieces: Pieces, clock: Clock, take: (piece: Uint8Array) => void): Promise<void> {
  const slices = new WorkSlices(clock);
  for (const piece of pieces) {
    take(piece);
    const pause = slices.step(piece.length);
    if (pause !== null) await pause;
  }
}

/** Views of them. */
export function* cutBytes(bytes: Uint8Array): Pieces {
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) yield bytes.subarray(at, at + PIECE_BYTES);
}

/** All of `parts`, one behind the other, as one value in base64. */
export function* base64Pieces(parts: Pieces): Pieces {
  const piece = new ByteWriter();
  for (const part of parts) {
    for (let at = 0; at < part.length; ) {
      const added = part.subarray(at, at + PIECE_BYTES - piece.length);
      piece.bytes(added);
      at += added.length;
      if (piece.length < PIECE_BYTES) continue;
      yield utf8Encoder.encode(piece.written().toBase64());
      piece.length = 0;
    }
  }
  yield utf8Encoder.encode(piece.written().toBase64());
}
