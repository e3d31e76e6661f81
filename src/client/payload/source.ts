/** The bytes of a payload before its upload. A reservation needs their size and hash, so most sources are read twice. */

import { binaryOf, describeValue, invalidInput, viewBytes } from "../core/arguments/input.ts";
import { checkSignal } from "../core/arguments/option-names.ts";
import { IS_BROWSER } from "../core/environment.ts";
import type { CallOptions } from "../core/options.ts";
import { newSha256 } from "./sha256.ts";

/** What `appendPayload` can upload. Wrap text in a `Blob`, and open a file with `fs.openAsBlob`. */
export type PayloadSource = Blob | ArrayBufferLike | ArrayBufferView | ReadableStream<Uint8Array>;

/** One report to the `onProgress` of a payload's upload or download. */
export interface PayloadProgress {
  /** An upload has a `hash` phase first, unless it was given a `digest`. Each phase counts its bytes from 0. */
  readonly phase: "hash" | "upload" | "download";
  /** Starts again from 0 if an upload is retried. */
  readonly doneBytes: number;
  /** The size of the whole payload. */
  readonly totalBytes: number;
}

/** The options that the upload and the download of a payload share. */
export interface PayloadTransferOptions extends CallOptions {
  /** In a browser, an upload reports only its start and its end. */
  readonly onProgress?: (progress: PayloadProgress) => void;
}

/** The options for the upload of a payload, which `appendPayload` accepts. */
export interface PayloadUploadOptions extends PayloadTransferOptions {
  /** @default the type of a `Blob`, or "application/octet-stream" */
  readonly contentType?: string;
  /**
   * The size in bytes and the SHA-256 in hex, if you know them. The source is then read only once. Without them, and always in a
   * browser, a stream is first collected into a `Blob`.
   */
  readonly digest?: { readonly size: number; readonly sha256: string };
}

export interface MeasuredSource {
  /** A stream can be sent only once. */
  readonly body: Blob | ReadableStream<Uint8Array>;
  readonly size: number;
  readonly sha256: string;
}

/** Throws `bad_request` for another kind of source. */
export async function measure(source: PayloadSource, options: PayloadUploadOptions): Promise<MeasuredSource> {
  const { digest, onProgress } = options;
  const signal = checkSignal(options);
  if (source instanceof ReadableStream && source.locked) throw invalidInput("the payload's stream is locked; pass one that has no reader");
  if (source instanceof ReadableStream && digest !== undefined && !IS_BROWSER) return { body: streamOf(bytesOf(source)), ...digest };
  const body = await toBlob(source, signal);
  if (digest !== undefined) return { body, ...digest };
  const hasher = newSha256();
  let doneBytes = 0;
  for await (const chunk of chunksOf(body.stream(), signal)) {
    hasher.update(chunk);
    doneBytes += chunk.length;
    onProgress?.({ phase: "hash", doneBytes, totalBytes: body.size });
  }
  return { body, size: doneBytes, sha256: hasher.digest("hex") };
}

async function toBlob(source: PayloadSource, signal: AbortSignal | undefined): Promise<Blob> {
  if (source instanceof Blob) return source;
  if (source instanceof ReadableStream) return collect(bytesOf(source, signal));
  const bytes = binaryOf(source, "the payload");
  // A `Blob` cannot be made from shared memory.
  if (bytes !== null) return new Blob([bytes.buffer instanceof ArrayBuffer ? (bytes as Uint8Array<ArrayBuffer>) : new Uint8Array(bytes)]);
  const remedy = source instanceof Promise ? "await it first" : "wrap text in new Blob([text]), and open a file with fs.openAsBlob(path)";
  throw invalidInput(`the payload is ${describeValue(source)}, but must be a Blob, bytes or a ReadableStream; ${remedy}`);
}

/** A stream can yield any value, which a `Blob` would turn into text such as "[object Object]". */
async function* bytesOf(stream: ReadableStream<Uint8Array>, signal?: AbortSignal): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const chunk of chunksOf(stream, signal)) {
    if (chunk instanceof Blob) yield* chunksOf(chunk.stream(), signal);
    else yield viewBytes(chunk, "a chunk of the payload", "convert each chunk with JSON.stringify()");
  }
}

/** Copies each chunk as it arrives, because its source may reuse the memory. */
export async function collect(chunks: AsyncIterable<Uint8Array>, type = ""): Promise<Blob> {
  const parts: Blob[] = [];
  for await (const chunk of chunks) parts.push(new Blob([chunk as Uint8Array<ArrayBuffer>]));
  return new Blob(parts, { type });
}

/** Some browsers cannot iterate over a stream. Leaving the loop cancels it. */
export async function* chunksOf(stream: ReadableStream<Uint8Array>, signal?: AbortSignal): AsyncGenerator<Uint8Array, void, undefined> {
  const reader = stream.getReader();
  // Cancelling a stream that has failed repeats the error that the read reports.
  const cancel = (): void => void reader.cancel().catch(() => undefined);
  signal?.addEventListener("abort", cancel, { once: true });
  try {
    signal?.throwIfAborted();
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
    signal?.throwIfAborted();
  } finally {
    signal?.removeEventListener("abort", cancel);
    cancel();
  }
}

/** The inverse of `chunksOf`. It reads no chunk ahead of its consumer. */
export function streamOf(chunks: AsyncGenerator<Uint8Array, void, undefined>): ReadableStream<Uint8Array> {
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    const next = await chunks.next();
    if (next.done) controller.close();
    else controller.enqueue(next.value);
  };
  return new ReadableStream({ pull, cancel: async () => void (await chunks.return()) }, { highWaterMark: 0 });
}
