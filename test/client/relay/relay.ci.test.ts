import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { VALUES_AFTER_ABORT_MAX } from "../../../src/client/relay/run.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { Backend, errorEvent, newName, Page, Source, storedRecords } from "./stage.ts";

const DONE = "[DONE]";
const STOPPED = '{"type":"finish","finishReason":"interrupted"}';
const FAILED = errorEvent("The answer failed.");
const INTERRUPTED = errorEvent("The answer was interrupted.");

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

function setUp() {
  return { name: newName(), backend: new Backend(node), other: new Backend(node), source: new Source() };
}

const stored = (name: string) => storedRecords(node, name);

async function resumed(backend: Backend, name: string): Promise<Page> {
  return new Page(await backend.client.relay(name).resume());
}

const refuse = () => Promise.reject(new TypeError("fetch failed"));
const isAppend = (line: string, headers: Headers) => line.startsWith("POST") && !headers.has("pico-trim-seq");

describe("a run", () => {
  test("is stored in a JSON stream that expires, and sent as events", async () => {
    const { name, backend, source } = setUp();
    const response = await backend.start(name, source.push({ text: "a\nb" }, "é", null, [1]).end());
    expect(response.headers.get("content-type")).toBe("text/event-stream");
    expect(await response.text()).toBe(':\n\ndata: {"text":"a\\nb"}\n\ndata: "é"\n\ndata: null\n\ndata: [1]\n\ndata: [DONE]\n\n');
    expect(await stored(name)).toEqual(["start", '{"text":"a\\nb"}', '"é"', "null", "[1]", 'end "done"']);
    expect(await backend.client.stream(name).head()).toMatchObject({ contentType: "application/json", ttlSeconds: 86_400 });
    await source.finished.promise;
    expect(backend.errors).toEqual([]);
    expect(backend.clock.timerCount).toBe(0);
  });

  test("goes on after a disconnect, and another process resumes it from its start", async () => {
    const { name, backend, other, source } = setUp();
    const first = new Page(await backend.start(name, source.push(1)));
    await first.shows(1);
    await first.leave();
    await eventually(() => backend.liveReads === 0);
    const second = await resumed(other, name);
    source.push(2).end();
    expect(await second.ended).toEqual(["1", "2", DONE]);
    expect(source.signal?.aborted).toBe(false);
  });

  test("is replayed for 10 s after its end", async () => {
    const { name, backend, other, source } = setUp();
    expect((await other.client.relay(name).resume()).status).toBe(204);
    await new Page(await backend.start(name, source.push(1).end())).ended;
    const [end] = (await other.client.stream(name).read({ from: { last: 1 } })).records;
    other.clock.stepWall((end?.timestampMs ?? 0) + 10_000 - other.clock.nowMs());
    expect(await (await resumed(other, name)).ended).toEqual(["1", DONE]);
    other.clock.stepWall(1);
    expect((await other.client.relay(name).resume()).status).toBe(204);
  });

  test.each([
    [{ type: "start", messageId: "m1" }, 200],
    [{ type: "start" }, 204],
  ])("that begins with %j is resumed while it runs, and gets %d after its end", async (chunk, status) => {
    const { name, backend, other, source } = setUp();
    await backend.start(name, source.push(chunk));
    const page = await resumed(other, name);
    source.end();
    expect(await page.ended).toEqual([JSON.stringify(chunk), DONE]);
    expect((await other.client.relay(name).resume()).status).toBe(status);
  });

  test("never sends the values of a stream that was deleted and created again", async () => {
    const { name, backend, source } = setUp();
    const unread = await backend.start(name, source.push(1).end());
    await source.finished.promise;
    await backend.client.stream(name).delete();
    await new Page(await backend.start(name, new Source().push(2).end())).ended;
    expect(await new Page(unread).ended).toEqual([errorEvent("The answer cannot be read.")]);
  });

  test("that is silent appends alive each second, while its responses send comments", async () => {
    const { name, backend, source } = setUp();
    const pages = [new Page(await backend.start(name, source)), await resumed(backend, name)];
    await eventually(() => backend.liveReads === 1);
    await backend.pass(2000);
    expect(await stored(name)).toEqual(["start", "alive null", "alive null"]);
    expect(backend.liveReads).toBe(1);
    await backend.pass(28_000);
    for (const page of pages) expect(page.commentCount).toBe(11);
    source.push(1).end();
    for (const page of pages) expect(await page.ended).toEqual(["1", DONE]);
  });

  test("whose source fails keeps its values, and does not show the cause to the page", async () => {
    const { name, backend, source } = setUp();
    const page = new Page(await backend.start(name, source.push(1)));
    await page.shows(1);
    const error = new Error("the key sk-1 is wrong");
    source.fail(error);
    expect(await page.ended).toEqual(["1", FAILED]);
    expect(backend.errors).toEqual([error]);
  });

  test.each<[string, () => unknown, RegExp]>([
    ["a response", () => new Response("a"), /has returned .*; return an async iterable/],
    ["a string", () => "words", /has returned .*; return an async iterable/],
    ["nothing", () => undefined, /has returned undefined/],
    ["a stream of bytes", () => new Response("a").body, /has yielded bytes/],
    ["an undefined value", () => [undefined], /has yielded undefined/],
    ["a value that JSON lacks", () => [{ id: 1n }], /BigInt/],
  ])("fails with a clear error if it is given %s", async (_kind, produce, message) => {
    const { name, backend } = setUp();
    const errors: unknown[] = [];
    const response = await backend.client.relay(name).start(produce as never, { onError: (error) => errors.push(error) });
    expect(await new Page(response).ended).toEqual([FAILED]);
    expect(errors.map(String)).toEqual([expect.stringMatching(message)]);
  });

  test("is not ended by a number that JSON lacks, nor by callbacks that throw", async () => {
    const { name, backend, source } = setUp();
    const waitUntil = () => {
      throw new Error("illegal invocation");
    };
    const response = await backend.start(name, source.push({ ratio: Number.NaN }).end(), { waitUntil });
    expect(await new Page(response).ended).toEqual(['{"ratio":null}', DONE]);
    expect(backend.errors.map(String)).toEqual(["Error: illegal invocation"]);
  });

  test("that the server rejects aborts its source, and ends as failed", async () => {
    const { name, backend, source } = setUp();
    const page = new Page(await backend.start(name, source));
    const rejection = Response.json({ error: "payload_too_large", message: "too large" }, { status: 413 });
    backend.intercept = (_line, send, headers) => (headers.get("pico-producer-seq") === "1" ? Promise.resolve(rejection) : send());
    source.push(1);
    expect(await page.ended).toEqual([FAILED]);
    expect(source.signal?.aborted).toBe(true);
    expect(backend.errors).toMatchObject([{ code: "payload_too_large" }]);
  });
});

describe("a stop", () => {
  test("ends the responses, aborts a silent source within a second, and lets it run to its end", async () => {
    const { name, backend, other } = setUp();
    const source = new Source(true);
    const page = new Page(await backend.start(name, source.push(1)));
    await page.shows(1);
    const tab = await resumed(backend, name);
    const stopping = other.client.relay(name).stop();
    expect(await tab.ended).toEqual(["1", STOPPED, DONE]);
    await backend.pass(1000);
    expect(await page.ended).toEqual(["1", STOPPED, DONE]);
    expect(source.signal?.reason).toMatchObject({ name: "AbortError" });
    source.push(2).end();
    await source.finished.promise;
    expect(source.wasReadToEnd).toBe(true);
    expect(await stopping).toBe(true);
    expect(await stored(name)).toEqual(["start", "1", 'end "stopped"', 'end "confirmed"']);
    expect(await other.client.relay(name).stop()).toBe(false);
    expect(backend.errors).toEqual([]);
  });

  test("returns false for a chat that never ran", async () => {
    const { name, backend } = setUp();
    expect(await backend.client.relay(name).stop()).toBe(false);
  });

  test("hides the source's abort error, but not a failure to save", async () => {
    for (const isAbort of [true, false]) {
      const { name, backend } = setUp();
      const source = new Source(true);
      await backend.start(name, source);
      await backend.passUntil(backend.client.relay(name).stop());
      source.fail(isAbort ? source.signal?.reason : new Error("cannot save"));
      await source.finished.promise;
      expect(backend.errors).toHaveLength(isAbort ? 0 : 1);
    }
  });

  test("ends a source that ignores its signal and would never end", async () => {
    const { name, backend } = setUp();
    let afterAbort = 0;
    const run = Promise.withResolvers<void>();
    async function* endless(signal: AbortSignal) {
      for (; ; afterAbort += Number(signal.aborted)) yield 1;
    }
    await backend.client.relay(name).start(endless, { waitUntil: run.resolve });
    await backend.client.relay(name).stop();
    await run.promise;
    expect(afterAbort).toBeLessThanOrEqual(VALUES_AFTER_ABORT_MAX);
  });

  test("is also what deleting the stream means to the run", async () => {
    const { name, backend, source } = setUp();
    const page = new Page(await backend.start(name, source));
    await backend.client.stream(name).delete();
    expect(await backend.passUntil(page.ended)).toEqual([errorEvent("The answer cannot be read.")]);
    await backend.passUntil(source.finished.promise);
    expect(backend.errors).toEqual([]);
  });
});

describe("a later run", () => {
  test("ends the earlier one and trims it", async () => {
    const { name, backend, other, source } = setUp();
    const first = new Page(await backend.start(name, source.push(1)));
    await first.shows(1);
    const later = new Source();
    other.intercept = async (_line, send, headers) => (headers.has("pico-trim-seq") ? first.ended.then(send) : send());
    const starting = other.start(name, later.push(3));
    await eventually(() => other.liveReads === 1);
    source.push(2);
    await source.finished.promise;
    const second = new Page(await starting);
    later.end();
    expect([await first.ended, await second.ended]).toEqual([
      ["1", STOPPED, DONE],
      ["3", DONE],
    ]);
    await later.finished.promise;
    expect(await stored(name)).toEqual(["start", "3", 'end "done"']);
  });

  test("is resumed alone, even if its trim has failed", async () => {
    const { name, backend, other, source } = setUp();
    await new Page(await backend.start(name, source.push(1).end())).ended;
    const denial = Response.json({ error: "permission_denied", message: "no trim" }, { status: 403 });
    backend.intercept = (_line, send, headers) => (headers.has("pico-trim-seq") ? Promise.resolve(denial) : send());
    await backend.start(name, new Source().push(2).end());
    expect(await (await resumed(other, name)).ended).toEqual(["2", DONE]);
    await eventually(() => backend.errors.length > 0);
    expect(backend.errors).toMatchObject([{ code: "permission_denied" }]);
  });

  test("that continues is resumed with the runs before it, but responds only with its own values", async () => {
    const { name, backend, other, source } = setUp();
    await new Page(await backend.start(name, source.push(1).end())).ended;
    const later = new Source();
    const own = new Page(await backend.start(name, later.push(2), { continues: true }));
    const tab = await resumed(other, name);
    later.push(3).end();
    expect(await own.ended).toEqual(["2", "3", DONE]);
    expect(await tab.ended).toEqual(["1", "2", "3", DONE]);
    expect(await stored(name)).toEqual(["start", "1", 'end "done"', "continue", "2", "3", 'end "done"']);
  });

  test("that continues after an error is replayed without that, but with an error of its own", async () => {
    const { name, backend, other, source } = setUp();
    const error = { type: "error", errorText: "rate limit" };
    const toolError = { type: "tool-output-error", errorText: "no such order" };
    await new Page(await backend.start(name, source.push(toolError, error).end())).ended;
    await backend.start(name, new Source().push(2, error).end(), { continues: true });
    expect(await (await resumed(other, name)).ended).toEqual([JSON.stringify(toolError), "2", JSON.stringify(error), DONE]);
  });

  test("gives an error to a reader whose values it has trimmed", async () => {
    const { name, backend, source } = setUp();
    const unread = await backend.start(name, source.push(1).end());
    await source.finished.promise;
    const later = new Source().end();
    await backend.start(name, later);
    await later.finished.promise;
    expect(await new Page(unread).ended).toEqual([errorEvent("The answer was replaced by a newer one.")]);
  });

  test("works after the application has changed the TTL", async () => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, source.end())).ended;
    const response = await backend.client.relay(name, { ttlSeconds: 60 }).start(new Source().push(1).end().produce);
    expect(await new Page(response).ended).toEqual(["1", DONE]);
  });

  test.each([{}, { contentType: "application/json" }, { contentType: "application/json", ttlSeconds: 86_400 }])(
    "refuses the application's own stream with the settings %j, and keeps its records",
    async (settings) => {
      const { name, backend, source } = setUp();
      await backend.client.stream(name).create({ ...settings, body: "1" });
      expect(await backend.start(name, source).catch(String)).toContain("give the relay a name of its own");
      expect(source.signal).toBeNull();
      expect(await backend.client.relay(name).stop()).toBe(false);
      expect(await stored(name)).toEqual(["1"]);
    },
  );

  test("refuses to trim a record that the application has appended after a run", async () => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, source.end())).ended;
    await backend.client.stream(name).append("1");
    expect(await backend.client.relay(name).stop()).toBe(false);
    expect((await backend.client.relay(name).resume()).status).toBe(204);
    expect(await backend.start(name, new Source()).catch(String)).toContain("give the relay a name of its own");
    expect(await stored(name)).toEqual(["start", 'end "done"', "1"]);
  });
});

describe("failures", () => {
  test("lost responses store nothing twice", async () => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, new Source().push(0).end())).ended;
    const seen = new Set<string>();
    backend.intercept = async (line, send, headers) => {
      const stamp = `${headers.get("pico-producer-id")} ${headers.get("pico-producer-seq")}`;
      if (!isAppend(line, headers) || seen.has(stamp)) return send();
      seen.add(stamp);
      return send().then(refuse);
    };
    const page = new Page(await backend.passUntil(backend.start(name, source.push(1))));
    await backend.passUntil(page.shows(1));
    source.push(2).end();
    await backend.passUntil(source.finished.promise);
    expect(await backend.passUntil(page.ended)).toEqual(["1", "2", DONE]);
    expect((await stored(name)).filter((record) => record !== "alive null")).toEqual(["start", "1", "2", 'end "done"']);
  });

  test("a stop between an append and its retry still ends the run", async () => {
    const { name, backend, other, source } = setUp();
    await backend.start(name, source);
    backend.intercept = async (_line, send) => {
      backend.intercept = (_later, sendLater) => sendLater();
      await send();
      await other.passUntil(other.client.relay(name).stop());
      return refuse();
    };
    source.push(1);
    await backend.passUntil(source.finished.promise);
    expect(await stored(name)).toEqual(["start", "1", 'end "stopped"', 'end "confirmed"']);
  });

  test("readers end a run whose process has died after ten checks, and it cannot come back", async () => {
    const { name, backend, other, source } = setUp();
    await new Page(await backend.start(name, source.push(1))).shows(1);
    const pages = [await resumed(other, name), await resumed(other, name)];
    for (const page of pages) await page.shows(1);
    await other.pass(11_500);
    expect(await stored(name)).toEqual(["start", "1"]);
    for (const page of pages) expect(await other.passUntil(page.ended)).toEqual(["1", INTERRUPTED]);
    source.push(2);
    await source.finished.promise;
    expect(await stored(name)).toEqual(["start", "1", 'end "lost"']);
    expect(backend.errors.map(String)).toEqual([expect.stringContaining("as interrupted, because it stored nothing for 12 s")]);
  });

  test("an outage is not silence, and responses send comments through it", async () => {
    const { name, backend, other, source } = setUp();
    await backend.start(name, source.push(1));
    const page = await resumed(other, name);
    await page.shows(1);
    await other.pass(10_000);
    other.intercept = (line, send) => (line.startsWith("GET") ? refuse() : send());
    await other.pass(30_000);
    other.intercept = (_line, send) => send();
    await other.pass(8000);
    expect(page.commentCount).toBeGreaterThan(15);
    source.push(2).end();
    expect(await other.passUntil(page.ended)).toEqual(["1", "2", DONE]);
  });

  test("a reader whose connection keeps the run from appending gives it up", async () => {
    const { name, backend, source } = setUp();
    await backend.start(name, source);
    const page = await resumed(backend, name);
    await eventually(() => backend.liveReads === 1);
    backend.intercept = (line, send) => (line.startsWith("POST") && backend.liveReads > 0 ? refuse() : send());
    source.push(1).end();
    expect(await backend.passUntil(page.ended)).toEqual(["1", DONE]);
  });

  test("a resume rejects in an outage", async () => {
    const { name, backend } = setUp();
    backend.intercept = refuse;
    expect(await backend.passUntil(backend.client.relay(name).resume()).catch((error) => error.code)).toBe("transport");
  });

  test("an outage beyond the retry limits aborts the source, and ends the response with an error", async () => {
    const { name, backend, source } = setUp();
    const response = await backend.start(name, source);
    backend.intercept = refuse;
    expect(await backend.passUntil(new Page(response).ended)).toEqual([errorEvent("The answer cannot be read.")]);
    await backend.passUntil(source.finished.promise);
    expect(backend.errors).toMatchObject([{ code: "transport" }, { code: "transport" }]);
  });

  test("a reader that may not append still says that a dead run was interrupted", async () => {
    const { name, backend, other, source } = setUp();
    await backend.start(name, source);
    const denial = Response.json({ error: "permission_denied", message: "no append" }, { status: 403 });
    other.intercept = (line, send) => (line.startsWith("POST") ? Promise.resolve(denial) : send());
    expect(await other.passUntil((await resumed(other, name)).ended)).toEqual([INTERRUPTED]);
  });

  test("records from another program cannot forge an event, and an unknown ending is no success", async () => {
    const { name, backend, source } = setUp();
    const page = new Page(await backend.start(name, source));
    const foreign = ["1\n\ndata: [DONE]", { key: Uint8Array.of(0xff), body: "2" }, { key: "end", body: '"paused"' }];
    await backend.client.stream(name).append(foreign);
    await backend.pass(1000);
    expect(await page.ended).toEqual(["1  data: [DONE]", FAILED]);
  });
});

describe("with the client's defaults", () => {
  test("a run and its reader give up on a frozen node before the run counts as dead", async () => {
    const [name, backend, source] = [newName(), new Backend(node, {}), new Source()];
    const response = await backend.start(name, source);
    const frozen = new Set<string>();
    backend.intercept = (line, send, _headers, signal) => {
      const kind = line.includes("live=sse") ? "events" : line.split(" ")[0];
      if (frozen.has(kind)) return send();
      frozen.add(kind);
      return new Promise((_resolve, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    };
    const page = new Page(response);
    source.push(1);
    await backend.pass(8000);
    expect(await stored(name)).toContain("1");
    await backend.pass(8000);
    await page.shows(1);
    source.end();
    expect(await backend.passUntil(page.ended)).toEqual(["1", DONE]);
  });

  test("a run outlasts an outage of 55 s", async () => {
    const [name, backend, source] = [newName(), new Backend(node, {}), new Source()];
    const page = new Page(await backend.start(name, source));
    backend.intercept = refuse;
    source.push(1).end();
    await backend.pass(55_000);
    backend.intercept = (_line, send) => send();
    expect(await backend.passUntil(page.ended)).toEqual(["1", DONE]);
  });

  test("more open responses than Bun runs calls of fetch hold up neither the run nor the process", async () => {
    const { name, source } = setUp();
    // Without timeouts, a request that waits for a free place would wait until the end of the test.
    const relay = new PicoClient({ url: node.pico, timeoutMs: 2 ** 30, silenceMs: 2 ** 30 }).relay(name);
    const pages = [new Page(await relay.start(source.push(1).produce))];
    while (pages.length < 270) pages.push(new Page(await relay.resume()));
    source.push(2);
    for (const page of pages) await page.shows(2);
    expect((await fetch(`${node.admin}/ready`)).status).toBe(200);
    source.end();
    for (const page of pages) expect(await page.ended).toEqual(["1", "2", DONE]);
  });
});

describe("memory", () => {
  test("a reader that stops reading holds up nothing, gives up its connection, and later misses nothing", async () => {
    const { name, backend, source } = setUp();
    const response = await backend.start(name, source.push(0));
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    while (!Buffer.from((await reader.read()).value ?? []).includes("data: 0"));
    const values = Array.from({ length: 3000 }, (_, index) => index + 1);
    source.push(...values).end();
    await source.finished.promise;
    await backend.pass(6000);
    expect([backend.liveReads, backend.clock.timerCount]).toEqual([0, 0]);
    reader.releaseLock();
    expect(await new Page(response).ended).toEqual([...values.map(String), DONE]);
  });

  test.each([
    ["small values", "", 2002, false],
    ["large values", " ".repeat(100_000), 22, false],
    ["values with more bytes than characters", "\u3000".repeat(33_333), 22, false],
    ["a chat's values", "", 2003, true],
  ])("a source of %s is held up while the server does not respond", async (_kind, padding, countMax, isChat) => {
    const { name, backend } = setUp();
    const gate = Promise.withResolvers<void>();
    backend.intercept = (_line, send, headers) => (Number(headers.get("pico-producer-seq")) > 0 ? gate.promise.then(send) : send());
    let count = 0;
    async function* many() {
      while (count < 2 * countMax) yield `${count++}${padding}`;
    }
    const relay = backend.client.relay(name);
    const continues = { id: "question", role: "user", parts: [] };
    const response = await (isChat ? relay.start(() => ReadableStream.from(many()), { continues }) : relay.start(many));
    await backend.settle();
    expect(count).toBeLessThanOrEqual(countMax);
    gate.resolve();
    const events = await new Page(response).ended;
    expect(events.slice(0, -1).map((event) => Number(JSON.parse(event)))).toEqual(Array.from({ length: count }, (_, index) => index));
    expect(count).toBe(2 * countMax);
  });
});

test.each<[string, (client: PicoClient) => unknown]>([
  ['relay has no option "ttl"', (client) => client.relay("/a", { ttl: 5 } as never)],
  ["option ttlSeconds is 0.5", (client) => client.relay("/a", { ttlSeconds: 0.5 })],
  ["pass a function that takes a signal", (client) => client.relay("/a").start(new ReadableStream() as never)],
  ["option continues is", (client) => client.relay("/a").start(() => new ReadableStream(), { continues: "yes" as never })],
  ["the last message of the chat", (client) => client.relay("/a").start(() => new ReadableStream(), { continues: [] as never })],
  ["option lingerMs is 1001", (client) => client.relay("/a").start(() => new ReadableStream(), { lingerMs: 1001 })],
  ["option timeoutMs is 0", (client) => client.relay("/a").start(() => new ReadableStream(), { timeoutMs: 0 })],
  ['option aiSdkVersion is "latest"', (client) => client.relay("/a", { aiSdkVersion: "latest" })],
  ["option unfinished is", (client) => client.relay("/a").resume({ unfinished: true as never })],
  ['start has no option "onEnd"', (client) => client.relay("/a").start(() => new ReadableStream(), { onEnd() {} } as never)],
])("bad input is refused before any request: %s", async (message, call) => {
  const { backend } = setUp();
  expect(await (async () => call(backend.client))().catch(String)).toContain(message);
  expect(backend.requests).toEqual([]);
});
