import { expect, test } from "bun:test";
import { connect } from "node:http2";
import { systemClock } from "../../src/lib/clock.ts";
import { MIB, PAGE_BYTES_MAX, WORK_SLICE_BYTES } from "../../src/lib/limits.ts";
import { LARGE_ANSWERS_BYTES_MAX, PAGES_BYTES_MAX } from "../../src/protocol/http/response-budget.ts";
import { ANSWER_ROOM_RETRY_MS } from "../../src/protocol/live/live-reads.ts";
import type { ReadRequest, StreamService } from "../../src/streams/stream-service.ts";
import { eventually } from "../e2e/cluster/eventually.ts";
import { openSocket } from "../e2e/cluster/open-sockets.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { listenTo } from "../support/test-listener.ts";
import { FakeStream } from "./fake-streams.ts";

const BODY = "x".repeat(50_000);
const RECORDS = 100;
const WAITING = 99;
const SLOW = 4;
const FOLLOWERS = 100;

test("the more requests are under way the less one page takes, and a read without bound is whole all the same", async () => {
  const stream = new FakeStream("/a");
  stream.push(...Array.from({ length: RECORDS }, () => BODY));
  const listeners = listenTo(stream);
  const url = `${listeners.pico}/a?format=raw`;
  const pageBytes = async () => (await (await fetch(`${url}&bytes=${PAGE_BYTES_MAX}`)).bytes()).length;
  expect(await pageBytes()).toBeGreaterThan(PAGE_BYTES_MAX - BODY.length);
  const poll = "GET /a?seq=now&live=long-poll HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const sockets = await Promise.all(Array.from({ length: WAITING }, () => openSocket(Number(new URL(url).port), poll)));
  while (stream.reads < 1 + WAITING) await fetch(url, { method: "HEAD" });
  const share = PAGES_BYTES_MAX / (WAITING + 1);
  const size = await pageBytes();
  expect(size).toBeLessThanOrEqual(share);
  expect(size).toBeGreaterThan(share - BODY.length);
  expect((await (await fetch(`${url}&bytes=0`)).bytes()).length).toBe(RECORDS * BODY.length);
  for (const socket of sockets) socket.destroy();
  await listeners.stop();
});

/** Clients that ask for `path` and take nothing of the answer. */
const SLOW_CLIENTS = {
  "HTTP/1.1": (url: URL, path: string) => openSocket(Number(url.port), `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`),
  "HTTP/2": async (url: URL, path: string) => {
    const session = connect(url);
    session.request({ ":path": path });
    return session;
  },
};

test.each(["HTTP/1.1", "HTTP/2"] as const)(
  "large records that slow clients do not take have a bound, and come again when those have left (%s)",
  async (version) => {
    const stream = new FakeStream("/a");
    stream.push("x".repeat(LARGE_ANSWERS_BYTES_MAX / SLOW), "small");
    const listeners = listenTo(stream);
    const url = `${listeners.pico}/a`;
    const ask = () => SLOW_CLIENTS[version](new URL(url), "/a?format=raw&count=1");
    const sockets = await Promise.all(Array.from({ length: SLOW }, ask));
    while (stream.reads < SLOW) await fetch(url, { method: "HEAD" });
    const refused = await fetch(url);
    expect([refused.status, refused.headers.get("retry-after")]).toEqual([503, "1"]);
    expect(await (await fetch(`${url}?seq=1&format=raw`)).text()).toBe("small");
    const followed = fetch(`${url}?live=sse`);
    expect(
      await fetch(`${url}?bytes=0`)
        .then(async (answer) => (await answer.bytes()).length)
        .catch(() => "broken off"),
    ).toBe("broken off");
    for (const socket of sockets) socket.destroy();
    let again = await fetch(`${url}?format=raw`);
    while (again.status === 503) again = await fetch(`${url}?format=raw`);
    expect((await again.bytes()).length).toBe(LARGE_ANSWERS_BYTES_MAX / SLOW);
    const events = (await followed).body?.getReader();
    expect(Buffer.from((await events?.read())?.value ?? []).toString("latin1", 0, 11)).toBe("event: data");
    await events?.cancel();
    await listeners.stop();
  },
  60_000,
);

test("who would follow a stream is refused where the record has room as it is stored, and none as it is sent", async () => {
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
  const refused = await fetch(`${second}&live=sse`);
  await refused.body?.cancel();
  expect([refused.status, refused.headers.get("retry-after")]).toEqual([503, "1"]);
  for (const socket of sockets) socket.destroy();
  await eventually("there is room", async () => {
    const answer = await fetch(`${second}&live=sse`);
    await answer.body?.cancel();
    return answer.status === 200;
  });
  await listeners.stop();
}, 60_000);

test("a large record of line ends is followed whole, with the control event behind it, and gives way to other work", async () => {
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
  const data = `event: data\ndata:${"\ndata:".repeat(lines)}\nid: 00000000000000000001\n\n`;
  expect(text.startsWith(data)).toBe(true);
  expect(text.slice(data.length)).toMatch(
    /^event: control\ndata:\{"streamNextOffset":"0*1","upToDate":true,"streamClosed":true\}\nid: 0*1\n\n$/,
  );
  expect(turns).toBeGreaterThanOrEqual((2 * PAGE_BYTES_MAX) / WORK_SLICE_BYTES);
  await listeners.stop();
});

test("a large record is followed whole over the Pico protocol, and gives way to other work", async () => {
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
  const head = "event: data\nid: 1\ndata:";
  expect(data.slice(0, head.length)).toBe(head);
  expect(JSON.parse(data.slice(head.length))[0].body === body).toBe(true);
  expect(control).toBe('event: control\nid: 1\ndata:{"next_seq":1,"up_to_date":true,"closed":true}');
  expect(turns).toBeGreaterThanOrEqual((2 * PAGE_BYTES_MAX) / WORK_SLICE_BYTES);
  await listeners.stop();
});

test("many who follow a stream of JSON hold no copies of a large record for which there is no room", async () => {
  const stream = new FakeStream("/a", "application/json");
  const listeners = listenTo(stream);
  const request = "GET /a?offset=now&live=sse HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const port = Number(new URL(listeners.durableStreams).port);
  const sockets = await Promise.all(Array.from({ length: FOLLOWERS }, () => openSocket(port, request)));
  await eventually("all wait", async () => stream.parkedCount === FOLLOWERS);
  const before = process.memoryUsage.rss();
  const hasCopies = () => process.memoryUsage.rss() - before > 4 * LARGE_ANSWERS_BYTES_MAX;
  stream.push(JSON.stringify("x".repeat(30 * MIB)));
  await eventually("there is no room", async () => {
    const answer = await fetch(`${listeners.durableStreams}/a?offset=-1`);
    await answer.body?.cancel();
    return answer.status === 503 || hasCopies();
  });
  expect(hasCopies()).toBe(false);
  for (const socket of sockets) socket.destroy();
  await listeners.stop();
}, 60_000);

test.each([
  ["an event stream that waited for it", "seq=now&live=sse"],
  ["a read without bound", "bytes=0"],
])(
  "a large record takes room until its client has it, whatever comes behind it (%s)",
  async (_, query) => {
    const stream = new FakeStream("/a");
    stream.push("small");
    const isLive = query.includes("live");
    const pushRest = () => {
      stream.push("x".repeat(LARGE_ANSWERS_BYTES_MAX / SLOW));
      stream.push("small");
    };
    if (!isLive) pushRest();
    // As from the store: the runtime waits for the page.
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
    await eventually("the large record is read for all", async () => stream.reads >= 2 * SLOW);
    const statusOfNext = async () => {
      const answer = await fetch(`${listeners.pico}/a?seq=1&format=raw`);
      await answer.body?.cancel();
      return answer.status;
    };
    await eventually("there is no room", async () => {
      // Who looks has room for a moment: an event stream that found none then looks again.
      if (isLive) await clock.advance(ANSWER_ROOM_RETRY_MS);
      return (await statusOfNext()) === 503;
    });
    // The time of an event stream ends, and what was sent of it waits still: for the idle timer from then on.
    if (isLive) await clock.advance(60_000);
    else for (const socket of sockets) socket.destroy();
    await eventually("there is room", async () => (await statusOfNext()) === 200);
    for (const socket of sockets) socket.destroy();
    await listeners.stop();
  },
  60_000,
);

test.each(["bytes=0", "bytes=1", "live=sse"])(
  "clients who leave before a large answer begins keep no room (%s)",
  async (query) => {
    const stream = new FakeStream("/a");
    stream.push("x".repeat(LARGE_ANSWERS_BYTES_MAX / SLOW), "small");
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
    await eventually("all are read for", async () => held === SLOW);
    for (const socket of sockets) socket.destroy();
    release();
    await eventually("there is room", async () => {
      const answer = await fetch(`${listeners.pico}/a?format=raw`);
      await answer.body?.cancel();
      return answer.status === 200;
    });
    await listeners.stop();
  },
  60_000,
);
