/**
 * Sends the AWS SDK's requests with `fetch`, so that they follow `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` exactly as object
 * requests do. The SDK's own handler ignores those variables.
 */

import { Readable } from "node:stream";
import { assert } from "../../../../lib/assert.ts";
import { Semaphore } from "../../../../lib/async/semaphore.ts";
import { uriEncode } from "../../../../lib/encoding/sigv4.ts";
import { S3_CONTROL_SOCKETS_MAX } from "../transport/limits.ts";

export interface SdkRequest {
  readonly method: string;
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Readonly<Record<string, string | readonly string[] | null>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

export interface SdkResponse {
  readonly response: { readonly statusCode: number; readonly headers: Record<string, string>; readonly body: Readable };
}

export class FetchHandler {
  readonly #sockets = new Semaphore(S3_CONTROL_SOCKETS_MAX);

  /** Reads the whole response, so that the signal also ends a body that stalls. */
  async handle(request: SdkRequest, options?: { readonly abortSignal?: unknown }): Promise<SdkResponse> {
    const signal = options?.abortSignal;
    assert(signal instanceof AbortSignal, "every SDK request can be aborted");
    if (!(await this.#sockets.acquire(signal))) throw signal.reason;
    try {
      const { method, headers, body = null } = request;
      const response = await fetch(urlOf(request), { method, headers, body, redirect: "manual", signal });
      const bytes = Buffer.from(await response.arrayBuffer());
      return { response: { statusCode: response.status, headers: response.headers.toJSON(), body: Readable.from([bytes]) } };
    } finally {
      this.#sockets.release();
    }
  }
}

function urlOf({ protocol, hostname, port, path, query = {} }: SdkRequest): string {
  const parameters = Object.entries(query).flatMap(([name, values]) =>
    [values ?? ""].flat().map((value) => `${uriEncode(name)}=${uriEncode(value)}`),
  );
  return `${protocol}//${hostname}${port === undefined ? "" : `:${port}`}${path}${parameters.length === 0 ? "" : `?${parameters.join("&")}`}`;
}
