/** Wires between clients and a server, with the faults of real ones: slow, or dead without a word. */
import net from "node:net";

export interface Wire {
  readonly port: number;
  close(): void;
}

export interface SilentWire extends Wire {
  /** All connections of now are dead; later ones work. */
  silence(): void;
}

/** Brings what one end of a connection sent to the other end, or does not. */
type Carry = (bytes: Buffer, from: net.Socket, to: net.Socket) => void;

/** @param connect called once for each direction of each connection. */
async function startWire(serverPort: number, connect: () => Carry): Promise<Wire> {
  const sockets = new Set<net.Socket>();
  const listener = net.createServer({ noDelay: true }, (client) => {
    const server = net.connect({ port: serverPort, host: "127.0.0.1", noDelay: true });
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      sockets.add(from);
      const carry = connect();
      from.on("data", (bytes: Buffer) => carry(bytes, from, to));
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

/** A wire that brings so many bytes a second each way, on each connection. */
export function startSlowWire(serverPort: number, bytesPerSecond: number): Promise<Wire> {
  return startWire(serverPort, () => {
    // By the clock, so that a busy machine makes it no slower.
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

/** A wire on which all that the server sends is so long under way. */
export function startLongWire(serverPort: number, delayMs: number): Promise<Wire> {
  let connected = 0;
  return startWire(serverPort, () => {
    const isOfServer = connected++ % 2 === 1;
    return (bytes, _from, to) => {
      // Timers of one length end in their order.
      if (isOfServer) setTimeout(() => to.write(bytes), delayMs);
      else to.write(bytes);
    };
  });
}

/** A wire on which a connection can die without a word: what is sent is lost, and nobody is told. */
export async function startSilentWire(serverPort: number): Promise<SilentWire> {
  let generation = 0;
  const wire = await startWire(serverPort, () => {
    const born = generation;
    return (bytes, _from, to) => {
      if (born === generation) to.write(bytes);
    };
  });
  return {
    ...wire,
    silence() {
      generation += 1;
    },
  };
}
