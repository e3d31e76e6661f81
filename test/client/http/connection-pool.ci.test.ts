/** The requests of high priority under Bun, on real sockets. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { globalSeams } from "../../../src/client/core/environment.ts";
import { ConnectionPool, IDLE_MS } from "../../../src/client/http/connection-pool.ts";
import { isNeverSent } from "../../../src/client/http/fetch-failure.ts";
import { withPriority } from "../../../src/client/http/priority-fetch.ts";
import { tlsFailureOf } from "../../../src/client/http/tls-failure.ts";
import { TestAuthority } from "../../support/certificates.ts";
import { eventually } from "../../support/eventually.ts";

const WHOLE = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const HALF = WHOLE.slice(0, -1);

function initOf(more = {}) {
  return {
    method: "POST",
    headers: new Headers(),
    redirect: "manual",
    priority: "high",
    signal: new AbortController().signal,
    ...more,
  } as const;
}

function sender(tls?: object) {
  const send = withPriority(() => Promise.reject(new Error("fetch was used")), tls);
  return (url, more?) => send(String(url), initOf(more));
}

/** A server that calls `respond` for each request, all of which must be small. */
async function serve(respond: (socket: Socket) => unknown) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on("data", () => respond(socket)).on("error", () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const close = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { port, url: `http://127.0.0.1:${port}/`, sockets, [Symbol.dispose]: close };
}

test("requests and bodies of any size arrive whole, and share a connection", async () => {
  const ports = new Set();
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request, self) {
      ports.add(self.requestIP(request)?.port);
      return new Response(await request.bytes(), { headers: { echo: `${request.method} ${request.url} ${request.headers.get("name")}` } });
    },
  });
  const send = sender();
  for (const size of [0, 1, 5_000_000, 70_000, 3]) {
    const body = new Uint8Array(Buffer.alloc(size, "0123456"));
    const response = await send(`${server.url}a%20b?c=d`, { body, headers: new Headers({ name: "value" }) });
    expect(response.headers.get("echo")).toBe(`POST ${server.url}a%20b?c=d value`);
    expect(Buffer.compare(await response.bytes(), body)).toBe(0);
  }
  expect(ports.size).toBe(1);
});

test("a request that waits holds up no other", async () => {
  using server = await serve((socket) => socket === server.sockets[0] || socket.write(WHOLE));
  const send = sender();
  const waiting = send(server.url);
  await eventually("the first has arrived", async () => server.sockets.length === 1);
  expect(await (await send(server.url)).text()).toBe("ok");
  server.sockets[0]?.write(WHOLE);
  expect(await (await waiting).text()).toBe("ok");
});

test("a body that ends with its connection, and is compressed, is read", async () => {
  using server = await serve((socket) =>
    socket.end(Buffer.concat([Buffer.from("HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n"), Bun.gzipSync("ok")])),
  );
  expect(await (await sender()(server.url)).text()).toBe("ok");
});

test.each(["", HALF])(
  "a connection that is closed after %j fails the request, which may have been sent and is not repeated",
  async (text) => {
    using server = await serve((socket) => socket.end(text));
    const error = await sender()(server.url)
      .then((response) => response.text())
      .catch((reason) => reason);
    expect([error.code, isNeverSent(error, false), server.sockets.length]).toEqual(["ECONNRESET", false, 1]);
  },
);

test("a refused connection shows that nothing was sent", async () => {
  const server = await serve(() => {});
  server[Symbol.dispose]();
  expect(isNeverSent(await sender()(server.url).catch((reason) => reason), false)).toBe(true);
});

test.each(["", HALF])("an abort after %j fails the request, and closes its connection", async (text) => {
  const stop = new AbortController();
  using server = await serve((socket) => (text === "" ? stop.abort(new Error("stopped")) : socket.write(text)));
  const reading = sender()(server.url, { signal: stop.signal }).then((response) => {
    stop.abort(new Error("stopped"));
    return response.text();
  });
  expect((await reading.catch((reason) => reason)).message).toBe("stopped");
  await eventually("the server sees the close", async () => server.sockets[0]?.destroyed === true);
});

test("an abort after the response leaves the next request on that connection alone", async () => {
  using server = await serve((socket) => socket.write(WHOLE));
  const send = sender();
  const stop = new AbortController();
  await send(server.url, { signal: stop.signal });
  const next = send(server.url);
  stop.abort();
  expect([await (await next).text(), server.sockets.length]).toEqual(["ok", 1]);
});

test("a body that is cancelled closes its connection", async () => {
  using server = await serve((socket) => socket.write(HALF));
  await (await sender()(server.url)).body?.cancel();
  await eventually("the server sees the close", async () => server.sockets[0]?.destroyed === true);
});

test.each([
  ["is closed by the server", (socket) => socket.end()],
  ["gets bytes", (socket) => socket.write("HTTP/1.1 408 Request Timeout\r\n\r\n")],
  ["times out", () => {}],
])(
  "an idle connection that %s is not used again",
  async (_title, disturb) => {
    using server = await serve((socket) => socket.write(WHOLE));
    const send = sender();
    await send(server.url);
    const closed = once(server.sockets[0] as Socket, "close");
    disturb(server.sockets[0]);
    await closed;
    expect([await (await send(server.url)).text(), server.sockets.length]).toEqual(["ok", 2]);
  },
  30_000,
);

test("a connection is not used again after the event loop has been blocked for long", async () => {
  using server = await serve((socket) => socket.write(WHOLE));
  let nowMs = 0;
  const pool = new ConnectionPool({ ...globalSeams.clock, monotonicMs: () => nowMs }, () => connect(server.port, "127.0.0.1"));
  await pool.fetch(new URL(server.url), initOf());
  nowMs += IDLE_MS;
  await pool.fetch(new URL(server.url), initOf());
  expect(server.sockets).toHaveLength(2);
});

test("only a connection with a request keeps the program from exiting", async () => {
  using server = await serve((socket) => setTimeout(() => socket.write(WHOLE), 50));
  const program = `
    import { withPriority } from ${JSON.stringify(join(import.meta.dir, "../../../src/client/http/priority-fetch.ts"))};
    const send = withPriority(fetch);
    const init = { method: "POST", headers: new Headers(), priority: "high", signal: new AbortController().signal };
    let endedMs;
    send(process.argv[1], init).then(() => send(process.argv[1], init)).then(() => { endedMs = performance.now(); });
    process.on("exit", () => console.log(performance.now() - endedMs));
  `;
  const child = Bun.spawn([process.execPath, "--eval", program, server.url], { env: {}, stderr: "inherit" });
  expect(Number.parseFloat(await child.stdout.text())).toBeLessThan(IDLE_MS - 100);
});

test.each(["127.0.0.1", "localhost"])("the certificate of %s must be trusted, and be for that host", async (host) => {
  using authority = new TestAuthority();
  let requestCount = 0;
  const serveWith = ({ cert, key }) =>
    Bun.serve({ hostname: "127.0.0.1", port: 0, tls: { cert, key }, fetch: () => new Response(`request ${++requestCount}`) });
  await using named = serveWith(authority.issue());
  await using misnamed = serveWith(authority.issue({ names: "DNS:other.test" }));
  const outcomeOf = ({ port }, tls?) => sender(tls)(`https://${host}:${port}/`).then((response) => response.text(), tlsFailureOf);
  expect(await outcomeOf(named)).toBe("untrusted");
  expect(await outcomeOf(misnamed, { ca: authority.root })).toBe("wrong_host");
  expect(await outcomeOf(named, { ca: authority.root })).toBe("request 1");
});
