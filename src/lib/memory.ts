import { KIB } from "./units.ts";

/** Freeing a smaller buffer costs more than it saves. */
const FREED_BYTES_MIN = 8 * KIB;

/**
 * Frees the buffer now, so that the next allocation reuses its pages. All views of it become empty: the caller must know that
 * none is in use. Does nothing if `bytes` is small or is only a part of its buffer.
 */
export function freeBuffer(bytes: Uint8Array): void {
  if (bytes.length < FREED_BYTES_MIN) return;
  const { buffer } = bytes;
  if (buffer instanceof ArrayBuffer && buffer.byteLength === bytes.length) buffer.transfer(0);
}
