/** A gateway forwards a write to the node, and then sends a response of its own. */
import { afterAll, describe, expect, test } from "bun:test";
import { DurableStreamsClient, type Fetch, PicoClient, type RetryOptions } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";

const node = await MemoryNode.start();
const direct = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

/** Replaces the responses to the first `count` writes. */
function gateway(respond: () => Response, count = Number.POSITIVE_INFINITY): Fetch {
  let replaced = 0;
  return async (url, init) => {
    const response = await fetch(url, init);
    if (init.method === "GET" || init.method === "HEAD" || replaced++ >= count) return response;
    await response.arrayBuffer();
    return respond();
  };
}

/** Creates a stream, a topic and a queue, and returns their handles behind the gateway. */
async function openHandles(fetch: Fetch, retry: RetryOptions) {
  const name = crypto.randomUUID();
  await direct.stream(`${name}-stream`).create({ contentType: "text/plain" });
  await direct.topic(`${name}-topic`).create({ segments: { min: 2, max: 8 } });
  await direct.queue(name).create();
  const pico = new PicoClient({ url: node.pico, seams: { fetch }, retry });
  const durable = new DurableStreamsClient({ url: node.durableStreams, seams: { fetch }, retry });
  return {
    stream: pico.stream(`${name}-stream`),
    durable: durable.stream(`${name}-stream`),
    topic: pico.topic(`${name}-topic`),
    queue: pico.queue(name),
    group: pico.group(name),
  };
}

type Handles = Awaited<ReturnType<typeof openHandles>>;
type Write = (handles: Handles) => Promise<unknown>;

const STAMPED_WRITES: Record<string, Write> = {
  "queue.send": ({ queue }) => queue.send("a"),
  "a stream's producer": ({ stream }) => stream.producer({ id: "p" }).append("a"),
  "a topic's producer": ({ topic }) => topic.producer({ id: "p" }).append("a"),
  "a Durable Streams producer": ({ durable }) => durable.producer({ id: "p" }).append("a"),
};

const WRITES: Record<string, Write> = {
  ...STAMPED_WRITES,
  "stream.create": ({ stream }) => stream.create({ contentType: "text/plain" }),
  "stream.append": ({ stream }) => stream.append("a"),
  "stream.updateSettings": ({ stream }) => stream.updateSettings({ retentionMs: 60_000 }),
  "stream.flushFiles": ({ stream }) => stream.flushFiles(),
  "stream.trim": ({ stream }) => stream.trim(0),
  "durable.append": ({ durable }) => durable.append("a"),
  "topic.append": ({ topic }) => topic.append("a"),
  "topic.split": ({ topic }) => topic.split(0),
  "queue.create": ({ queue }) => queue.create(),
  "queue.updateSettings": ({ queue }) => queue.updateSettings({ attemptsMax: 2 }),
  "queue.schedule": ({ queue }) => queue.schedule("s", 1, { everyMs: 3_600_000 }),
  "queue.receive": ({ queue }) => queue.receive(),
  "queue.redrive": ({ queue }) => queue.redrive(),
  "queue.purge": ({ queue }) => queue.purge(),
  "group.consume": ({ group, stream }) => group.consume(stream.name).next(),
};

describe.each(Object.entries(WRITES))("%s", (_name, write) => {
  test.each([
    [200, "<html>"],
    [200, "{}"],
    [302, "<html>"],
    [408, "<html>"],
    [499, "<html>"],
  ])("has an unknown outcome after a gateway's %d with the body %s", async (status, body) => {
    // Some gateways mark their own pages as a node marks its errors.
    const fetch = gateway(() => new Response(body, { status, headers: { "cache-control": "no-store" } }));
    await expect(write(await openHandles(fetch, { attemptsMax: 1 }))).rejects.toMatchObject({ isOutcomeUnknown: true });
  });
});

describe.each(Object.entries(STAMPED_WRITES))("%s", (_name, write) => {
  test.each([408, 499])("retries after a gateway's %d, and stores its record once", async (status) => {
    const fetch = gateway(() => new Response("<html>", { status }), 1);
    const handles = await openHandles(fetch, { pauseMsMin: 1 });
    await write(handles);
    let stored = 0;
    for (const { name } of [handles.stream, handles.topic, handles.queue]) {
      stored += (await Array.fromAsync(direct.topic(name).records({ live: "off" }))).length;
    }
    expect(stored).toBe(1);
  });
});

test("an append without a producer is not retryable after a gateway's 408", async () => {
  const fetch = gateway(() => new Response("<html>", { status: 408 }));
  const { stream } = await openHandles(fetch, {});
  await expect(stream.append("a")).rejects.toMatchObject({ code: "request_failed", isRetryable: false });
  expect((await stream.head()).tail).toBe(1);
});

test.each([
  [400, true],
  [403, true],
  [409, true],
  [401, false],
  [413, false],
  [429, false],
])("after a gateway's %d, isOutcomeUnknown is %p", async (status, isOutcomeUnknown) => {
  const fetch = gateway(() => new Response("<html>", { status, headers: { "cache-control": "private, no-store" } }));
  const { stream } = await openHandles(fetch, {});
  await expect(stream.append("a")).rejects.toMatchObject({ status, isOutcomeUnknown });
});

test("a gateway's 413 mentions payloads", async () => {
  const { stream } = await openHandles(
    gateway(() => new Response("<html>", { status: 413 })),
    {},
  );
  await expect(stream.append("a")).rejects.toThrow("upload a large body as a payload");
});

test("a node's own rejection has stored nothing", async () => {
  const { stream, queue } = await openHandles(fetch, {});
  await expect(stream.append("a", { expectedTail: 7 })).rejects.toMatchObject({ code: "match_failed", isOutcomeUnknown: false });
  await expect(queue.create({ attemptsMax: 77 })).rejects.toMatchObject({ code: "conflict", isOutcomeUnknown: false });
});
