/**
 * The network of a test's client, which a mock of the global `fetch` does not reach.
 *
 * Saving the global at import would not do, because a runner's setup file may mock it before that. Bun has its own under a second name.
 * Node does not, so there the requests use `node:http`.
 */
import { request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { STREAMED_UPLOAD } from "../client/core/environment.ts";
import { catchLateErrors, type Incoming, toResponse, withPriority } from "../client/http/priority-fetch.ts";
import type { ClientSeams, FetchInit, UploadInit } from "../client/index.ts";

/** Follows no redirect. */
function fetchWithNodeHttp(url: string, { method, headers, body, signal }: FetchInit | UploadInit): Promise<Response> {
  const request = url.startsWith("https:") ? requestHttps : requestHttp;
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { method, headers: Object.fromEntries(headers), signal });
    outgoing.on("response", (incoming) => resolve(toResponse(incoming as unknown as Incoming)));
    outgoing.on("socket", catchLateErrors);
    outgoing.on("error", reject);
    if (body === undefined || ArrayBuffer.isView(body)) outgoing.end(body);
    else pipeline(Readable.from("stream" in body ? body.stream() : body), outgoing).catch(reject);
  });
}

export function realNetwork(): Pick<ClientSeams, "fetch" | "upload"> {
  if (!("Bun" in globalThis)) return { fetch: fetchWithNodeHttp, upload: fetchWithNodeHttp };
  return {
    fetch: withPriority((url, init) => Bun.fetch(url, init)),
    upload: (url, init) => Bun.fetch(url, { ...init, ...STREAMED_UPLOAD }),
  };
}
