/**
 * Ports for the servers that tests and benchmarks start, and may restart on the same port. The Python client's tests claim theirs in the
 * same way, in `clients/python/tests/support/node.py`.
 */
import { randomInt } from "node:crypto";
import { createSocket, type Socket } from "node:dgram";
import { createServer } from "node:net";

/**
 * The range is below the ephemeral ports of Linux (32768) and macOS (49152). Otherwise another test's outgoing
 * connection could take a server's port while that server is restarting.
 */
const PORT_MIN = 18_000;
const PORT_MAX = 32_000;
const TRIES_MAX = 100;

/** Kept so that the garbage collector does not close them. */
const claims: Socket[] = [];

/** Returns an unused loopback port. No call returns it again while this process lives, neither here nor in another process. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < TRIES_MAX; tries++) {
    const port = randomInt(PORT_MIN, PORT_MAX);
    if ((await claim(port)) && (await isFree(port))) return port;
  }
  throw new Error(`no free port between ${PORT_MIN} and ${PORT_MAX}`);
}

/**
 * Binds the UDP port of the same number. That shows other test processes that the TCP port is taken, even while its server has not
 * started yet or is restarting. The claim ends with this process.
 */
function claim(port: number): Promise<boolean> {
  const socket = createSocket("udp4");
  return new Promise((resolve) => {
    socket.once("error", () => socket.close(() => resolve(false)));
    socket.bind(port, "127.0.0.1", () => {
      socket.unref();
      claims.push(socket);
      resolve(true);
    });
  });
}

function isFree(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
