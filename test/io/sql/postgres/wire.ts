/** TCP proxies that simulate network faults: low bandwidth, high latency and half-open connections. */
import net from "node:net";

export interface FaultProxy {
  readonly port: number;
  close(): void;
}

export interface HalfOpenProxy extends FaultProxy {
  /** Makes all current connections drop their data. New connections work. */
  silence(): void;
}

/** Forwards, delays or drops the bytes that one end sent. */
type Forward = (bytes: Buffer, from: net.Socket, to: net.Socket) => void;

/** @param connect called once for each direction of each connection. */
async function startProxy(serverPort: number, connect: () => Forward): Promise<FaultProxy> {
  const sockets = new Set<net.Socket>();
  const listener = net.createServer({ noDelay: true }, (client) => {
    const server = net.connect({ port: serverPort, host: "127.0.0.1", noDelay: true });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      sockets.add(from);
      const forward = connect();
      from.on("data", (bytes: Buffer) => forward(bytes, from, to));
      from.on("error", () => to.destroy());
      from.on("close", () => to.destroy());
    }
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  return {
    port: (listener.address() as net.AddressInfo).port,
    close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/**
 * Starts a proxy that passes each unencrypted startup message's parameters through `filter`. Null rejects the connection, with the
 * fields in `rejection`.
 */
export function startStartupProxy(
  serverPort: number,
  filter: (parameters: Readonly<Record<string, string>>) => Readonly<Record<string, string>> | null,
  rejection = STARTUP_REJECTION,
): Promise<FaultProxy> {
  let connected = 0;
  return startProxy(serverPort, () => {
    let isStarted = connected++ % 2 === 1;
    return (bytes, from, to) => {
      if (isStarted || bytes.readInt32BE(4) !== PROTOCOL_VERSION) return void to.write(bytes);
      isStarted = true;
      const pairs = [...bytes.toString("utf8", 8).matchAll(/([^\0]+)\0([^\0]*)\0/g)];
      const kept = filter(Object.fromEntries(pairs.map(([, name, value]) => [name, value])));
      if (kept === null) from.end(Buffer.concat([Buffer.from("E"), withLength(Buffer.from(rejection))]));
      else to.write(withLength(Buffer.concat([bytes.subarray(4, 8), Buffer.from(`${Object.entries(kept).flat().join("\0")}\0\0`)])));
    };
  });
}

const PROTOCOL_VERSION = 0x3_0000;
const STARTUP_REJECTION = "SFATAL\0VFATAL\0C08P01\0Munsupported startup parameter\0\0";

function withLength(body: Buffer): Buffer {
  const message = Buffer.concat([Buffer.alloc(4), body]);
  message.writeInt32BE(message.length);
  return message;
}

/** The process id that `startPinningProxy` reports for every connection that is not pinned. */
export const SHARED_BACKEND_PID = 1;

/** Starts a proxy that behaves as RDS Proxy does: its clients seem to share a backend until they send a `SET` statement. */
export function startPinningProxy(serverPort: number): Promise<FaultProxy> {
  const call = "pg_backend_pid()";
  let connected = 0;
  return startProxy(serverPort, () => {
    const isFromServer = connected++ % 2 === 1;
    let isPinned = false;
    return (bytes, _from, to) => {
      const text = bytes.toString("latin1");
      isPinned ||= /\bSET [\w.]+ (=|TO) /.test(text);
      // The replacement has the same length, so the message's header stays correct.
      const shared = text.replaceAll(call, String(SHARED_BACKEND_PID).padEnd(call.length));
      to.write(isFromServer || isPinned ? bytes : Buffer.from(shared, "latin1"));
    };
  });
}

/** Starts a proxy that limits each direction of each connection to `bytesPerSecond`. */
export function startThrottledProxy(serverPort: number, bytesPerSecond: number): Promise<FaultProxy> {
  return startProxy(serverPort, () => {
    // Pace by elapsed time, so that a busy machine does not lower the rate.
    let freeAtMs = 0;
    return (bytes, from, to) => {
      to.write(bytes);
      freeAtMs = Math.max(freeAtMs, performance.now()) + (bytes.length / bytesPerSecond) * 1000;
      const waitMs = freeAtMs - performance.now();
      if (waitMs < 1) return;
      from.pause();
      setTimeout(() => from.resume(), waitMs);
    };
  });
}

/** Starts a proxy that delays everything from the server by `delayMs`. */
export function startLatencyProxy(serverPort: number, delayMs: number): Promise<FaultProxy> {
  let connected = 0;
  return startProxy(serverPort, () => {
    const isFromServer = connected++ % 2 === 1;
    return (bytes, _from, to) => {
      // Timers with equal delays fire in order.
      if (isFromServer) setTimeout(() => to.write(bytes), delayMs);
      else to.write(bytes);
    };
  });
}

/** Starts a proxy whose connections can become half-open: data is dropped, and neither end is notified. */
export async function startHalfOpenProxy(serverPort: number): Promise<HalfOpenProxy> {
  let generation = 0;
  const wire = await startProxy(serverPort, () => {
    const openedIn = generation;
    return (bytes, _from, to) => {
      if (openedIn === generation) to.write(bytes);
    };
  });
  return {
    ...wire,
    silence() {
      generation += 1;
    },
  };
}
