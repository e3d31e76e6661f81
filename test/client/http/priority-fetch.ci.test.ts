/** The requests of high priority under Bun, on real sockets. */
import { expect, test } from "bun:test";
import { getEventListeners, once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { withPriority } from "../../../src/client/http/priority-fetch.ts";
import { eventually } from "../../support/eventually.ts";

const headOf = (length: number) => `HTTP/1.1 200 OK\r\nContent-Length: ${length}\r\n\r\n`;
const UNFINISHED = [
  ["before the response", ""],
  ["in a small body", `${headOf(2)}a`],
  ["in a large body", `${headOf(100_000)}a`],
];

/** A server that calls `respond` for each request, and a function that sends it one and reads the response. */
async function serve(respond: (socket: Socket) => unknown) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on("data", () => respond(socket)).on("error", () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const send = withPriority(() => Promise.reject(new Error("fetch was used")));
  const read = async (signal = new AbortController().signal) =>
    (await send(url, { method: "POST", headers: new Headers(), redirect: "manual", priority: "high", signal })).text();
  const close = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { read, sockets, [Symbol.dispose]: close };
}

test.each([0, 2, 100_000])("a body of %d bytes arrives whole, and leaves no listener on its signal", async (length) => {
  const text = "a".repeat(length);
  using server = await serve((socket) => {
    socket.write(headOf(length) + text.slice(0, 1));
    setTimeout(() => socket.write(text.slice(1)), 5);
  });
  const { signal } = new AbortController();
  expect(await server.read(signal)).toBe(text);
  await eventually("the listener is removed", async () => getEventListeners(signal, "abort").length === 0);
});

test.each(UNFINISHED)("a connection that is closed %s fails the request", async (_title, text) => {
  using server = await serve((socket) => socket.end(text));
  expect((await server.read().catch((reason) => reason)).code).toBe("ECONNRESET");
});

test.each(UNFINISHED)("an abort %s fails the request, and closes its connection", async (_title, text) => {
  const stop = new AbortController();
  using server = await serve((socket) => socket.write(text, () => setTimeout(() => stop.abort(), 20)));
  expect(await server.read(stop.signal).catch((reason) => reason)).toBeInstanceOf(Error);
  await eventually("the server sees the close", async () => server.sockets[0]?.destroyed === true);
});

test("a request whose signal has aborted is not sent", async () => {
  using server = await serve((socket) => socket.write(headOf(0)));
  expect(await server.read(AbortSignal.abort("stopped")).catch((reason) => reason)).toBe("stopped");
  await server.read();
  expect(server.sockets).toHaveLength(1);
});

test("an abort after the response leaves the next request alone", async () => {
  using server = await serve((socket) => socket.write(`${headOf(2)}ok`));
  const stop = new AbortController();
  await server.read(stop.signal);
  const next = server.read();
  stop.abort();
  expect(await next).toBe("ok");
});
