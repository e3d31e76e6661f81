/** Builds the Durable Streams request body for a batch of JSON records. */

const OPEN = 0x5b;
const COMMA = 0x2c;
const CLOSE = 0x5d;

/** Joins JSON texts into an array. The server stores each element as a record (Durable Streams protocol, section 9.1). */
export function joinJson(texts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const size = texts.reduce((sum, bytes) => sum + bytes.length + 1, 1);
  const array = new Uint8Array(size);
  let at = 0;
  for (const bytes of texts) {
    array[at] = at === 0 ? OPEN : COMMA;
    array.set(bytes, at + 1);
    at += bytes.length + 1;
  }
  array[at] = CLOSE;
  return array;
}
