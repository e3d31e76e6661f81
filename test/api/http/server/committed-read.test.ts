import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { PAGE_BYTES_MAX } from "../../../../src/domain/limits.ts";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import type { Route } from "../../../../src/services/ownership/router.ts";
import { CommittedReads } from "../../../../src/services/streams/service/committed-reads.ts";
import type { StreamService } from "../../../../src/services/streams/stream-service.ts";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

const COMMITTED = { "pico-read": "committed" };
const ELSEWHERE: Route = { kind: "elsewhere", address: "http://127.0.0.1:1", node: { nodeId: 2, nodeEpoch: 1 } };
const IN_RECOVERY: Route = { kind: "unavailable", reason: "in recovery", retryAfterSeconds: 1 };

let route: Route | Promise<Route>;
let listeners: TestListeners;
/** If set, every read through the stream service throws it. */
let rejection: PicoError | null;

beforeEach(async () => {
  route = ELSEWHERE;
  rejection = null;
  const node = await new TestNode().start(1);
  await node.create("/a");
  for (const body of ["a", "b", "c"]) await node.append("/a", body);
  await node.engine.uploadNow();
  await node.append("/a", "d");
  const { metadata, engine } = node.successor();
  const router = { route: () => route, isLost: () => false };
  const { streams } = node;
  const read: StreamService["read"] = (request) => {
    if (rejection !== null) throw rejection;
    return streams.read(request);
  };
  const service: StreamService = Object.assign(Object.create(streams), { read });
  listeners = listenTo(service, { router, committed: new CommittedReads(metadata, engine), settings: { pageBytes: 2 } });
});

afterEach(() => listeners.stop());

async function get(url: string, init: RequestInit = {}) {
  const response = await fetch(url, { headers: COMMITTED, redirect: "manual", ...init });
  return { response, text: await response.text() };
}

describe("a committed read", () => {
  test("is served locally from data objects, whichever node owns the stream and whether or not it is alive", async () => {
    for (const other of [ELSEWHERE, IN_RECOVERY, new Promise<Route>(() => {})]) {
      route = other;
      const { response, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
      expect([response.status, text, response.headers.get("pico-next-seq"), response.headers.get("pico-read")]).toEqual([
        200,
        "abc",
        "3",
        "committed",
      ]);
      const page = await get(`${listeners.durableStreams}/a`);
      expect([page.response.status, page.text, page.response.headers.get("stream-up-to-date")]).toEqual([200, "ab", null]);
      const last = await get(`${listeners.durableStreams}/a?offset=${page.response.headers.get("stream-next-offset")}`);
      expect([last.text, last.response.headers.get("stream-up-to-date"), last.response.headers.get("cache-control")]).toEqual([
        "c",
        "true",
        "no-store",
      ]);
    }
  });

  test("reports the committed tail in response to HEAD", async () => {
    const pico = await get(`${listeners.pico}/a`, { method: "HEAD" });
    expect([pico.response.status, pico.response.headers.get("pico-next-seq"), pico.response.headers.get("pico-read")]).toEqual([
      200,
      "3",
      "committed",
    ]);
    const { response } = await get(`${listeners.durableStreams}/a`, { method: "HEAD" });
    expect([response.status, Number(response.headers.get("stream-next-offset")), response.headers.get("pico-read")]).toEqual([
      200,
      3,
      "committed",
    ]);
  });

  test("gets a retryable 503 above the committed tail", async () => {
    const { response, text } = await get(`${listeners.pico}/a?seq=4`);
    expect([response.status, JSON.parse(text).error, response.headers.get("retry-after")]).toEqual([503, "unavailable", "1"]);
  });

  test("is served locally if the stream is unowned and this node cannot claim it now", async () => {
    route = { kind: "here" };
    rejection = unavailable("the database is unreachable");
    const { response, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
    expect([response.status, text, response.headers.get("pico-read")]).toEqual([200, "abc", "committed"]);
    expect((await get(`${listeners.durableStreams}/a`)).response.status).toBe(200);
    // Only an owner can serve a live read, and this node may become the owner soon.
    expect((await get(`${listeners.pico}/a?live=long-poll`)).response.status).toBe(503);
    rejection = new PicoError("not_found", "there is no stream /a");
    expect((await get(`${listeners.pico}/a`)).response.status).toBe(404);
  });

  test("is an ordinary read if this node owns the stream", async () => {
    route = { kind: "here" };
    const { response, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
    expect([text, response.headers.get("pico-read")]).toEqual(["abcd", null]);
  });

  test("is rejected with another header value, a write method or a live mode", async () => {
    for (const base of [listeners.pico, listeners.durableStreams]) {
      for (const [path, init, message] of [
        ["/a", { headers: { "pico-read": "latest" } }, "must be committed"],
        ["/a", { method: "DELETE" }, "is allowed only on GET and HEAD, not on DELETE"],
        ["/a", { method: "POST", body: "x" }, "is allowed only on GET and HEAD, not on POST"],
        ["/a?offset=-1&seq=0&live=long-poll", {}, "header pico-read is not allowed on a live read"],
        ["/a?offset=-1&seq=0&live=sse", {}, "header pico-read is not allowed on a live read"],
      ] as const) {
        const { response, text } = await get(`${base}${path}`, init);
        expect([response.status, text]).toEqual([400, expect.stringContaining(message)]);
      }
    }
  });

  test("does not hide that a method is unsupported", async () => {
    for (const base of [listeners.pico, listeners.durableStreams]) {
      route = { kind: "here" };
      for (const method of ["TRACE", "PATCH"]) expect((await get(`${base}/a`, { method })).response.status).toBe(405);
    }
  });

  test("requires the header; other reads are routed to the owner", async () => {
    expect((await get(`${listeners.pico}/a`, { headers: {} })).response.status).toBe(307);
    route = IN_RECOVERY;
    expect((await get(`${listeners.durableStreams}/a`, { headers: {} })).response.status).toBe(503);
  });
});

test("an unbounded read completes if its node stops midway after uploading everything", async () => {
  const node = await new TestNode().start(1);
  const bodies = ["a", "b", "c"].map((letter) => letter.repeat(PAGE_BYTES_MAX));
  await node.create("/a");
  for (const body of bodies) await node.append("/a", body);
  const { streams } = node;
  const { read } = streams;
  streams.read = async (request) => {
    const page = await read.call(streams, request);
    await node.engine.uploadNow();
    streams.abandon();
    return page;
  };
  const stopping = listenTo(streams, { committed: new CommittedReads(node.metadata, node.engine) });
  const response = await fetch(`${stopping.pico}/a?format=raw&bytes=0`);
  expect((await response.text()) === bodies.join("")).toBe(true);
  await stopping.stop();
});
