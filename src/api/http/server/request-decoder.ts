/**
 * Decodes request bodies that have a `Content-Encoding`.
 *
 * A small body can expand a million times, so no memory is taken for the output until its size is known. A large output is therefore
 * decoded twice: once to measure it, which stops at the limit, and once into a buffer of its size. That happens on another thread, for
 * one body at a time, so that only one decoder's window is in memory.
 */

import { constants, createGunzip, createZstdDecompress, gunzipSync, zstdDecompressSync } from "node:zlib";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { findZstdFramingProblem, zstdInputOf } from "../../../lib/encoding/zstd-frame.ts";
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { KIB } from "../../../lib/units.ts";
import { requireClient } from "../../../services/ownership/client-gone.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import type { HeaderRecord } from "./exchange.ts";

export type ContentEncoding = "gzip" | "zstd";

/** The value of `Accept-Encoding` in a 415. */
export const ACCEPTED_ENCODINGS = "gzip, zstd";

/** This much output takes about a millisecond. */
const BLOCKING_BYTES_MAX = 256 * KIB;
/** A larger input is unlikely to stay within that. */
const BLOCKING_INPUT_BYTES_MAX = 64 * KIB;
/** Each chunk takes a trip to the other thread. */
const CHUNK_BYTES = 256 * KIB;
/** HTTP limits the window of zstd to 8 MiB (RFC 9659). */
const ZSTD_PARAMETERS = { [constants.ZSTD_d_windowLogMax]: 23 };

const DECODERS = {
  gzip: { now: gunzipSync, open: createGunzip, options: {} },
  zstd: { now: zstdDecompressSync, open: createZstdDecompress, options: { params: ZSTD_PARAMETERS } },
} as const;

/** What the blocking decoders return with the option `info`. */
interface Decoded {
  readonly buffer: Uint8Array;
  readonly engine: { readonly bytesWritten: number };
}

export interface EncodedBody {
  readonly encoding: ContentEncoding;
  readonly bytes: Uint8Array;
  /** The limit for the output. */
  readonly bytesMax: number;
  /** Called once, before the output is kept. It must throw if the size is above `bytesMax`, and is then told only a lower bound. */
  readonly admit: (sizeBytes: number) => void;
  /** Aborts when the client has gone. */
  readonly signal: AbortSignal;
}

/** Returns null if the body is not encoded. Throws `unsupported_encoding`. */
export function contentEncodingOf(headers: HeaderRecord): ContentEncoding | null {
  const name = encodingNameOf(headers);
  if (name === null || name === "gzip" || name === "zstd") return name;
  if (name === "x-gzip") return "gzip";
  const problem = `header Content-Encoding: ${quoteInput(name)} is not supported`;
  throw new PicoError("unsupported_encoding", `${problem}; compress the body once with gzip or zstd, or send it uncompressed`, {
    what: "content-encoding",
  });
}

/** For a body whose hash or signature covers the bytes as they are sent. Throws `bad_request`. */
export function rejectContentEncoding(headers: HeaderRecord): void {
  if (encodingNameOf(headers) === null) return;
  throw new PicoError("bad_request", "header Content-Encoding: this route takes a body as it is sent; send it uncompressed", {
    what: "content-encoding",
  });
}

function encodingNameOf(headers: HeaderRecord): string | null {
  const name = headers["content-encoding"]?.toLowerCase() ?? "";
  return name === "" || name === "identity" ? null : name;
}

export class RequestDecoder {
  #last: Promise<unknown> = Promise.resolve();

  /** Returns new memory. Throws `bad_request` unless the input is complete and nothing follows it, and what `admit` throws. */
  decode(body: EncodedBody): MaybePromise<Uint8Array> {
    const small = decodeIfSmall(body);
    if (small !== null) {
      body.admit(small.length);
      // The decoder's buffer is larger than its output.
      return new Uint8Array(small);
    }
    const output = this.#last.then(() => decodeLarge(body));
    const forget = (): void => {};
    this.#last = output.then(forget, forget);
    return output;
  }
}

function decodeIfSmall(body: EncodedBody): Uint8Array | null {
  if (body.bytes.length > BLOCKING_INPUT_BYTES_MAX) return null;
  const { now, options } = DECODERS[body.encoding];
  try {
    const { buffer, engine } = now(body.bytes, { ...options, maxOutputLength: BLOCKING_BYTES_MAX, info: true }) as unknown as Decoded;
    rejectTrailingBytes(body, engine.bytesWritten);
    return buffer;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") return null;
    throw undecodable(body, error);
  }
}

async function decodeLarge(body: EncodedBody): Promise<Uint8Array> {
  requireClient(body.signal);
  const sizeBytes = await decodeInto(null, body);
  body.admit(sizeBytes);
  const output = new Uint8Array(sizeBytes);
  await decodeInto(output, body);
  return output;
}

/** Returns the size of the output, or stops as soon as that is above the limit. */
async function decodeInto(output: Uint8Array | null, body: EncodedBody): Promise<number> {
  const { open, options } = DECODERS[body.encoding];
  const decoder = open({ ...options, chunkSize: CHUNK_BYTES });
  decoder.end(body.bytes);
  let sizeBytes = 0;
  try {
    for await (const chunk of decoder as AsyncIterable<Uint8Array>) {
      output?.set(chunk, sizeBytes);
      sizeBytes += chunk.length;
      // A decoder never returns to a buffer that it has filled, and only such a one is freed.
      freeBuffer(chunk);
      if (sizeBytes > body.bytesMax) return sizeBytes;
    }
  } catch (error) {
    throw undecodable(body, error);
  }
  rejectTrailingBytes(body, decoder.bytesWritten);
  return sizeBytes;
}

/** The decoders skip what follows their data, and that of zstd counts the first bytes of a further frame as decoded. */
function rejectTrailingBytes(body: EncodedBody, decodedBytes: number): void {
  if (decodedBytes < body.bytes.length) throw undecodable(body, `other data follows at byte ${decodedBytes}`);
  const problem = body.encoding === "zstd" ? findZstdFramingProblem(zstdInputOf(body.bytes)) : null;
  if (problem !== null) throw undecodable(body, problem);
}

function undecodable({ encoding }: EncodedBody, error: unknown): PicoError {
  if (isPicoError(error)) return error;
  const isWindowTooLarge = (error as NodeJS.ErrnoException).code === "ZSTD_error_frameParameter_windowTooLarge";
  const remedy = isWindowTooLarge
    ? "compress it with a window of at most 8 MiB, as levels up to 19 do"
    : "send all of the compressed data, or leave out Content-Encoding if it is not compressed";
  return new PicoError("bad_request", `the body is not valid ${encoding}: ${messageOf(error)}; ${remedy}`, { what: "body" }, error);
}
