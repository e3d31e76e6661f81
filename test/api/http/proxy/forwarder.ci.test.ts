/** Tests forwarding over real sockets, from an edge node to the stream's owner or to a stub that imitates a faulty owner. */

import { afterEach, describe, expect, test } from "bun:test";
import http from "node:http";
import { connect } from "node:net";
import type { Socket } from "bun";
import { freePort } from "../../../../scripts/free-port.ts";
import { createDurableStreamsListener } from "../../../../src/api/http/durable-streams/listener.ts";
import { createPicoListener } from "../../../../src/api/http/pico/listener.ts";
import type { ProtocolContext } from "../../../../src/api/http/pipeline/context.ts";
import { FORWARD_CHECK_MS, FORWARD_SILENCE_MS, RequestForwarder } from "../../../../src/api/http/proxy/forwarder.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { ForwardHeaders } from "../../../../src/api/http/server/forward-headers.ts";
import { type HttpListener, IDLE_SECONDS } from "../../../../src/api/http/server/listener.ts";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { RequestStats } from "../../../../src/api/http/server/request-stats.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../../src/domain/limits.ts";
import { type Clock, systemClock } from "../../../../src/lib/clock.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { OwnerDownError } from "../../../../src/services/ownership/owner-down.ts";
import type { Route } from "../../../../src/services/ownership/router.ts";
import type { StreamService } from "../../../../src/services/streams/stream-service.ts";
import { openSocket } from "../../../e2e/cluster/open-sockets.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { testContext } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";
import { FakeStream } from "../fake-streams.ts";

const SECRET = "0123456789abcdef".repeat(4);
const OWNER_NODE = { nodeId: 2, nodeEpoch: 1 };
const TEXT = { "content-type": "text/plain" };
const LISTENERS = [
  ["pico", createPicoListener],
  ["durableStreams", createDurableStreamsListener],
] as const;

const cleanups: (() => unknown)[] = [];
/**
 * Returns a response that stalls until the test reads it. The kernel may reset such a connection minutes later. That error is emitted on
 * the request, and without a listener there it fails whichever test is running by then.
 */
function getUnread(url: string): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    const request = http.get(url, resolve).on("error", reject);
    cleanups.push(() => void request.destroy());
  });
}

afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close();
});

function listen(create: (context: ProtocolContext) => HttpListener, context: ProtocolContext): string {
  const listener = create(context);
  cleanups.push(() => listener.stop(0));
  return listener.listen({ hostname: "127.0.0.1", port: 0 }).address;
}

interface EdgeOptions {
  readonly route?: () => Route;
  readonly isLost?: (node: unknown, request?: { hasWrite: boolean }) => boolean;
  readonly service?: StreamService;
  readonly countMax?: number;
  readonly bodies?: RequestBodies;
  readonly corsOrigins?: readonly string[];
  readonly stopping?: AbortController;
  readonly clock?: Clock;
  readonly idleSeconds?: number;
  readonly holds?: ProtocolContext["holds"];
}

/** Starts a node that owns no streams and forwards requests to `address`. */
function startEdge(create: (context: ProtocolContext) => HttpListener, address: string, options: EdgeOptions = {}) {
  const { service = new FakeStream("/none"), bodies = new RequestBodies(REQUEST_BYTES_DEFAULT), corsOrigins = [] } = options;
  const { stopping = new AbortController(), isLost = () => false, countMax, clock = systemClock, idleSeconds = IDLE_SECONDS } = options;
  const marks = new ForwardHeaders(() => SECRET);
  const router = { route: options.route ?? (() => ({ kind: "elsewhere", address, node: OWNER_NODE }) as const), isLost };
  const limits = { idleSeconds, ...(countMax === undefined ? {} : { countMax }) };
  const deps = { marks, router, bodies, clock, log: silentLog, longPollSeconds: 25, stopping: stopping.signal, ...limits };
  const forwarder = new RequestForwarder(deps);
  cleanups.push(() => stopping.abort());
  const context = {
    ...testContext(service, stopping.signal, { bodies, settings: { corsOrigins }, idleSeconds }),
    router,
    forwardHeaders: marks,
    forwarder,
    holds: options.holds,
  };
  return { address: listen(create, context), forwarder, bodies, stopping };
}

/** Starts a node with real streams. */
async function startOwner(create: (context: ProtocolContext) => HttpListener, changes: Partial<ProtocolContext> = {}) {
  const node = await new TestNode().start(1);
  const stopping = new AbortController();
  const context = { ...testContext(node.streams, stopping.signal), forwardHeaders: new ForwardHeaders(() => SECRET), ...changes };
  const address = listen(create, context);
  cleanups.push(() => {
    stopping.abort();
    node.kill();
  });
  return { address, node };
}

/** Starts a stub owner on a raw socket. `respond` is called with everything that the connection has received so far. */
function startRaw(respond: (socket: Socket<{ received: string }>, received: string) => void) {
  const heads: string[] = [];
  let connectionCount = 0;
  const server = Bun.listen<{ received: string }>({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      open(socket) {
        connectionCount += 1;
        socket.data = { received: "" };
      },
      data(socket, bytes) {
        if (socket.data.received === "") heads.push(bytes.toString("latin1"));
        socket.data.received += bytes.toString("latin1");
        respond(socket, socket.data.received);
      },
    },
  });
  cleanups.push(() => server.stop(true));
  return {
    address: `http://127.0.0.1:${server.port}`,
    heads,
    get connectionCount() {
      return connectionCount;
    },
  };
}

function headersOf(response: Response): Record<string, string> {
  const {
    date: _date,
    "content-length": _length,
    "transfer-encoding": _coding,
    ...headers
  } = response.headers.toJSON() as Record<string, string>;
  return headers;
}

describe.each(LISTENERS)("over the %s listener", (kind, create) => {
  test("a forwarded response equals the owner's, for every method", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address);
    const send = (address: string, method: string, target: string, init: RequestInit = {}) =>
      fetch(address + target, { method, redirect: "manual", ...init });
    expect((await send(edge.address, "PUT", "/s%20a", { headers: TEXT })).status).toBe(201);
    const appended = await send(edge.address, "POST", "/s%20a", { headers: TEXT, body: "hello" });
    expect(appended.status).toBeLessThan(300);
    for (const [method, target] of [
      ["PUT", "/s%20a"],
      ["GET", "/s%20a"],
      ["HEAD", "/s%20a"],
      ["GET", "/none"],
      ["PATCH", "/s%20a"],
      ["DELETE", "/none"],
    ] as const) {
      const init = method === "PUT" ? { headers: TEXT } : {};
      const [direct, forwarded] = [await send(owner.address, method, target, init), await send(edge.address, method, target, init)];
      expect([method, forwarded.status]).toEqual([method, direct.status]);
      expect(headersOf(forwarded)).toEqual(headersOf(direct));
      expect(await forwarded.text()).toBe(await direct.text());
    }
    expect(edge.forwarder.count).toBe(0);
  });

  test("Location uses the address that the client connected to", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address);
    const response = await fetch(`${edge.address}/s%20a`, { method: "PUT", headers: TEXT });
    expect(response.status).toBe(201);
    expect(response.headers.get("location")).toBe(kind === "pico" ? "/s%20a" : `${edge.address}/s%20a`);
  });

  test("Location uses https behind a proxy that terminates TLS", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address);
    for (const { address } of [owner, edge]) {
      const name = address === edge.address ? "/forwarded" : "/direct";
      const headers = { ...TEXT, host: "streams.example", "x-forwarded-proto": "https" };
      const response = await fetch(address + name, { method: "PUT", headers });
      expect(response.headers.get("location")).toBe(kind === "pico" ? name : `https://streams.example${name}`);
    }
  });

  test("the edge applies its own CORS settings, even if the owner does not allow the origin", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address, { corsOrigins: ["https://app.example"] });
    const good = await fetch(`${edge.address}/s`, { method: "PUT", headers: { ...TEXT, origin: "https://app.example" } });
    expect(good.status).toBe(201);
    expect(good.headers.get("access-control-allow-origin")).toBe("https://app.example");
    const crossOrigin = await fetch(`${edge.address}/s`, { method: "PUT", headers: { ...TEXT, origin: "https://evil.example" } });
    expect(crossOrigin.status).toBe(403);
  });

  test("large bodies are forwarded in both directions, with or without Content-Length", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address);
    const body = new Uint8Array(3 * MIB).map((_byte, at) => at % 251);
    await fetch(`${edge.address}/s`, { method: "PUT", headers: { "content-type": "application/octet-stream" } });
    const headers = { "content-type": "application/octet-stream" };
    expect((await fetch(`${edge.address}/s`, { method: "POST", headers, body })).status).toBeLessThan(300);
    const stream = new ReadableStream({
      start(controller) {
        for (let at = 0; at < body.length; at += 100_000) controller.enqueue(body.slice(at, at + 100_000));
        controller.close();
      },
    });
    expect((await fetch(`${edge.address}/s`, { method: "POST", headers, body: stream })).status).toBeLessThan(300);
    const query = kind === "pico" ? "?format=raw&bytes=4000000&seq=1" : "?offset=00000000000000000001";
    const read = await fetch(`${edge.address}/s${query}`);
    expect(read.status).toBe(200);
    expect(Buffer.compare(Buffer.from(await read.bytes()), Buffer.from(body))).toBe(0);
    expect(edge.bodies.bytesInFlight).toBe(0);
  }, 180_000);

  test("the edge rejects a body over the limit, with or without Content-Length", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address, { bodies: new RequestBodies(100_000) });
    await fetch(`${edge.address}/s`, { method: "PUT", headers: TEXT });
    const body = "x".repeat(100_001);
    expect((await fetch(`${edge.address}/s`, { method: "POST", headers: TEXT, body })).status).toBe(413);
    const stream = new ReadableStream({
      start(controller) {
        controller.enqueue(Buffer.from(body));
        controller.close();
      },
    });
    expect((await fetch(`${edge.address}/s`, { method: "POST", headers: TEXT, body: stream })).status).toBe(413);
    const head = await fetch(`${owner.address}/s`, { method: "HEAD" });
    expect(head.headers.get(kind === "pico" ? "pico-next-seq" : "stream-next-offset")).toMatch(/^0+$/);
    expect(edge.bodies.bytesInFlight).toBe(0);
  });

  test("an SSE event and a client's disconnect are both forwarded without waiting for a timer", async () => {
    const stream = new FakeStream("/s");
    const clock = new ManualClock();
    const context = testContext(stream, new AbortController().signal, { clock });
    const address = listen(create, { ...context, forwardHeaders: new ForwardHeaders(() => SECRET) });
    const edge = startEdge(create, address, { clock });
    const disconnect = new AbortController();
    const query = kind === "pico" ? "?live=sse" : "?offset=-1&live=sse";
    const response = await fetch(`${edge.address}/s${query}`, { signal: disconnect.signal });
    expect(response.status).toBe(200);
    const reader = response.body?.getReader();
    stream.push("hello");
    let text = "";
    while (!text.includes("hello")) text += Buffer.from((await reader?.read())?.value ?? []).toString();
    expect(edge.forwarder.count).toBe(1);
    await eventually("stream.parkedCount is 1", async () => stream.parkedCount === 1);
    disconnect.abort();
    await eventually("no request is waiting", async () => stream.parkedCount + edge.forwarder.count === 0);
  });

  test("a client's disconnect ends its long poll on the owner, and a waiting long poll gets new records", async () => {
    const stream = new FakeStream("/s");
    let waiting = 0;
    const wait: FakeStream["wait"] = async (...args) => {
      waiting += 1;
      const outcome = await FakeStream.prototype.wait.apply(stream, args);
      waiting -= 1;
      return outcome;
    };
    const service: StreamService = Object.assign(Object.create(stream), { wait });
    const address = listen(create, {
      ...testContext(service, new AbortController().signal),
      forwardHeaders: new ForwardHeaders(() => SECRET),
    });
    const edge = startEdge(create, address);
    const query = kind === "pico" ? "?live=long-poll&seq=0" : "?offset=-1&live=long-poll";
    const disconnect = new AbortController();
    const left = fetch(`${edge.address}/s${query}`, { signal: disconnect.signal }).catch(() => "left");
    await eventually("waiting is 1", async () => waiting === 1);
    disconnect.abort();
    expect(await left).toBe("left");
    await eventually("no request is waiting", async () => waiting + edge.forwarder.count === 0);
    const response = fetch(`${edge.address}/s${query}`);
    await eventually("waiting is 1", async () => waiting === 1);
    stream.push("hello");
    expect(await (await response).text()).toContain("hello");
  });

  test("stopping the edge ends event streams, and fails long polls with 503", async () => {
    const stream = new FakeStream("/s");
    const address = listen(create, {
      ...testContext(stream, new AbortController().signal),
      forwardHeaders: new ForwardHeaders(() => SECRET),
    });
    const edge = startEdge(create, address);
    const [offset, from] = kind === "pico" ? ["", "&seq=0"] : ["&offset=-1", "&offset=-1"];
    const events = await fetch(`${edge.address}/s?live=sse${offset}`);
    const poll = fetch(`${edge.address}/s?live=long-poll${from}`);
    await eventually("edge.forwarder.count is 2", async () => edge.forwarder.count === 2);
    edge.stopping.abort();
    await events.text();
    expect((await poll).status).toBe(503);
  });

  test("stopping the edge never ends an event stream between a data event and its control event, even for a slow client", async () => {
    const owner = await startOwner(create);
    const edge = startEdge(create, owner.address);
    await fetch(`${owner.address}/s`, { method: "PUT", headers: TEXT });
    const body = "a line\n".repeat(150_000);
    for (let page = 0; page < 12; page++) await fetch(`${owner.address}/s`, { method: "POST", headers: TEXT, body });
    const from = kind === "pico" ? "&seq=0" : "&offset=-1";
    const events = await getUnread(`${edge.address}/s?live=sse${from}`);
    // Let all buffers along the path fill up, so that the edge holds part of a page.
    await Bun.sleep(200);
    edge.stopping.abort();
    let text = "";
    for await (const part of events.setEncoding("latin1")) text += part;
    expect(text.slice(-200)).toMatch(/\nevent: control\n(id: \d+~\d+\n)?data:.*\n(id: \d+~\d+\n)?\n$/);
    expect(text.split("event: control\n").length).toBeLessThan(12);
  }, 180_000);

  test("forwarding headers from a client without the cluster secret are ignored", async () => {
    const owner = await startOwner(create);
    const forged = { "pico-forwarded": "f".repeat(64), "pico-forwarded-base": "http://evil.example", "pico-forwarded-origin": "*" };
    const crossOrigin = await fetch(`${owner.address}/s`, {
      method: "PUT",
      headers: { ...TEXT, ...forged, origin: "https://evil.example" },
    });
    expect(crossOrigin.status).toBe(403);
    const plain = await fetch(`${owner.address}/s`, { method: "PUT", headers: { ...TEXT, ...forged } });
    expect(plain.headers.get("location")).not.toContain("evil");
    // The edge must also strip them, or the owner would trust them as the edge's own.
    const edge = startEdge(create, owner.address);
    const viaEdge = await fetch(`${edge.address}/t`, { method: "PUT", headers: { ...TEXT, ...forged } });
    expect(viaEdge.status).toBe(201);
    expect(viaEdge.headers.get("access-control-allow-origin")).toBeNull();
    expect(viaEdge.headers.get("location")).not.toContain("evil");
  });

  test("a forwarded request is not forwarded again", async () => {
    const last = await startOwner(create);
    const middle = startEdge(create, last.address);
    const edge = startEdge(create, middle.address);
    const response = await fetch(`${edge.address}/s`, { method: "PUT", headers: TEXT });
    expect(response.status).toBe(503);
    expect(response.headers.get("retry-after")).toBe("1");
    expect((await fetch(`${last.address}/s`)).status).toBe(404);
  });

  test("the edge returns 503 with Retry-After if the owner is unreachable or the forwarding limit is reached", async () => {
    const address = `http://127.0.0.1:${await freePort()}`;
    for (const options of [{}, { countMax: 0 }]) {
      const edge = startEdge(create, address, options);
      for (const method of ["GET", "POST"]) {
        const response = await fetch(`${edge.address}/s`, { method, body: method === "POST" ? "x" : null });
        expect(response.status).toBe(503);
        expect(response.headers.get("retry-after")).toBe("1");
        expect(await response.json()).toMatchObject({ error: "unavailable" });
      }
    }
  });
});

test("hop-by-hop headers are dropped, and the owner receives the secret and the address that the client used", async () => {
  const raw = startRaw((socket) =>
    socket.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive, x-hop\r\nX-Hop: 1\r\nX-End: 2\r\n\r\nok"),
  );
  const edge = startEdge(createPicoListener, raw.address);
  const response = await sendRaw(
    edge.address,
    "POST /a%2Fb//c?x=%2B&y HTTP/1.1\r\nHost: localhost:1\r\nConnection: x-mine\r\nX-Mine: 1\r\nTE: trailers\r\nX-Other: 2\r\nPico-Forwarded: 7\r\nContent-Length: 3\r\n\r\nabc",
  );
  expect(response).toStartWith("HTTP/1.1 200 OK\r\n");
  expect(response.toLowerCase()).not.toContain("x-hop");
  expect(response.toLowerCase()).toContain("x-end: 2");
  const [head = "", body] = (raw.heads[0] ?? "").split("\r\n\r\n");
  const [first, ...fields] = head.split("\r\n");
  expect(first).toBe("POST /a%2Fb//c?x=%2B&y HTTP/1.1");
  expect(fields.map((field) => field.toLowerCase()).sort()).toEqual([
    "connection: keep-alive",
    "content-length: 3",
    `host: ${raw.address.slice("http://".length)}`,
    `pico-forwarded-base: http://localhost:1`,
    `pico-forwarded-client: 127.0.0.1 ${SECRET}`,
    `pico-forwarded: ${SECRET}`,
    "x-other: 2",
  ]);
  expect(body).toBe("abc");
  expect(response).not.toContain(SECRET);
});

test("characters that are invalid in a request line are escaped, even if the runtime leaves them unescaped", async () => {
  const raw = startRaw((socket) => socket.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"));
  const edge = startEdge(createPicoListener, raw.address);
  // The low bytes of these two characters are CR and LF.
  const breaking = "\u010d\u010a";
  const request = `GET /\u4e2d?a=${breaking}X:1${breaking} HTTP/1.1\r\nHost: h:99999\r\nX-Other: ${breaking}Y:1\r\n\r\n`;
  await sendRaw(edge.address, request);
  const lines = (raw.heads[0] ?? "").split("\r\n");
  expect(lines[0]).toBe("GET /%E4%B8%AD?a=%C4%8D%C4%8AX:1%C4%8D%C4%8A HTTP/1.1");
  expect(lines.filter((line) => /^[XY]:/.test(line))).toEqual([]);
});

test("a GET with a body is forwarded without it, and the next request on that connection is intact", async () => {
  const { address, node } = await startOwner(createPicoListener);
  await node.create("/s");
  const edge = startEdge(createPicoListener, address);
  const { port } = new URL(edge.address);
  for (let round = 0; round < 2; round++) {
    const status = await new Promise<number | undefined>((resolve, reject) => {
      const request = http.request({ host: "127.0.0.1", port, path: "/s", method: "GET", headers: { "content-length": 2 } }, (response) => {
        response.resume().on("end", () => resolve(response.statusCode));
      });
      request.on("error", reject).end("{}");
    });
    expect([200, 204]).toContain(status ?? 0);
    expect((await fetch(`${edge.address}/s`, { method: "POST", headers: TEXT, body: "x" })).status).toBe(200);
  }
});

test("an append whose response is lost is not retried, and fails with unknown_outcome", async () => {
  let requests = 0;
  const raw = startRaw((socket) => {
    requests += 1;
    socket.end();
  });
  const edge = startEdge(createPicoListener, raw.address);
  const response = await fetch(`${edge.address}/s`, { method: "POST", body: "x" });
  expect(response.status).toBe(500);
  expect(await response.json()).toMatchObject({ error: "unknown_outcome" });
  const read = await fetch(`${edge.address}/s`);
  expect(read.status).toBe(503);
  expect(requests).toBe(2);
});

test("if the owner disconnects during the body, an append is 503, but a delete, which needs no body, is 500", async () => {
  const raw = startRaw((socket, received) => {
    if (received.startsWith("DELETE") || received.length > 64 * 1024) socket.end();
  });
  // Without room to keep the body, the edge passes it on as it arrives.
  const edge = startEdge(createPicoListener, raw.address, { bodies: new RequestBodies(200_000, { bytesInFlightMax: 300_000 }) });
  const { hostname, port } = new URL(edge.address);
  for (const [method, status] of [
    ["POST", 503],
    ["DELETE", 500],
  ] as const) {
    const socket = connect(Number(port), hostname);
    cleanups.push(() => void socket.destroy());
    const response = new Promise<string>((resolve) => socket.once("data", (head) => resolve(head.toString("latin1"))));
    socket.write(`${method} /s HTTP/1.1\r\nHost: ${hostname}:${port}\r\nContent-Length: 200000\r\n\r\n${"x".repeat(100_000)}`);
    expect(await response).toStartWith(`HTTP/1.1 ${status} `);
  }
});

test("a small forwarded body counts as in flight until the owner responds or disconnects", async () => {
  const ownerSockets: Socket<{ received: string }>[] = [];
  const raw = startRaw((socket) => void ownerSockets.push(socket));
  const edge = startEdge(createPicoListener, raw.address);
  const responses = Array.from({ length: 2 }, () => fetch(`${edge.address}/s`, { method: "POST", body: "x".repeat(1000) }));
  await eventually("both requests are forwarded", async () => ownerSockets.length === 2);
  expect(edge.bodies.bytesInFlight).toBe(2000);
  ownerSockets[0]?.write("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
  await Promise.race(responses);
  expect(edge.bodies.bytesInFlight).toBe(1000);
  ownerSockets[1]?.end();
  expect((await Promise.all(responses)).map(({ status }) => status).sort()).toEqual([200, 500]);
  expect(edge.bodies.bytesInFlight).toBe(0);
});

test("if the owner closes a keep-alive connection, a read is retried but an append is not", async () => {
  const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
  /** Closes each connection on its second request, without responding. */
  const raw = startRaw((socket, received) => {
    if (received.split("HTTP/1.1\r\n").length === 2) socket.write(ok);
    else socket.end();
  });
  const edge = startEdge(createPicoListener, raw.address);
  const send = async (method: string) => (await fetch(`${edge.address}/s`, { method, body: method === "POST" ? "x" : null })).status;
  expect(await send("GET")).toBe(200);
  expect(raw.connectionCount).toBe(1);
  expect(await send("GET")).toBe(200);
  expect(raw.connectionCount).toBe(2);
  expect(await send("POST")).toBe(500);
  expect(raw.connectionCount).toBe(2);
  expect(await send("POST")).toBe(200);
  expect(raw.connectionCount).toBe(3);
});

test("a stopping edge finishes a partly received event, then ends the stream", async () => {
  const [first, rest] = ["event: data\ndata:a\ndata:b\n", 'data:c\n\nevent: control\ndata:{"streamNextOffset":"1"}\n\n'];
  const owner = Promise.withResolvers<Socket<{ received: string }>>();
  const raw = startRaw((socket) => {
    socket.write("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n");
    socket.write(`${(first.length + rest.length).toString(16)}\r\n${first}`);
    owner.resolve(socket);
  });
  const edge = startEdge(createDurableStreamsListener, raw.address);
  const events = await fetch(`${edge.address}/s?offset=-1&live=sse`);
  edge.stopping.abort();
  (await owner.promise).write(`${rest}\r\n${first.length.toString(16)}\r\n${first}\r\n`);
  expect(await events.text()).toBe(first + rest);
  await eventually("edge.forwarder.count is 0", async () => edge.forwarder.count === 0);
});

test("a truncated response from the owner also fails for the client", async () => {
  const owner = Promise.withResolvers<Socket<{ received: string }>>();
  const raw = startRaw((socket) => {
    socket.write("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n");
    socket.write("x".repeat(1000));
    owner.resolve(socket);
  });
  const edge = startEdge(createPicoListener, raw.address);
  const response = await fetch(`${edge.address}/s`);
  expect(response.status).toBe(200);
  (await owner.promise).end();
  await expect(response.text()).rejects.toThrow();
  await eventually("edge.forwarder.count is 0", async () => edge.forwarder.count === 0);
});

describe("when the client is an HTTP/1.0 proxy", () => {
  const request = "GET /s?format=raw&bytes=0 HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n";

  test("a response that arrives in several chunks is sent with Content-Length", async () => {
    const raw = startRaw((socket) => {
      socket.write("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabc");
      setTimeout(() => socket.write("dok"), 50);
    });
    const edge = startEdge(createPicoListener, raw.address);
    const [head = "", body] = (await sendRaw(edge.address, request)).split("\r\n\r\n");
    expect(head.toLowerCase()).toContain("content-length: 6");
    expect(body).toBe("abcdok");
  });

  test("a truncated response becomes a 503", async () => {
    const raw = startRaw((socket) => {
      socket.write("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabc");
      setTimeout(() => socket.end(), 50);
    });
    const edge = startEdge(createPicoListener, raw.address);
    expect(await sendRaw(edge.address, request)).toStartWith("HTTP/1.1 503 ");
    expect(edge.forwarder.count).toBe(0);
  });

  test("the request ends if the client disconnects while the response is being buffered", async () => {
    const raw = startRaw((socket) => socket.write("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabc"));
    const traffic = new RequestStats();
    const listeners: HttpListener[] = [];
    const create = (context: ProtocolContext) => {
      const listener = createPicoListener({ ...context, observers: { pico: traffic, durableStreams: traffic } });
      listeners.push(listener);
      return listener;
    };
    const edge = startEdge(create, raw.address);
    const client = await openSocket(Number(new URL(edge.address).port), request);
    await eventually("the owner has received the request", async () => raw.heads.length === 1);
    // Let the first chunk arrive.
    await Bun.sleep(50);
    client.destroy();
    await eventually("the request is counted as complete", async () => traffic.operations.get("read")?.durations.count === 1);
    await eventually("no request is in flight", async () => listeners[0]?.pendingRequests === 0);
  });
});

describe.each(LISTENERS)("a client of the %s listener that leaves while the owner waits", (_name, createListener) => {
  test.each([
    ["a long poll", "GET /s?live=long-poll HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"],
    ["a write", "POST /s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nhi"],
  ])("does not make %s a failure in the log or the metrics", async (_kind, request) => {
    const raw = startRaw(() => {});
    const traffic = new RequestStats();
    const logged = [];
    const log = { ...silentLog, error: (message) => logged.push(message) };
    const observers = { pico: traffic, durableStreams: traffic };
    const edge = startEdge((context) => createListener({ ...context, log, observers }), raw.address);
    const client = await openSocket(Number(new URL(edge.address).port), request);
    await eventually("the owner has received the request", () => raw.heads.length === 1);
    client.destroy();
    await eventually("the request is counted", () => traffic.operations.values().some(({ durations }) => durations.count === 1));

    expect(logged).toEqual([]);
    expect([traffic.errorCount("unavailable"), traffic.errorCount("unknown_outcome")]).toEqual([0, 0]);
    expect([traffic.overloadCount, traffic.failureCount]).toEqual([0, 0]);
  });
});

test("a response that is not HTTP becomes a 503", async () => {
  const raw = startRaw((socket) => socket.write("220 mail.example ESMTP\r\n"));
  const edge = startEdge(createPicoListener, raw.address);
  expect((await fetch(`${edge.address}/s`)).status).toBe(503);
});

test("the edge stops reading from the owner while the client is not reading", async () => {
  let sentBytes = 0;
  const chunk = new Uint8Array(64 * 1024);
  const pump = (socket: Socket<{ received: string }>) => {
    for (;;) {
      const count = socket.write(chunk);
      sentBytes += Math.max(0, count);
      if (count < chunk.length) return;
    }
  };
  const server = Bun.listen<{ received: string }>({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      data(socket) {
        socket.write(`HTTP/1.1 200 OK\r\nContent-Length: ${1024 * MIB}\r\n\r\n`);
        pump(socket);
      },
      drain: pump,
    },
  });
  cleanups.push(() => server.stop(true));
  const edge = startEdge(createPicoListener, `http://127.0.0.1:${server.port}`);
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port: Number(new URL(edge.address).port),
    socket: { data: (client) => client.pause() },
  });
  cleanups.push(() => socket.terminate());
  socket.write("GET /s HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await eventually("the owner sends", async () => sentBytes > MIB / 4);
  let before = -1;
  await eventually("the owner can send no more", async () => {
    const last = before;
    before = sentBytes;
    await Bun.sleep(200);
    return sentBytes === last;
  });
  // Allows for the socket buffers of both connections and the edge's own buffer.
  expect(sentBytes).toBeLessThan(32 * MIB);
  socket.terminate();
  await eventually("edge.forwarder.count is 0", async () => edge.forwarder.count === 0);
});

describe("a client that stalls on a large response", () => {
  // More than the buffers of both connections hold, which Linux lets grow to 32 MiB each.
  const size = 96 * MIB;
  async function hold(options: EdgeOptions) {
    const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(new Uint8Array(size)) });
    cleanups.push(() => server.stop(true));
    const edge = startEdge(createPicoListener, `http://127.0.0.1:${server.port}`, options);
    const response = await getUnread(`${edge.address}/s`);
    response.on("error", () => undefined);
    // Let all buffers along the path fill up.
    await Bun.sleep(300);
    return { response, forwarder: edge.forwarder };
  }

  test("receives all of it, however long the owner is blocked", async () => {
    const clock = new ManualClock();
    const { response } = await hold({ clock });
    for (let second = 0; second < 100; second++) await clock.advance(1000);
    let receivedBytes = 0;
    let chunkCount = 0;
    for await (const part of response) {
      receivedBytes += part.length;
      // The sockets run in real time, so advance the clock too little for a short delay to trigger the silence timeout.
      if (++chunkCount * FORWARD_CHECK_MS < FORWARD_SILENCE_MS) await clock.advance(FORWARD_CHECK_MS);
    }
    expect(receivedBytes).toBe(size);
  }, 180_000);

  test("is disconnected by the idle timeout if it never resumes", async () => {
    // The runtime's idle timer ticks every four seconds, so a timeout of one tick could fire at any moment.
    const { forwarder } = await hold({ idleSeconds: 5 });
    expect(forwarder.count).toBe(1);
    await eventually("the owner's connection is free", async () => forwarder.count === 0, 120_000);
  }, 180_000);
});

test("pending requests fail as soon as the owner is considered lost", async () => {
  const raw = startRaw(() => undefined);
  let isLost = false;
  const edge = startEdge(createPicoListener, raw.address, { isLost: () => isLost });
  const read = fetch(`${edge.address}/s?live=long-poll&seq=0`);
  const append = fetch(`${edge.address}/s`, { method: "POST", body: "x" });
  await eventually("raw.heads.length is 2", async () => raw.heads.length === 2);
  isLost = true;
  expect((await read).status).toBe(503);
  expect((await append).status).toBe(500);
  expect(edge.forwarder.count).toBe(0);
});

test("a write is still answered by an owner that is lost only for reads", async () => {
  const sockets = [];
  const raw = startRaw((socket) => void sockets.push(socket));
  let isSilent = false;
  const edge = startEdge(createPicoListener, raw.address, { isLost: (_, request) => isSilent && !request?.hasWrite });
  const append = fetch(`${edge.address}/s`, { method: "POST", body: "x" });
  await eventually("the append has arrived", async () => raw.heads.length === 1);
  const read = fetch(`${edge.address}/s?live=long-poll&seq=0`);
  await eventually("the read has arrived", async () => raw.heads.length === 2);
  isSilent = true;
  expect((await read).status).toBe(503);
  sockets[0].write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
  expect((await append).status).toBe(200);
});

test("a request is not forwarded if its client disconnected during the owner lookup", async () => {
  const raw = startRaw((socket) => socket.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"));
  const { forwarder } = startEdge(createPicoListener, raw.address);
  for (const init of [{}, { method: "POST", body: "x" }]) {
    const request = new Request("http://localhost/s", { ...init, signal: AbortSignal.abort() });
    const forwarded = forwarder.forward(openExchange(request, null), { kind: "elsewhere", address: raw.address, node: OWNER_NODE });
    await expect(forwarded).rejects.toThrow(expect.objectContaining({ code: "unavailable" }));
  }
  expect([forwarder.count, raw.heads]).toEqual([0, []]);
});

test("an append is 503 if connecting to the owner times out", async () => {
  // The stub never responds to the TLS handshake.
  const raw = startRaw(() => undefined);
  const edge = startEdge(createPicoListener, raw.address.replace("http:", "https:"));
  expect((await fetch(`${edge.address}/s`, { method: "POST", body: "x" })).status).toBe(503);
}, 180_000);

test("a request is forwarded with its already read body if the stream turns out to belong to another node", async () => {
  const owner = await startOwner(createPicoListener);
  const service = Object.assign(new FakeStream("/none"), {
    create: () => Promise.reject(new PicoError("unavailable", "not ours", { retryAfterSeconds: 1, ownedElsewhere: "/s" })),
  });
  const routes: Route[] = [{ kind: "here" }, { kind: "elsewhere", address: owner.address, node: OWNER_NODE }];
  const edge = startEdge(createPicoListener, "", { service, route: () => routes.shift() ?? { kind: "here" } });
  const response = await fetch(`${edge.address}/s`, { method: "PUT", headers: TEXT, body: "first" });
  expect(response.status).toBe(201);
  expect(await (await fetch(`${owner.address}/s?format=raw`)).text()).toBe("first");
});

async function sendRaw(address: string, request: string): Promise<string> {
  let received = "";
  const { promise, resolve } = Promise.withResolvers<void>();
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port: Number(new URL(address).port),
    socket: {
      data(_socket, bytes) {
        received += bytes.toString("latin1");
        if (received.endsWith("ok")) resolve();
      },
      close: () => resolve(),
    },
  });
  socket.write(request);
  await promise;
  socket.terminate();
  return received;
}

test.each([10, 3 * MIB])(
  "an append of %d bytes whose owner refuses connections is held, and reaches the successor whole",
  async (bytes) => {
    const successor = await startOwner(createPicoListener);
    await fetch(`${successor.address}/a`, { method: "PUT" });
    let address = `http://127.0.0.1:${await freePort()}`;
    const errors: unknown[] = [];
    const failOver = async (error: unknown): Promise<boolean> => {
      errors.push(error);
      address = successor.address;
      return true;
    };
    const edge = startEdge(createPicoListener, address, {
      route: () => ({ kind: "elsewhere", address, node: OWNER_NODE }),
      holds: { begin: () => ({ untilServed: failOver, briefly: failOver }) },
    });
    const body = "x".repeat(bytes);
    expect((await fetch(`${edge.address}/a`, { method: "POST", body })).status).toBe(200);
    expect(errors).toEqual([expect.any(OwnerDownError)]);
    expect(await (await fetch(`${successor.address}/a`)).json()).toMatchObject([{ body }]);
  },
);
