/**
 * Sends many requests as fast as the server accepts them, over raw sockets with one request in flight each.
 * It is meant for setup, not for measuring latency.
 */

const CONNECTIONS = 128;
const STATUS_LINE = /^HTTP\/1\.1 (\d{3})/;
const HEAD_END = "\r\n\r\n";
/** The server counts as hung if no connection gets a response for this long. */
const SILENCE_MS_MAX = 30_000;

interface Progress {
  sent: number;
  completed: number;
  lastMs: number;
  failure: Error | null;
}

/**
 * Sends `requestOf(0)` to `requestOf(count - 1)`. Each must be a complete HTTP request whose response has no body.
 * Rejects if any status is not 2xx.
 */
export async function sendAll(port: number, count: number, requestOf: (index: number) => string): Promise<void> {
  const progress: Progress = { sent: 0, completed: 0, lastMs: performance.now(), failure: null };
  const sockets = await Promise.all(Array.from({ length: CONNECTIONS }, () => openConnection(port, count, requestOf, progress)));
  try {
    while (progress.completed < count) {
      if (progress.failure !== null) throw progress.failure;
      if (performance.now() - progress.lastMs > SILENCE_MS_MAX) throw new Error(`no response for ${SILENCE_MS_MAX / 1000} s`);
      await Bun.sleep(5);
    }
  } finally {
    for (const socket of sockets) socket.terminate();
  }
}

function openConnection(port: number, count: number, requestOf: (index: number) => string, progress: Progress): Promise<Bun.Socket> {
  let unread = "";
  const sendNext = (socket: Bun.Socket) => {
    if (progress.sent === count) return;
    const request = Buffer.from(requestOf(progress.sent++), "latin1");
    // A small request always fits the empty buffer of an idle connection.
    if (socket.write(request) < request.length) progress.failure ??= new Error("a request did not fit the socket's buffer");
  };
  return Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: {
      open: sendNext,
      data(socket, chunk) {
        unread += chunk.toString("latin1");
        if (!unread.includes(HEAD_END)) return;
        if (STATUS_LINE.exec(unread)?.[1]?.startsWith("2") !== true)
          progress.failure ??= new Error(`unexpected response: ${unread.slice(0, 300)}`);
        unread = "";
        progress.completed += 1;
        progress.lastMs = performance.now();
        sendNext(socket);
      },
      close() {
        if (progress.completed < count) progress.failure ??= new Error("the server closed a connection");
      },
    },
  });
}
