/** Reads response bodies up to a size limit, or discards them. */
import { concatBytes, EMPTY_BYTES } from "../../lib/bytes.ts";
import { KIB } from "../../lib/units.ts";
import { malformed } from "../core/errors/stream-error.ts";

/** A body of at most this size is read in one call, which costs less than opening its stream. */
const SMALL_BODY_BYTES = 4 * KIB;

/**
 * Reads the whole body, and calls `onProgress` after each `progressBytes`. Throws `malformed_answer` beyond `bytesMax`, and whatever the
 * network throws if the body is cut off.
 */
export async function readBody(response: Response, bytesMax: number, progressBytes: number, onProgress: () => void): Promise<Uint8Array> {
  if (isSmallBody(response.headers.get("content-length"), response.headers.get("content-encoding"))) {
    const body = new Uint8Array(await response.arrayBuffer());
    if (body.length > bytesMax) throw tooLarge(bytesMax);
    return body;
  }
  const reader = response.body?.getReader();
  if (reader === undefined) return EMPTY_BYTES;
  const chunks: Uint8Array[] = [];
  let size = 0;
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : concatBytes(chunks);
    if ((size % progressBytes) + value.length >= progressBytes) onProgress();
    size += value.length;
    if (size > bytesMax) {
      ignoreFailure(reader.cancel());
      throw tooLarge(bytesMax);
    }
    chunks.push(value);
  }
}

/** Takes the headers `Content-Length` and `Content-Encoding`. The length of a compressed body does not tell its size. */
export function isSmallBody(length: string | null, encoding: string | null): boolean {
  return length !== null && Number(length) <= SMALL_BODY_BYTES && encoding === null;
}

function tooLarge(bytesMax: number): Error {
  return malformed(`the response exceeds the client's limit of ${bytesMax} bytes`);
}

/** Reads the start of a body as text, for use in an error message. */
export async function readBodyPrefix(response: Response, bytesMax: number): Promise<string> {
  const reader = response.body?.getReader();
  if (reader === undefined) return "";
  const decoder = new TextDecoder();
  let text = "";
  for (let size = 0; size < bytesMax; ) {
    const { done, value } = await reader.read();
    if (done) return text + decoder.decode();
    size += value.length;
    text += decoder.decode(value, { stream: true });
  }
  ignoreFailure(reader.cancel());
  return text;
}

/** Cancels an unread body to release its connection. */
export function discard(response: Response): void {
  if (response.body !== null) ignoreFailure(response.body.cancel());
}

/** The body is no longer needed, so a failure to cancel it does not matter. */
function ignoreFailure(cancelled: Promise<void>): void {
  cancelled.catch(() => undefined);
}
