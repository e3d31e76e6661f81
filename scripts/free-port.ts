/** Ports for the servers that tests and benchmarks start, and may restart on the same port. */
import { randomInt } from "node:crypto";
import { createServer } from "node:net";

/**
 * The range is below the ephemeral ports of Linux (32768) and macOS (49152). Otherwise another test's outgoing
 * connection could take a server's port while that server is restarting.
 */
const PORT_MIN = 18_000;
const PORT_MAX = 32_000;
const TRIES_MAX = 100;

/** Ports already returned by this process. Their callers may not be listening on them yet. */
const handedOut = new Set<number>();

/** Returns an unused loopback port, a different one on each call. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < TRIES_MAX; tries++) {
    const port = randomInt(PORT_MIN, PORT_MAX);
    if (handedOut.has(port)) continue;
    handedOut.add(port);
    if (await isFree(port)) return port;
  }
  throw new Error(`no free port between ${PORT_MIN} and ${PORT_MAX}`);
}

function isFree(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
