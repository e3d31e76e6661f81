/** Tests which connections the stop of a listener waits for, over real sockets. */
import { afterEach, expect, test } from "bun:test";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { ExchangeHandler } from "../../../../src/api/http/server/exchange.ts";
import { createHttpListener, type HttpListener } from "../../../../src/api/http/server/listener.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const DEADLINE_MS = 15_000;
const BODY = "x".repeat(MIB);
const POST = "POST /s HTTP/1.1\r\nHost: localhost\r\n";
const WITH_LENGTH = `${POST}Content-Length: ${BODY.length}\r\n\r\n${BODY}`;
const CHUNKED = `${POST}Transfer-Encoding: chunked\r\n\r\n${BODY.length.toString(16)}\r\n${BODY}\r\n0\r\n\r\n`;

const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

async function listenAndConnect(handle: ExchangeHandler) {
  const clock = new ManualClock();
  const listener = createHttpListener({ clock }, handle, (error) => new Response(String(error), { status: 500 }));
  const { address } = listener.listen({ hostname: "127.0.0.1", port: 0 });
  const socket = connect(Number(new URL(address).port), "127.0.0.1");
  sockets.push(socket);
  socket.on("error", () => {});
  await once(socket, "connect");
  return { clock, listener, socket };
}

/** Returns whether the stop was still waiting just before its deadline. */
async function waitsForDeadline(listener: HttpListener, clock: ManualClock): Promise<boolean> {
  const stopped = listener.stop(DEADLINE_MS);
  await clock.advance(DEADLINE_MS - 1);
  const isWaiting = clock.timerCount > 0;
  await clock.advance(1);
  await stopped;
  return isWaiting;
}

const rejectUnread: ExchangeHandler = () => new Response("rejected", { status: 429 });

const rejectPartlyRead: ExchangeHandler = async ({ request }) => {
  const reader = request.body?.getReader();
  await reader?.read();
  await reader?.cancel();
  return new Response("rejected", { status: 413 });
};

test.each([
  ["an unread body with a length", WITH_LENGTH, rejectUnread],
  ["an unread chunked body", CHUNKED, rejectUnread],
  ["a partly read body", WITH_LENGTH, rejectPartlyRead],
])("a stop does not wait for a connection after the rejection of %s", async (_, request, handle) => {
  const { clock, listener, socket } = await listenAndConnect(handle);
  let received = "";
  socket.on("data", (bytes) => {
    received += bytes.toString();
  });
  socket.write(request);
  await eventually("the rejection has arrived", async () => received.includes("rejected"));
  await eventually("the body has been sent", async () => socket.writableLength === 0);
  await clock.advance(0);

  expect(await waitsForDeadline(listener, clock)).toBe(false);
});

test("a stop waits for a response that its client is slow to read", async () => {
  const { clock, listener, socket } = await listenAndConnect(() => new Response(new Uint8Array(32 * MIB)));
  socket.write("GET /s HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await eventually("the request has arrived", async () => listener.pendingRequests === 1);

  expect(await waitsForDeadline(listener, clock)).toBe(true);
});
