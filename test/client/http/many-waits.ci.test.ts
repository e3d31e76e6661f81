/** Bun runs at most 256 calls of `fetch` at a time. The calls of a client that wait must leave those to the rest of the program. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { LiveReads } from "../../../src/api/http/live/live-reads.ts";
import { withPriority } from "../../../src/client/http/priority-fetch.ts";
import { DurableStreamsClient, PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const WAITS = 270;

let node: MemoryNode;

beforeEach(async () => {
  node = await MemoryNode.start();
});
afterEach(() => node[Symbol.asyncDispose]());

const pico = () => new PicoClient({ url: node.pico });

/** Each creates something to read, and returns a read that waits at its tail, and a request that ends the wait. */
async function ofStream(name: string, live: "long-poll" | "sse") {
  const stream = pico().stream(name);
  await stream.create();
  return { wait: (signal) => stream.records({ live, signal }).next(), write: () => stream.append("a") };
}

async function ofTopic(name: string, live: "long-poll" | "sse") {
  const topic = pico().topic(name);
  await topic.create({ partitions: 2 });
  return { wait: (signal) => topic.records({ live, signal }).next(), write: () => pico().stream(name).append("a") };
}

async function ofDurableStream(name: string, live: "long-poll" | "sse") {
  const stream = new DurableStreamsClient({ url: node.durableStreams }).stream(name);
  await stream.create({ contentType: "text/plain" });
  const wait = async (signal) => {
    for await (const page of stream.follow({ live, signal })) if (page.bytes.length > 0) return;
  };
  return { wait, write: () => stream.append("a") };
}

async function ofJob(name: string) {
  const queue = pico().queue(name.slice(1));
  await queue.create();
  const job = queue.job(await queue.send(1, { output: true }));
  // Only calls with a callback each hold a request, however many they are.
  return { wait: (signal) => job.result({ signal, onProgress() {} }), write: () => queue.work(() => 7, { untilEmpty: true }) };
}

test.each([
  ["SSE reads of a stream", (name) => ofStream(name, "sse")],
  ["long polls of a topic", (name) => ofTopic(name, "long-poll")],
  ["long polls of Durable Streams", (name) => ofDurableStream(name, "long-poll")],
  ["waits for a result", ofJob],
])("hundreds of %s hold up neither the program's own calls nor a write", async (title, arrange) => {
  const { wait, write } = await arrange(`/${title.replaceAll(" ", "-")}`);
  using check = spyOn(LiveReads.prototype, "checkCapacity");
  const stop = new AbortController();
  const waits = Promise.all(Array.from({ length: WAITS }, () => wait(stop.signal)));
  waits.catch(() => {});
  try {
    await eventually("all of them wait at the server", async () => check.mock.contexts.some(({ count }) => count >= WAITS));
    // A call that is held up would get through once the server ends the SSE responses, after 55 s.
    expect((await fetch(`${node.admin}/ready`, { signal: AbortSignal.timeout(30_000) })).status).toBe(200);
    await write();
    expect(await waits).toHaveLength(WAITS);
  } finally {
    stop.abort();
  }
});

test("a long poll still gets its page compressed", async () => {
  const text = "a".repeat(100_000);
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ headers }) =>
      headers.get("accept-encoding") === "gzip"
        ? new Response(Bun.gzipSync(text), { headers: { "content-encoding": "gzip" } })
        : new Response(null, { status: 406 }),
  });
  const init = { method: "GET", headers: new Headers(), redirect: "manual", signal: new AbortController().signal } as const;
  const response = await withPriority(() => Promise.reject(new Error("fetch was used")))(`${server.url}s?seq=0&live=long-poll`, init);
  expect(await response.text()).toBe(text);
});

test("a client's own fetch gets its live reads, without a priority", async () => {
  const seen = [];
  const ownFetch = (url, init) => {
    if (url.includes("live=")) seen.push(init.priority);
    return fetch(url, init);
  };
  const stream = new PicoClient({ url: node.pico, seams: { fetch: ownFetch } }).stream("/own-fetch");
  await stream.create();
  const waiting = stream.records().next();
  await eventually("it waits", async () => seen.length > 0);
  await stream.append("a");
  await waiting;
  expect(new Set(seen)).toEqual(new Set([undefined]));
});
