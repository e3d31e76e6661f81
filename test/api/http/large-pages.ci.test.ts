import { expect, test } from "bun:test";
import { connect } from "node:http2";
import { BUDGET_RETRY_MS } from "../../../src/api/http/live/live-reads.ts";
import { PAGE_BYTES_MAX } from "../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { WORK_SLICE_BYTES } from "../../../src/lib/async/time-slicer.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { MIB } from "../../../src/lib/units.ts";
import type { ReadRequest, StreamService } from "../../../src/services/streams/stream-service.ts";
import { openSocket } from "../../e2e/cluster/open-sockets.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { listenTo } from "../../support/test-listener.ts";
import { FakeStream } from "./fake-streams.ts";

const BODY = "x".repeat(50_000);
const RECORDS = 100;
const WAITING = 99;
const SLOW = 4;
const FOLLOWERS = 100;

test("pages shrink as more requests are in flight, and an unbounded read is still complete", async () => {
  const stream = new FakeStream("/a");
  stream.push(...Array.from({ length: RECORDS }, () => BODY));
  const listeners = listenTo(stream);
  const url = `${listeners.pico}/a?format=raw`;
  const pageBytes = async () => (await (await fetch(`${url}&bytes=${PAGE_BYTES_MAX}`)).bytes()).length;
  expect(await pageBytes()).toBeGreaterThan(PAGE_BYTES_MAX - BODY.length);
  const poll = "GET /a?seq=now&live=long-poll HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const sockets = await Promise.all(Array.from({ length: WAITING }, () => openSocket(Number(new URL(url).port), poll)));
  while (stream.reads < 1 + WAITING) await fetch(url, { method: "HEAD" });
  const share = AMPLE_BUDGETS.pagesBytes / (WAITING + 1);
  const size = await pageBytes();
  expect(size).toBeLessThanOrEqual(share);
  expect(size).toBeGreaterThan(share - BODY.length);
  expect((await (await fetch(`${url}&bytes=0`)).bytes()).length).toBe(RECORDS * BODY.length);
  for (const socket of sockets) socket.destroy();
  await listeners.stop();
});

/** Clients that request `path` and never read the response. */
const SLOW_CLIENTS = {
  "HTTP/1.1": (url: URL, path: string) => openSocket(Number(url.port), `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`),
  "HTTP/2": async (url: URL, path: string) => {
    const session = connect(url);
    session.request({ ":path": path });
    return session;
  },
};

test.each(["HTTP/1.1", "HTTP/2"] as const)(
  "large responses are rejected while slow clients exhaust the budget, and succeed after they disconnect (%s)",
  async (version) => {
    const stream = new FakeStream("/a");
    stream.push("x".repeat(AMPLE_BUDGETS.largeResponsesBytes / SLOW), "small");
    const listeners = listenTo(stream);
    const url = `${listeners.pico}/a`;
    const openSlowClient = () => SLOW_CLIENTS[version](new URL(url), "/a?format=raw&count=1");
    const sockets = await Promise.all(Array.from({ length: SLOW }, openSlowClient));
    while (stream.reads < SLOW) await fetch(url, { method: "HEAD" });
    const rejected = await fetch(url);
    expect([rejected.status, rejected.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(await (await fetch(`${url}?seq=1&format=raw`)).text()).toBe("small");
    const followed = fetch(`${url}?live=sse`);
    expect(
      await fetch(`${url}?bytes=0`)
        .then(async (response) => (await response.bytes()).length)
        .catch(() => "aborted"),
    ).toBe("aborted");
    for (const socket of sockets) socket.destroy();
    let again = await fetch(`${url}?format=raw`);
    while (again.status === 503) again = await fetch(`${url}?format=raw`);
    expect((await again.bytes()).length).toBe(AMPLE_BUDGETS.largeResponsesBytes / SLOW);
    const events = (await followed).body?.getReader();
    expect(Buffer.from((await events?.read())?.value ?? []).toString("latin1", 0, 11)).toBe("event: data");
    await events?.cancel();
    await listeners.stop();
  },
  180_000,
);

test("an event stream needs budget for its record as stored, not as encoded", async () => {
  const stream = new FakeStream("/a", "application/octet-stream");
  stream.push("x".repeat(55 * MIB));
  stream.push("x".repeat(30 * MIB));
  const listeners = listenTo(stream);
  const url = `${listeners.durableStreams}/a`;
  const request = "GET /a?offset=-1 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const sockets = await Promise.all(Array.from({ length: SLOW }, () => openSocket(Number(new URL(url).port), request)));
  while (stream.reads < SLOW) await fetch(url, { method: "HEAD" });
  const second = `${url}?offset=00000000000000000001`;
  expect((await (await fetch(second)).bytes()).length).toBe(30 * MIB);
  const statusOf = async (from: string) => {
    const response = await fetch(`${from}&live=sse`);
    await response.body?.cancel();
    return [response.status, response.headers.get("retry-after")];
  };
  expect(await statusOf(`${url}?offset=-1`)).toEqual([503, "1"]);
  expect(await statusOf(second)).toEqual([200, null]);
  for (const socket of sockets) socket.destroy();
  await eventually("the budget is released", async () => (await statusOf(`${url}?offset=-1`))[0] === 200);
  await listeners.stop();
}, 180_000);

test("a large record of line breaks is sent whole over SSE, followed by its control event, and yields to other work", async () => {
  const stream = new FakeStream("/a");
  const lines = PAGE_BYTES_MAX + 1;
  stream.push("\r".repeat(lines));
  stream.isClosed = true;
  let turns = 0;
  const soon = (run: () => void) => {
    turns += 1;
    systemClock.soon(run);
  };
  const listeners = listenTo(stream, { clock: { ...systemClock, soon } });
  const text = await (await fetch(`${listeners.durableStreams}/a?offset=-1&live=sse`)).text();
  const data = `event: data\ndata:${"\ndata:".repeat(lines)}\nid: 00000000000000000001~1\n\n`;
  expect(text.startsWith(data)).toBe(true);
  expect(text.slice(data.length)).toMatch(
    /^event: control\ndata:\{"streamNextOffset":"0*1","upToDate":true,"streamClosed":true\}\nid: 0*1~1\n\n$/,
  );
  expect(turns).toBeGreaterThanOrEqual((2 * PAGE_BYTES_MAX) / WORK_SLICE_BYTES);
  await listeners.stop();
});

test("a large record is sent whole over Pico SSE, and yields to other work", async () => {
  const stream = new FakeStream("/a");
  const body = "\0é€😀".repeat(PAGE_BYTES_MAX / 8);
  stream.push(body);
  stream.isClosed = true;
  let turns = 0;
  const soon = (run: () => void) => {
    turns += 1;
    systemClock.soon(run);
  };
  const listeners = listenTo(stream, { clock: { ...systemClock, soon } });
  const text = await (await fetch(`${listeners.pico}/a?live=sse`)).text();
  const [data = "", control] = text.split("\n\n");
  const head = "event: data\nid: 1~1\ndata:";
  expect(data.slice(0, head.length)).toBe(head);
  expect(JSON.parse(data.slice(head.length))[0].body === body).toBe(true);
  expect(control).toBe('event: control\nid: 1~1\ndata:{"next_seq":1,"up_to_date":true,"closed":true}');
  expect(turns).toBeGreaterThanOrEqual((2 * PAGE_BYTES_MAX) / WORK_SLICE_BYTES);
  await listeners.stop();
});

test("a JSON page of a large record has a length, and an unlimited read is streamed", async () => {
  const stream = new FakeStream("/a");
  const body = "\0é€😀".repeat(PAGE_BYTES_MAX / 8);
  stream.push(body);
  stream.push("small");
  const listeners = listenTo(stream);
  const read = async (query: string) => {
    const response = await fetch(`${listeners.pico}/a?seq=0&${query}`, { headers: { "accept-encoding": "identity" } });
    const text = await response.text();
    const bodies = (JSON.parse(text) as { body: string }[]).map((record) => (record.body === body ? "large" : record.body.slice(0, 9)));
    const length = response.headers.get("content-length");
    return { bodies, length: length === String(Buffer.byteLength(text)) ? "exact" : length };
  };
  expect(await read("count=1")).toEqual({ bodies: ["large"], length: "exact" });
  expect(await read("bytes=0")).toEqual({ bodies: ["large", "small"], length: null });
  await listeners.stop();
});

test("a large JSON page holds its reservation until its client disconnects", async () => {
  const stream = new FakeStream("/a");
  stream.push("x".repeat(AMPLE_BUDGETS.largeResponsesBytes / SLOW));
  const listeners = listenTo(stream);
  const url = new URL(`${listeners.pico}/a`);
  const sockets = await Promise.all(Array.from({ length: SLOW }, () => SLOW_CLIENTS["HTTP/1.1"](url, "/a")));
  await eventually("every record has been read", async () => stream.reads >= SLOW);
  const statusOfNext = async () => {
    const response = await fetch(url);
    await response.body?.cancel();
    return response.status;
  };
  expect(await statusOfNext()).toBe(503);
  for (const socket of sockets) socket.destroy();
  await eventually("the budget is released", async () => (await statusOfNext()) === 200);
  await listeners.stop();
});

test("many SSE readers of a JSON stream do not each copy a large record that exceeds the budget", async () => {
  const stream = new FakeStream("/a", "application/json");
  const listeners = listenTo(stream);
  const request = "GET /a?offset=now&live=sse HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const port = Number(new URL(listeners.durableStreams).port);
  const sockets = await Promise.all(Array.from({ length: FOLLOWERS }, () => openSocket(port, request)));
  await eventually("all wait", async () => stream.parkedCount === FOLLOWERS);
  const before = process.memoryUsage.rss();
  const hasCopies = () => process.memoryUsage.rss() - before > 4 * AMPLE_BUDGETS.largeResponsesBytes;
  stream.push(JSON.stringify("x".repeat(30 * MIB)));
  await eventually("the budget is exhausted", async () => {
    const response = await fetch(`${listeners.durableStreams}/a?offset=-1`);
    await response.body?.cancel();
    return response.status === 503 || hasCopies();
  });
  expect(hasCopies()).toBe(false);
  for (const socket of sockets) socket.destroy();
  await listeners.stop();
}, 180_000);

test.each([
  ["an event stream that waited for it", "seq=now&live=sse"],
  ["an unbounded read", "bytes=0"],
])(
  "a large record holds its reservation until it is sent, whatever follows it (%s)",
  async (_, query) => {
    const stream = new FakeStream("/a");
    stream.push("small");
    const isLive = query.includes("live");
    const pushRest = () => {
      stream.push("x".repeat(AMPLE_BUDGETS.largeResponsesBytes / SLOW));
      stream.push("small");
    };
    if (!isLive) pushRest();
    // Reads asynchronously, as from the object store, so that the runtime waits for the page.
    const read = (request: ReadRequest) => Bun.sleep(1).then(() => stream.read(request));
    const clock = new ManualClock();
    const listeners = isLive ? listenTo(stream, { clock, idleSeconds: 5 }) : listenTo(Object.assign(Object.create(stream), { read }));
    const request = `GET /a?${query} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;
    const port = Number(new URL(listeners.pico).port);
    const sockets = await Promise.all(Array.from({ length: SLOW }, () => openSocket(port, request)));
    if (isLive) {
      await eventually("all wait", async () => stream.parkedCount === SLOW);
      pushRest();
    }
    await eventually("every client's large record has been read", async () => stream.reads >= 2 * SLOW);
    const statusOfNext = async () => {
      const response = await fetch(`${listeners.pico}/a?seq=1&format=raw`);
      await response.body?.cancel();
      return response.status;
    };
    await eventually("the budget is exhausted", async () => {
      // The probe briefly reserves budget itself, so let any event stream that it displaced retry.
      if (isLive) await clock.advance(BUDGET_RETRY_MS);
      if ((await statusOfNext()) === 503) return true;
      // An unbounded read that the probe displaced is aborted, so another client takes its place.
      if (!isLive && sockets.length < 2 * SLOW) {
        const reads = stream.reads;
        sockets.push(await openSocket(port, request));
        await eventually("the new client's large record has been read", async () => stream.reads >= reads + 2);
      }
      return false;
    });
    // The event streams reach their time limit with data still unsent, so the idle timeout applies from here on.
    if (isLive) await clock.advance(60_000);
    else for (const socket of sockets) socket.destroy();
    await eventually("the budget is released", async () => (await statusOfNext()) === 200);
    for (const socket of sockets) socket.destroy();
    await listeners.stop();
  },
  180_000,
);

test.each(["bytes=0", "bytes=1", "live=sse"])(
  "clients that disconnect before a large response starts hold no budget (%s)",
  async (query) => {
    const stream = new FakeStream("/a");
    stream.push("x".repeat(AMPLE_BUDGETS.largeResponsesBytes / SLOW), "small");
    const { promise: isGone, resolve: release } = Promise.withResolvers<void>();
    let held = 0;
    const read = async (request: ReadRequest) => {
      held += 1;
      await isGone;
      return stream.read(request);
    };
    const service: StreamService = Object.assign(Object.create(stream), { read, unpark: stream.unpark.bind(stream) });
    const listeners = listenTo(service);
    const request = `GET /a?format=raw&${query} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;
    const port = Number(new URL(listeners.pico).port);
    const sockets = await Promise.all(Array.from({ length: SLOW }, () => openSocket(port, request)));
    await eventually("every read has started", async () => held === SLOW);
    for (const socket of sockets) socket.destroy();
    release();
    await eventually("the budget is released", async () => {
      const response = await fetch(`${listeners.pico}/a?format=raw`);
      await response.body?.cancel();
      return response.status === 200;
    });
    await listeners.stop();
  },
  180_000,
);
