/** Returns the result of a read as a local store does. */
export function readInto(bytes: Uint8Array | null, into: Uint8Array | undefined): Uint8Array | null {
  if (bytes === null || into === undefined) return bytes;
  into.set(bytes);
  return into.subarray(0, bytes.length);
}
