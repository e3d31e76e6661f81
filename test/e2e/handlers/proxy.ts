/** Stands between the workers and the node. It loses responses, delays slow reports, and expires the first token of each worker. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SLOW_REPORT } from "./program.ts";

const LOST_SHARE = 0.02;
const SLOW_REPORT_MS = 500;
const FIRST_TOKEN_MS = 2000;
/** A worker's tokens are its process id and a count, such as `4711-1`. */
const FIRST_TOKEN = /^authorization: Bearer (\d+-1)\r$/im;

const EXPIRED_BODY = JSON.stringify({ error: "unauthenticated", message: "the token has expired" });
const EXPIRED_RESPONSE = [
  "HTTP/1.1 401 Unauthorized",
  "content-type: application/json",
  "cache-control: no-store",
  `content-length: ${EXPIRED_BODY.length}`,
  "",
  EXPIRED_BODY,
].join("\r\n");

export async function startProxy(nodeUrl: string, seed: number) {
  const random = new SeededRandom(seed);
  const { hostname, port } = new URL(nodeUrl);
  const expiries = new Map<string, number>();

  function hasExpiredToken(request: string): boolean {
    const token = FIRST_TOKEN.exec(request)?.[1];
    if (token === undefined) return false;
    if (!expiries.has(token)) expiries.set(token, Date.now() + FIRST_TOKEN_MS);
    return Date.now() > expiries.get(token);
  }

  function relay(worker: Socket): void {
    const node = connect({ host: hostname, port: Number(port), noDelay: true });
    let received = "";
    let losesResponse = false;
    worker.on("error", () => {}).on("close", () => node.destroy());
    node.on("error", () => {}).on("close", () => worker.end());
    node.on("data", (chunk) => (losesResponse ? worker.destroy() : worker.write(chunk)));
    worker.on("data", async (chunk) => {
      received += chunk.toString("latin1");
      if (!isWholeRequest(received)) return;
      const request = received;
      received = "";
      if (hasExpiredToken(request)) {
        worker.write(EXPIRED_RESPONSE);
        return;
      }
      if (request.includes(SLOW_REPORT)) await Bun.sleep(SLOW_REPORT_MS);
      losesResponse = random.fraction() < LOST_SHARE;
      node.write(request, "latin1");
    });
  }

  const server = createServer({ noDelay: true }, relay).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { url: `http://127.0.0.1:${server.address().port}`, [Symbol.dispose]: () => server.close() };
}

function isWholeRequest(text: string): boolean {
  const headEnd = text.indexOf("\r\n\r\n");
  if (headEnd < 0) return false;
  const bodyBytes = Number(/^content-length: (\d+)/im.exec(text.slice(0, headEnd))?.[1] ?? 0);
  return text.length >= headEnd + 4 + bodyBytes;
}
