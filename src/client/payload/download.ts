/** Downloads a payload and verifies it against its record. */

import { PAYLOADS_PATH, type PayloadReference } from "../../domain/claim-check.ts";
import { concatBytes } from "../../lib/bytes.ts";
import { acceptSignals } from "../core/arguments/signal-arguments.ts";
import { eitherSignal } from "../core/errors/abort.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { StreamingResponse, Transport } from "../http/transport.ts";
import { newSha256 } from "./sha256.ts";
import { collect, type PayloadTransferOptions, streamOf } from "./source.ts";

const RANGE_NOT_SATISFIABLE = 416;

export type { PayloadReference };

/** Returns the URL of a payload. Throws `bad_request` for any other, because it is appended to the server's and gets a token. */
export function urlOfPayload(reference: PayloadReference): string {
  const url: unknown = reference?.url;
  if (typeof url === "string" && url.startsWith(`${PAYLOADS_PATH}/`) && !/[%.\\]/.test(url.split("?")[0] ?? "")) return url;
  throw new StreamError("bad_request", `${JSON.stringify(url)} is not the URL of a payload; pass a record's payload unchanged`);
}

/**
 * A payload, returned by `PicoClient.payload`. Each method downloads it, and continues where a broken connection ended.
 *
 * Errors: `not_found` if it has been removed; `payload_mismatch` if the bytes differ from the record.
 */
export class PayloadDownload {
  static {
    acceptSignals(PayloadDownload, { stream: 0, blob: 0, bytes: 0 });
  }

  readonly #transport: Transport;
  readonly #reference: PayloadReference;
  readonly #options: PayloadTransferOptions;

  /** Use `PicoClient.payload` instead of calling this constructor. @internal */
  constructor(transport: Transport, reference: PayloadReference, options: PayloadTransferOptions) {
    urlOfPayload(reference);
    this.#transport = transport;
    this.#reference = reference;
    this.#options = options;
  }

  /** Uses bounded memory. The bytes are verified only when the stream ends without an error. */
  stream({ signal }: CallOptions = {}): ReadableStream<Uint8Array> {
    return streamOf(this.#verified(signal));
  }

  /** Collects the whole payload into a `Blob` with its content type. Resolves only after its size and hash are verified. */
  blob({ signal }: CallOptions = {}): Promise<Blob> {
    return collect(this.#verified(signal), this.#reference.contentType);
  }

  /** Reads the whole payload into memory, and resolves only after its size and hash are verified. For a large one, use `stream`. */
  async bytes({ signal }: CallOptions = {}): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.#verified(signal)) chunks.push(chunk);
    return concatBytes(chunks);
  }

  async *#verified(signal: AbortSignal | undefined): AsyncGenerator<Uint8Array, void, undefined> {
    const { size: totalBytes, sha256 } = this.#reference;
    const hasher = newSha256();
    let doneBytes = 0;
    for await (const chunk of this.#received(eitherSignal(signal, this.#options.signal))) {
      doneBytes += chunk.length;
      if (doneBytes > totalBytes) throw mismatch(`more than ${totalBytes} bytes`);
      hasher.update(chunk);
      this.#options.onProgress?.({ phase: "download", doneBytes, totalBytes });
      yield chunk;
    }
    if (doneBytes < totalBytes) throw mismatch(`${doneBytes} bytes, not ${totalBytes}`);
    const found = hasher.digest("hex");
    if (found !== sha256) throw mismatch(`SHA-256 ${found}, not ${sha256}`);
  }

  async *#received(signal: AbortSignal | undefined): AsyncGenerator<Uint8Array, void, undefined> {
    const { url: path, size } = this.#reference;
    const budget = this.#transport.budget();
    let at = 0;
    do {
      let response: StreamingResponse | null = null;
      const from = at;
      try {
        const headers = { range: at === 0 ? undefined : `bytes=${at}-` };
        response = await this.#transport.open({ method: "GET", path, headers, isRepeatable: true, mayLeaveCluster: true, signal });
        for (let chunk = await response.read(); chunk !== null; chunk = await response.read()) {
          at += chunk.length;
          budget.reset();
          yield chunk;
        }
        // Node can report a broken connection as the end of the body, so ask for the rest as long as there is progress.
        if (at === from) return;
      } catch (error) {
        if (error instanceof StreamError && error.status === RANGE_NOT_SATISFIABLE) return;
        await budget.again(error, signal);
      } finally {
        response?.close();
      }
    } while (at === 0 || at < size);
  }
}

function mismatch(problem: string): StreamError {
  return new StreamError("payload_mismatch", `the downloaded payload has ${problem}; it was changed in the store or on the way`);
}
