import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { globalSeams } from "../../../src/client/core/environment.ts";
import { PicoRelay } from "../../../src/client/relay/relay.ts";
import type { OpenFeeds } from "../../../src/client/relay/run-feed.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { Backend, errorEvent, newName, Page, Source, storedRecords } from "./stage.ts";

const DONE = "[DONE]";
const STOPPED = '{"type":"finish","finishReason":"interrupted"}';

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

function setUp() {
  return { name: newName(), backend: new Backend(node), other: new Backend(node), source: new Source() };
}

/** Starts a run whose first response has shown the value 1. */
async function setUpRun(lingerMs = 0) {
  const stage = setUp();
  const page = new Page(await stage.backend.start(stage.name, stage.source.push(1), { lingerMs }));
  await stage.backend.pass(lingerMs);
  await page.shows(1);
  return { ...stage, page };
}

function readsOf({ requests }: Backend): string[] {
  return requests.filter((line) => line.startsWith("GET"));
}

/** Lets the server store the next append, and holds back its response until `release` is called. */
function holdAcknowledgement(backend: Backend) {
  const stored = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  backend.intercept = async (line, send) => {
    if (!line.startsWith("POST")) return send();
    backend.intercept = (_line, sendLater) => sendLater();
    const response = await send();
    stored.resolve();
    await released.promise;
    return response;
  };
  return { stored: stored.promise, release: released.resolve };
}

describe("the response of start", () => {
  test("makes no read, and has the same bytes as a replay", async () => {
    const { name, backend, other, source } = setUp();
    source.push({ text: "a\r\nb" }, "\ufeffé😀", "\ud800", "", null, [], [[1], 2], 1e21).end();
    const text = await (await backend.start(name, source)).text();
    expect(readsOf(backend)).toEqual([]);
    expect(text).toBe(await (await other.client.relay(name).resume()).text());
  });

  test("has only its own values while many runs share requests, and one of them is stopped", async () => {
    const backend = new Backend(node);
    const runs = await Array.fromAsync({ length: 20 }, async () => {
      const name = newName();
      const source = new Source();
      return { name, source, page: new Page(await backend.start(name, source)) };
    });
    for (let count = 1; count <= 3; count++) {
      for (const { name, source } of runs) source.push(name);
      await backend.passUntil(Promise.all(runs.map(({ page }) => page.shows(count))));
    }
    await new Backend(node).client.stream(runs[0].name).append({ key: "end", body: '"stopped"' });
    for (const { source } of runs) source.push(4).end();
    for (const [index, { name, page }] of runs.entries())
      expect(await backend.passUntil(page.ended)).toEqual([...Array(3).fill(`"${name}"`), index === 0 ? STOPPED : "4", DONE]);
    expect(backend.requests.filter((line) => line === "POST /_sys/append").length).toBeGreaterThan(1);
  });

  test("shows a value only once it is acknowledged", async () => {
    const { backend, source, page } = await setUpRun();
    const held = holdAcknowledgement(backend);
    source.push(2);
    await held.stored;
    await backend.pass(11_750);
    expect(page.events).toEqual(["1"]);
    held.release();
    source.end();
    expect(await page.ended).toEqual(["1", "2", DONE]);
    expect(readsOf(backend)).toEqual([]);
  });

  test("goes on from the stream if an append hangs for 12 s, and shows nothing twice", async () => {
    const { backend, source, page } = await setUpRun();
    const held = holdAcknowledgement(backend);
    source.push(2);
    await held.stored;
    await backend.pass(12_000);
    await page.shows(2);
    held.release();
    source.push(3).end();
    expect(await page.ended).toEqual(["1", "2", "3", DONE]);
    // A Worker's response always makes these requests, and its guide counts them.
    expect(backend.requests.filter((line) => /^(GET|HEAD)/.test(line))).toHaveLength(2);
  });

  test.each([
    [5, false],
    [40, true],
  ])("whose reader is %d values of 100 kB behind reads the stream: %p", async (count, isReadExpected) => {
    const { name, backend, source } = setUp();
    const response = await backend.start(name, source.push(0));
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    while (!Buffer.from((await reader.read()).value ?? []).includes("data: 0"));
    const numbers = Array.from({ length: count }, (_, index) => index + 1);
    await source.push(...numbers.map((number) => String(number).padEnd(100_000))).end().finished.promise;
    reader.releaseLock();
    const events = await new Page(response).ended;
    expect(events.slice(0, -1).map((event) => Number(JSON.parse(event)))).toEqual(numbers);
    expect(readsOf(backend).length > 0).toBe(isReadExpected);
  });

  test.each([1, 3])("shows nothing of a stream that was deleted, and created again with %d values", async (count) => {
    const { name, backend, other, source, page } = await setUpRun();
    await other.client.stream(name).delete();
    await new Page(await other.start(name, new Source().push(...Array(count).fill(9)))).shows(count);
    source.push(2);
    expect(await backend.passUntil(page.ended)).toEqual(["1", errorEvent("The answer cannot be read.")]);
  });

  test("serves reads that are all pending at once, across a comment, and leaves no timer after its end", async () => {
    const { name, backend, source } = setUp();
    const reader = ((await backend.start(name, source)).body as ReadableStream<Uint8Array>).getReader();
    const reads = Array.from({ length: 8 }, () => reader.read().then(({ value }) => Buffer.from(value ?? []).toString()));
    await backend.pass(3000);
    source.push(1);
    expect(await reads[2]).toBe("data: 1\n\n");
    source.push(2).end();
    expect((await Promise.all(reads)).join("")).toBe(":\n\n:\n\ndata: 1\n\ndata: 2\n\ndata: [DONE]\n\n");
    await source.finished.promise;
    await backend.settle();
    expect([readsOf(backend), backend.clock.timerCount]).toEqual([[], 0]);
  });

  test("that cannot send a value fails, while its run goes on", async () => {
    const { name, source, page } = await setUpRun();
    using _encode = spyOn(utf8Encoder, "encode").mockImplementation((text) => {
      if (text === "data: 2\n\n") throw new RangeError("out of memory");
      return TextEncoder.prototype.encode.call(utf8Encoder, text);
    });
    source.push(2);
    expect(await page.ended.catch(String)).toBe("RangeError: out of memory");
    await source.push(3).end().finished.promise;
    expect(await storedRecords(node, name)).toEqual(["start", "1", "2", "3", 'end "done"']);
  });

  test("shows a full batch without waiting for lingerMs, and the source then goes on", async () => {
    const { name, backend, source } = setUp();
    const page = new Page(await backend.start(name, source, { lingerMs: 1000 }));
    const values = Array.from({ length: 1002 }, (_, index) => index);
    source.push(...values);
    await page.shows(1000);
    source.end();
    expect(await page.ended).toEqual([...values.map(String), DONE]);
  });

  test("makes no read after it is cancelled", async () => {
    const { name, backend, source, page } = await setUpRun();
    await page.leave();
    await source.push(2).end().finished.promise;
    expect(await storedRecords(node, name)).toEqual(["start", "1", "2", 'end "done"']);
    expect([readsOf(backend), backend.clock.timerCount]).toEqual([[], 0]);
  });
});

describe("through the same client, and without any time passing", () => {
  test.each(["stop", "start"])("a %s ends the first response", async (call) => {
    const { name, backend, source, page } = await setUpRun(1000);
    source.push("never stored");
    const ending = call === "stop" ? backend.client.relay(name.slice(1)).stop() : backend.start(name, new Source().end());
    expect(await page.ended).toEqual(["1", STOPPED, DONE]);
    await backend.passUntil<unknown>(ending);
  });

  test("a stop follows a value whose acknowledgement is lost", async () => {
    const { name, backend, source, page } = await setUpRun();
    const held = holdAcknowledgement(backend);
    source.push(2);
    await held.stored;
    const stopping = backend.client.relay(name).stop();
    expect(await page.ended).toEqual(["1", "2", STOPPED, DONE]);
    held.release();
    await backend.passUntil(stopping);
  });

  test("a stop ends a run whose start has not returned yet", async () => {
    const { name, backend, source } = setUp();
    const held = holdAcknowledgement(backend);
    const starting = backend.start(name, source);
    await held.stored;
    const stopping = backend.client.relay(name).stop();
    await eventually(() => backend.liveReads === 1);
    held.release();
    expect(await new Page(await starting).ended).toEqual([STOPPED, DONE]);
    await backend.passUntil(stopping);
  });

  test("a stop that is refused ends nothing", async () => {
    const { name, backend, source, page } = await setUpRun();
    const denial = Response.json({ error: "permission_denied", message: "no append" }, { status: 403 });
    backend.intercept = (_line, send, headers) => (headers.get("pico-producer-seq") === "0" ? Promise.resolve(denial) : send());
    expect(await backend.client.relay(name).stop().catch(String)).toContain("no append");
    source.push(2).end();
    expect(await page.ended).toEqual(["1", "2", DONE]);
  });
});

describe("through another client", () => {
  test.each([0, 600, 1000])("a stop ends the first response within a second, with a lingerMs of %d", async (lingerMs) => {
    const { name, backend, other, page } = await setUpRun(lingerMs);
    const stopping = other.client.relay(name).stop();
    await eventually(() => other.liveReads === 1);
    await backend.pass(1000);
    expect(await page.ended).toEqual(["1", STOPPED, DONE]);
    expect(await stopping).toBe(true);
  });

  test("a stop follows a value whose acknowledgement is lost", async () => {
    const { name, backend, other, source, page } = await setUpRun();
    backend.intercept = async (_line, send) => {
      backend.intercept = (_later, sendLater) => sendLater();
      await send();
      await other.client.stream(name).append({ key: "end", body: '"stopped"' });
      throw new TypeError("fetch failed");
    };
    source.push(2);
    expect(await backend.passUntil(page.ended)).toEqual(["1", "2", STOPPED, DONE]);
  });

  test("a start that has already trimmed the run ends the first response as stopped", async () => {
    const { name, other, source, page } = await setUpRun();
    const later = new Source().end();
    await other.passUntil(other.start(name, later));
    await later.finished.promise;
    source.push(2);
    expect(await page.ended).toEqual(["1", STOPPED, DONE]);
  });
});

test.each(["ends", "fails", "is stopped", "is deleted", "cannot begin"])(
  "a client keeps no feed and no timer of a run that %s, although its response is never read",
  async (outcome) => {
    const { name, backend, other, source } = setUp();
    const feeds: OpenFeeds = new Map();
    const relay = new PicoRelay(backend.client.stream(name), { ...globalSeams, clock: backend.clock }, feeds, {});
    const stream = other.client.stream(name);
    if (outcome === "cannot begin") await stream.create();
    const starting = relay.start(source.produce, { waitUntil: source.finished.resolve, onError: () => undefined });
    expect(feeds.size).toBe(1);
    await starting.catch(() => source.finished.resolve());
    if (outcome === "is stopped") await stream.append({ key: "end", body: '"stopped"' });
    if (outcome === "is deleted") await stream.delete();
    if (outcome === "fails") source.fail(new Error("no model"));
    await source.end().finished.promise;
    expect([feeds.size, backend.clock.timerCount]).toEqual([0, 0]);
  },
);
