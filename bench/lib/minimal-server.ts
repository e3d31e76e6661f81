/**
 * Minimal servers for appends, which show what the runtime costs before PicoMQ does anything. Each stage adds to the one before.
 *
 *   bun bench/lib/minimal-server.ts STAGE PORT DIRECTORY
 *
 *   bare     `Bun.serve` reads the body and responds
 *   headers  also reads the URL and the request's headers, and sends the four headers of an acknowledgement
 *   elysia   the same behind Elysia's first hook
 *   synced   also writes the body to one of two preallocated files, and responds after a shared `fdatasync`
 */
import fs from "node:fs";
import { join } from "node:path";
import { Elysia } from "elysia";

export const MINIMAL_STAGES = ["bare", "headers", "elysia", "synced"] as const;
export type MinimalStage = (typeof MINIMAL_STAGES)[number];

const PAGE_BYTES = 4096;
const FILE_BYTES = 16 << 20;
const ACK_HEADERS = new Headers({
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
  "cross-origin-resource-policy": "same-origin",
});

interface Lane {
  readonly fd: number;
  position: number;
}

/** Group commit with no format, no checksum and no recovery. The files are overwritten in a circle. */
class SyncedFiles {
  readonly #freeLanes: Lane[];
  readonly #buffer = new Uint8Array(1 << 20);
  #length = 0;
  #waiting: (() => void)[] = [];

  constructor(directory: string) {
    fs.mkdirSync(directory, { recursive: true });
    const zeros = new Uint8Array(128 << 10);
    this.#freeLanes = ["first", "second"].map((name) => {
      const fd = fs.openSync(join(directory, name), "w+");
      for (let at = 0; at < FILE_BYTES; at += zeros.length) fs.writeSync(fd, zeros);
      fs.fsyncSync(fd);
      return { fd, position: 0 };
    });
  }

  write(body: Uint8Array, onSynced: () => void): void {
    this.#buffer.set(body, this.#length);
    this.#length += body.length;
    if (this.#waiting.push(onSynced) === 1) setImmediate(this.#flush);
  }

  readonly #flush = (): void => {
    const lane = this.#waiting.length === 0 ? undefined : this.#freeLanes.pop();
    if (lane === undefined) return;
    const waiting = this.#waiting;
    const size = Math.ceil(this.#length / PAGE_BYTES) * PAGE_BYTES;
    this.#waiting = [];
    this.#length = 0;
    if (lane.position + size > FILE_BYTES) lane.position = 0;
    lane.position += fs.writeSync(lane.fd, this.#buffer, 0, size, lane.position);
    fs.fdatasync(lane.fd, (error) => {
      if (error !== null) throw error;
      this.#freeLanes.push(lane);
      for (const onSynced of waiting) onSynced();
      this.#flush();
    });
  };
}

function serve(stage: string, port: number, directory: string): void {
  const files = stage === "synced" ? new SyncedFiles(directory) : null;
  let offset = 0;
  const acknowledge = (): Response => {
    const response = new Response(null, { status: 204, headers: ACK_HEADERS });
    response.headers.set("Stream-Next-Offset", String(offset++).padStart(20, "0"));
    return response;
  };
  const store = (body: Uint8Array): Response | Promise<Response> =>
    files === null ? acknowledge() : new Promise((resolve) => files.write(body, () => resolve(acknowledge())));
  const handle = (request: Request): Response | Promise<Response> => {
    if (request.method !== "POST") return new Response(null, { status: 201 });
    if (stage === "bare") return request.bytes().then(() => new Response(null, { status: 204 }));
    if (request.url === "" || request.headers.toJSON()["content-type"] === undefined) return new Response(null, { status: 400 });
    return request.bytes().then(store);
  };
  const options = { hostname: "127.0.0.1", port, development: false };
  if (stage === "bare" || stage === "headers") Bun.serve({ ...options, fetch: handle });
  else new Elysia().onRequest(({ request }) => handle(request)).listen(options);
}

if (import.meta.main) serve(process.argv[2] ?? "", Number(process.argv[3]), process.argv[4] ?? "");
