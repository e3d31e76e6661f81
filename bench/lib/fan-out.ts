/**
 * Measures SSE fan-out: many readers follow one stream while a few writers append, and the result is records delivered per
 * second. To keep the client cheap, readers are raw sockets that only count the byte that ends each record.
 */

import { eventually } from "../../test/support/eventually.ts";
import { append, type StreamTarget } from "./stream-client.ts";

/** Ends each record, and occurs nowhere else in what a server sends. */
const MARK = "^".charCodeAt(0);
const RECORD_BYTES = 100;
const WRITERS = 4;
/** One reader in this many records its delays. A prime, so that the sample does not follow the server's batches of readers. */
const TIMED_READER_STRIDE = 23;
const CONNECT_MS_MAX = 20_000;
/** How long to wait after the last append for deliveries still in flight. */
const DRAIN_MS_MAX = 20_000;
const POLL_MS = 5;

export interface FanOutLoad {
  readonly target: StreamTarget;
  readonly path: string;
  readonly readers: number;
  readonly seconds: number;
  /** If set, a single writer pauses this long after each append. Otherwise several append as fast as they can. */
  readonly pauseMs?: number;
}

export interface FanOutResult {
  readonly records: number;
  readonly deliveries: number;
  readonly seconds: number;
  /** From sending an append until its record arrived, for a sample of the readers. */
  readonly delaysMs: readonly number[];
}

interface Reader {
  isHeadSeen: boolean;
  received: number;
  readonly isTimed: boolean;
}

/** Rejects if a reader fails to connect or misses a record. */
export async function runFanOut({ target, path, readers, seconds, pauseMs }: FanOutLoad): Promise<FanOutResult> {
  const { hostname, port } = new URL(target.url);
  let headsSeen = 0;
  let deliveries = 0;
  let lastMs = 0;
  const sentMs: number[] = [];
  const delaysMs: number[] = [];
  const start = target.protocol === "pico" ? "seq=now" : "offset=now";
  const request = `GET ${path}?${start}&live=sse HTTP/1.1\r\nHost: ${hostname}:${port}\r\nAccept: text/event-stream\r\n\r\n`;
  const openSocket = (index: number) =>
    Bun.connect<Reader>({
      hostname,
      port: Number(port),
      data: { isHeadSeen: false, received: 0, isTimed: index % TIMED_READER_STRIDE === 0 },
      socket: {
        open: (socket) => void socket.write(request),
        data({ data: reader }, chunk) {
          if (!reader.isHeadSeen) {
            reader.isHeadSeen = true;
            headsSeen += 1;
          }
          lastMs = performance.now();
          for (let at = chunk.indexOf(MARK); at >= 0; at = chunk.indexOf(MARK, at + 1)) {
            deliveries += 1;
            if (reader.isTimed) delaysMs.push(lastMs - (sentMs[reader.received++] ?? lastMs));
          }
        },
      },
    });
  const sockets = [];
  try {
    for (let i = 0; i < readers; i++) sockets.push(await openSocket(i));
    await eventually(
      () => `${readers} readers have connected; ${headsSeen} have`,
      () => headsSeen === readers,
      CONNECT_MS_MAX,
      POLL_MS,
    );
    // The response headers have arrived; give the server's reads time to start waiting.
    await Bun.sleep(200);
    const body = new Uint8Array(RECORD_BYTES).fill(0x78);
    body[RECORD_BYTES - 1] = MARK;
    const startedMs = performance.now();
    let records = 0;
    const write = async () => {
      while (performance.now() - startedMs < seconds * 1000) {
        sentMs.push(performance.now());
        await append(target, path, "text/plain", body);
        records += 1;
        if (pauseMs !== undefined) await Bun.sleep(pauseMs);
      }
    };
    await Promise.all(Array.from({ length: pauseMs === undefined ? WRITERS : 1 }, write));
    const isAllDelivered = () => deliveries >= records * readers;
    await eventually(() => `${records * readers} deliveries have arrived; ${deliveries} have`, isAllDelivered, DRAIN_MS_MAX, POLL_MS);
    return { records, deliveries, seconds: (lastMs - startedMs) / 1000, delaysMs };
  } finally {
    for (const socket of sockets) socket.terminate();
  }
}
