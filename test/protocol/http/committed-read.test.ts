import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { PicoError, unavailable } from "../../../src/lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../../src/lib/limits.ts";
import type { Route } from "../../../src/ownership/router.ts";
import { CommittedReads } from "../../../src/streams/service/committed-reads.ts";
import type { StreamService } from "../../../src/streams/stream-service.ts";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { TestNode } from "../../support/test-node.ts";

const COMMITTED = { "pico-read": "committed" };
const ELSEWHERE: Route = { kind: "elsewhere", address: "http://127.0.0.1:1", node: { nodeId: 2, nodeEpoch: 1 } };
const IN_RECOVERY: Route = { kind: "unavailable", reason: "in recovery", retryAfterSeconds: 1 };

let route: Route | Promise<Route>;
let listeners: TestListeners;
/** Of every read of this node's own streams. */
let refusal: PicoError | null;

beforeEach(async () => {
  route = ELSEWHERE;
  refusal = null;
  const node = await new TestNode().start(1);
  await node.create("/a");
  for (const body of ["a", "b", "c"]) await node.append("/a", body);
  await node.engine.uploadNow();
  await node.append("/a", "d");
  const { metadata, engine } = node.successor();
  const router = { route: () => route, isLost: () => false };
  const { streams } = node;
  const read: StreamService["read"] = (request) => {
    if (refusal !== null) throw refusal;
    return streams.read(request);
  };
  const service: StreamService = Object.assign(Object.create(streams), { read });
  listeners = listenTo(service, { router, committed: new CommittedReads(metadata, engine), settings: { pageBytes: 2 } });
});

afterEach(() => listeners.stop());

async function get(url: string, init: RequestInit = {}) {
  const answer = await fetch(url, { headers: COMMITTED, redirect: "manual", ...init });
  return { answer, text: await answer.text() };
}

describe("a read of what is committed", () => {
  test("is answered here, whoever owns the stream and whether that one lives, with what is in data objects", async () => {
    for (const other of [ELSEWHERE, IN_RECOVERY, new Promise<Route>(() => {})]) {
      route = other;
      const { answer, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
      expect([answer.status, text, answer.headers.get("pico-next-seq"), answer.headers.get("pico-read")]).toEqual([
        200,
        "abc",
        "3",
        "committed",
      ]);
      const page = await get(`${listeners.durableStreams}/a`);
      expect([page.answer.status, page.text, page.answer.headers.get("stream-up-to-date")]).toEqual([200, "ab", null]);
      const last = await get(`${listeners.durableStreams}/a?offset=${page.answer.headers.get("stream-next-offset")}`);
      expect([last.text, last.answer.headers.get("stream-up-to-date"), last.answer.headers.get("cache-control")]).toEqual([
        "c",
        "true",
        "no-store",
      ]);
    }
  });

  test("tells by HEAD how far it goes", async () => {
    const pico = await get(`${listeners.pico}/a`, { method: "HEAD" });
    expect([pico.answer.status, pico.answer.headers.get("pico-next-seq"), pico.answer.headers.get("pico-read")]).toEqual([
      200,
      "3",
      "committed",
    ]);
    const { answer } = await get(`${listeners.durableStreams}/a`, { method: "HEAD" });
    expect([answer.status, Number(answer.headers.get("stream-next-offset")), answer.headers.get("pico-read")]).toEqual([
      200,
      3,
      "committed",
    ]);
  });

  test("above that is to be asked for again, and is no client's mistake", async () => {
    const { answer, text } = await get(`${listeners.pico}/a?seq=4`);
    expect([answer.status, JSON.parse(text).error, answer.headers.get("retry-after")]).toEqual([503, "unavailable", "1"]);
  });

  test("is answered here, too, where nobody owns the stream and this node cannot get it now", async () => {
    route = { kind: "here" };
    refusal = unavailable("the database is away");
    const { answer, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
    expect([answer.status, text, answer.headers.get("pico-read")]).toEqual([200, "abc", "committed"]);
    expect((await get(`${listeners.durableStreams}/a`)).answer.status).toBe(200);
    // Only an owner waits for records, and this node may be it soon.
    expect((await get(`${listeners.pico}/a?live=long-poll`)).answer.status).toBe(503);
    refusal = new PicoError("not_found", "there is no stream /a");
    expect((await get(`${listeners.pico}/a`)).answer.status).toBe(404);
  });

  test("where this node owns the stream is a read like any other", async () => {
    route = { kind: "here" };
    const { answer, text } = await get(`${listeners.pico}/a?format=raw&bytes=0`);
    expect([text, answer.headers.get("pico-read")]).toEqual(["abcd", null]);
  });

  test("of another word, with another method, or live, is refused", async () => {
    for (const base of [listeners.pico, listeners.durableStreams]) {
      for (const [path, init, word] of [
        ["/a", { headers: { "pico-read": "latest" } }, "must be committed"],
        ["/a", { method: "DELETE" }, "goes with GET and HEAD, not with DELETE"],
        ["/a", { method: "POST", body: "x" }, "goes with GET and HEAD, not with POST"],
        ["/a?offset=-1&seq=0&live=long-poll", {}, "a live read takes no header pico-read"],
        ["/a?offset=-1&seq=0&live=sse", {}, "a live read takes no header pico-read"],
      ] as const) {
        const { answer, text } = await get(`${base}${path}`, init);
        expect([answer.status, text]).toEqual([400, expect.stringContaining(word)]);
      }
    }
  });

  test("without the header goes to the owner", async () => {
    expect((await get(`${listeners.pico}/a`, { headers: {} })).answer.status).toBe(307);
    route = IN_RECOVERY;
    expect((await get(`${listeners.durableStreams}/a`, { headers: {} })).answer.status).toBe(503);
  });
});

test("a read without bound is whole though its node stops in the midst of it, once all is uploaded", async () => {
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
  const answer = await fetch(`${stopping.pico}/a?format=raw&bytes=0`);
  expect((await answer.text()) === bodies.join("")).toBe(true);
  await stopping.stop();
});
