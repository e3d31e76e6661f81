/** The official Durable Streams clients, with their default settings, against a real `pico serve`. Needs Node, Python 3 and Go. */
import { afterAll, afterEach, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { FaultProxy, type ProxyRule } from "../../../client/fault-proxy.ts";
import { eventually } from "../../../support/eventually.ts";
import { inLongRun, longTest } from "../../../support/long-run.ts";
import { type ServerProcess, startServer } from "../../pico/server-process.ts";
import { type Command, DriverRun } from "./driver.ts";
import { installGoDriver, installPythonDriver, installTypeScriptDriver } from "./install.ts";

const JSON_TYPE = "application/json";
const TEXT = "text/plain";
const BINARY = "application/octet-stream";
const MIB = 1024 * 1024;
/** Live reads end soon. The TypeScript client gives up on SSE if connections last less than a second. */
const SERVER_FLAGS = ["--long-poll-timeout-sec", "1", "--sse-max-duration-sec", "2", "--log-level", "error"];

/** The Python client has no idempotent producer, no close and no SSE for binary streams. */
const CLIENTS = [
  { name: "TypeScript", install: installTypeScriptDriver, isComplete: true },
  ...inLongRun({ name: "Python", install: installPythonDriver, isComplete: false }),
  ...inLongRun({ name: "Go", install: installGoDriver, isComplete: true }),
];

type Options = Partial<Omit<Command, "name">>;

let server: ServerProcess;
let streamCount = 0;
const cleanups: (() => Promise<void>)[] = [];

setDefaultTimeout(300_000);

beforeAll(async () => {
  server = await startServer(SERVER_FLAGS);
});

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

afterAll(async () => {
  expect(await server.stop()).toBe(0);
});

/** A new stream name, and one client to use it with. */
class TestStream {
  readonly #program: readonly string[];
  readonly #contentType: string;
  readonly #path = `/stream-${++streamCount}`;

  constructor(program: readonly string[], contentType: string) {
    this.#program = program;
    this.#contentType = contentType;
  }

  get url(): string {
    return server.durableStreamsUrl + this.#path;
  }

  start(name: Command["name"], options: Options = {}): DriverRun {
    const run = new DriverRun(this.#program, { name, url: this.url, contentType: this.#contentType, ...options });
    cleanups.push(() => run.stop());
    return run;
  }

  run(name: Command["name"], options: Options = {}): Promise<DriverRun> {
    return this.start(name, options).finish();
  }

  /** Creates the stream without the client. */
  async put(): Promise<void> {
    expect((await fetch(this.url, { method: "PUT", headers: { "content-type": this.#contentType } })).status).toBe(201);
  }

  /** Appends without the client. One character per byte. */
  async post(body: string): Promise<void> {
    const request = { method: "POST", headers: { "content-type": this.#contentType }, body: Buffer.from(body, "latin1") };
    expect((await fetch(this.url, request)).status).toBe(204);
  }

  /** Every value of a JSON stream, read page by page without the client. */
  async storedValues(): Promise<readonly unknown[]> {
    const pages: unknown[][] = [];
    for (let offset = "-1"; ; ) {
      const response = await fetch(`${this.url}?offset=${offset}`);
      pages.push((await response.json()) as unknown[]);
      if (response.headers.has("stream-up-to-date")) return pages.flat();
      offset = response.headers.get("stream-next-offset") ?? "";
    }
  }

  /** The stream's URL through a proxy that follows `rule`. */
  async proxiedUrl(rule: ProxyRule): Promise<string> {
    const proxy = await FaultProxy.start(server.durableStreamsUrl, rule);
    cleanups.push(() => proxy.close());
    return proxy.url + this.#path;
  }

  /** Starts a live reader and waits for its first live request. `nextRequest` waits until it has had to ask again. */
  async follow(live: "long-poll" | "sse"): Promise<{ reader: DriverRun; nextRequest(): Promise<void> }> {
    let requestCount = 0;
    const url = await this.proxiedUrl(({ target }) => {
      if (target.includes(`live=${live}`)) requestCount += 1;
      return { kind: "pass" };
    });
    const reader = this.start("follow", { url, live });
    const nextRequest = () => {
      const before = requestCount;
      return waitForReader(reader, `another ${live} request`, () => requestCount > before);
    };
    await nextRequest();
    return { reader, nextRequest };
  }
}

function waitForReader(reader: DriverRun, what: string, condition: () => boolean): Promise<void> {
  return eventually(what, async () => {
    reader.check();
    return condition();
  });
}

function numbered<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** Compares long lists without printing them. */
function expectSameValues(actual: readonly unknown[], expected: readonly unknown[]): void {
  expect(actual.length).toBe(expected.length);
  expect(actual.findIndex((value, index) => !Bun.deepEquals(value, expected[index]))).toBe(-1);
}

describe.each(CLIENTS)("the $name client", ({ install, isComplete }) => {
  const createdTypes = new Set<string>();
  let program: readonly string[];

  beforeAll(async () => {
    program = await install();
  });

  /** Each call of the client starts a process, so it creates only the first stream of each type. */
  async function create(contentType: string): Promise<TestStream> {
    const stream = new TestStream(program, contentType);
    if (createdTypes.has(contentType)) await stream.put();
    else await stream.run("create");
    createdTypes.add(contentType);
    return stream;
  }

  test("creates, describes and deletes a stream", async () => {
    const stream = await create(TEXT);
    await stream.run("create");
    await expect(stream.run("create", { contentType: JSON_TYPE })).rejects.toThrow(/^conflict/);
    expect((await stream.run("head")).last?.contentType).toBe(TEXT);
    await stream.run("delete");
    await expect(stream.run("head")).rejects.toThrow(/^not found/);
    await expect(stream.run("read")).rejects.toThrow(/^not found/);
  });

  test("reads back the JSON values that it appended, from the start and from an offset", async () => {
    const stream = await create(JSON_TYPE);
    const [first, second] = [
      [{ text: "café 🙂" }, "a,b]", 1.5],
      [{ nested: [1, [2]] }, false],
    ];
    await stream.run("append", { items: first });
    const offset = (await stream.run("head")).last?.offset ?? "";
    await stream.run("append", { items: second });
    expect((await stream.run("read")).values).toEqual([...first, ...second]);
    expect((await stream.run("read", { offset })).values).toEqual(second);
  });

  test("reads back the bytes that it appended", async () => {
    const stream = await create(BINARY);
    const bytes = Buffer.from(numbered(256, (index) => index));
    await stream.run("append", { items: [bytes.toString("base64"), bytes.toString("base64")] });
    expect((await stream.run("read")).bytes).toEqual(Buffer.concat([bytes, bytes]));
  });

  test("gets a conflict if Stream-Seq does not increase", async () => {
    const stream = await create(TEXT);
    await stream.run("append", { items: ["kept"], seq: "2" });
    await expect(stream.run("append", { items: ["refused"], seq: "1" })).rejects.toThrow(/^conflict/);
    expect((await stream.run("read")).text).toBe("kept");
  });

  test("a non-live read returns two appends of 40,000 bytes", async () => {
    const stream = await create(TEXT);
    const items = ["a".repeat(40_000), "b".repeat(40_000)];
    await stream.run("append", { items });
    expectSameValues([...(await stream.run("read")).text], [...items.join("")]);
  });

  test("a non-live read returns a chat of 1,500 tokens", async () => {
    const stream = await create(JSON_TYPE);
    const tokens = numbered(1500, (index) => ({ index, type: "text-delta", id: "m".repeat(40), delta: `token ${index} ` }));
    await stream.post(JSON.stringify(tokens));
    expectSameValues((await stream.run("read")).values, tokens);
  });

  longTest("a non-live read returns 100,000 values", async () => {
    const stream = await create(JSON_TYPE);
    const values = numbered(100_000, (index) => index);
    for (let start = 0; start < values.length; start += 10_000) await stream.post(JSON.stringify(values.slice(start, start + 10_000)));
    expectSameValues((await stream.run("read")).values, values);
  });

  test("a non-live read returns 16 MiB", async () => {
    const stream = await create(BINARY);
    const parts = numbered(16, (index) => String.fromCharCode(240 + index).repeat(MIB));
    for (const part of parts) await stream.post(part);
    const { bytes } = await stream.run("read");
    expect(bytes.length).toBe(16 * MIB);
    expect(bytes.equals(Buffer.from(parts.join(""), "latin1"))).toBe(true);
  });

  test.each(["long-poll", "sse"] as const)("%s delivers each value once, although the server ends the response", async (live) => {
    const stream = await create(JSON_TYPE);
    await stream.post('["stored"]');
    const { reader, nextRequest } = await stream.follow(live);
    // Writes go on without a pause until the reader has asked again, so some of them fall into the reconnect.
    const sent: unknown[] = ["stored"];
    let hasAskedAgain = false;
    const write = async () => {
      while (!hasAskedAgain || sent.length < 20) {
        await stream.post(String(sent.length));
        sent.push(sent.length);
      }
    };
    await Promise.all([write(), nextRequest().finally(() => (hasAskedAgain = true))]);
    await waitForReader(reader, "the values so far", () => reader.values.length >= sent.length);
    // A long poll may be repeated once for the last value; the second request follows an idle response.
    await nextRequest();
    if (live === "long-poll") await nextRequest();
    await stream.post('"last"');
    await waitForReader(reader, "the last value", () => reader.values.includes("last"));
    expectSameValues(reader.values, [...sent, "last"]);
  });

  test("SSE keeps spaces, blank lines and text that looks like an event", async () => {
    const stream = await create(TEXT);
    const { reader } = await stream.follow("sse");
    const parts = ["Hello", " world", "\n", "\n  indented\n\nevent: control\ndata: {}\n\n", "x".repeat(200_000), "END"];
    for (const part of parts) await stream.post(part);
    await waitForReader(reader, "the end of the text", () => reader.text.endsWith("END"));
    expectSameValues(reader.text.split("\n"), parts.join("").split("\n"));
  });

  // An event stream cannot carry a carriage return, so CR LF arrives as one line feed.
  describe.each([
    { what: "a character", parts: ["caf\xC3", "\xA9 END"], text: "café END" },
    { what: "a line ending", parts: ["one\r", "\ntwo END"], text: "one\ntwo END" },
  ])("SSE joins $what that is split between appends", ({ parts: [before = "", after = ""], text }) => {
    test.each([
      ["on one connection", false],
      ["across a reconnect", true],
    ])("%s", async (_, reconnects) => {
      const stream = await create(TEXT);
      const { reader, nextRequest } = await stream.follow("sse");
      await stream.post(before);
      await waitForReader(reader, "the first append", () => reader.text !== "");
      if (reconnects) await nextRequest();
      await stream.post(after);
      await waitForReader(reader, "the end of the text", () => reader.text.endsWith("END"));
      expect(reader.text).toBe(text);
    });

    test("when the first part was there before the reader", async () => {
      const stream = await create(TEXT);
      await stream.post(before);
      const { reader } = await stream.follow("sse");
      await stream.post(after);
      await waitForReader(reader, "the end of the text", () => reader.text.endsWith("END"));
      // A client that catches up with a plain read gets the carriage return too.
      expect(reader.text.replace("\r\n", "\n")).toBe(text);
    });
  });

  if (!isComplete) return;

  test("SSE delivers binary data", async () => {
    const stream = await create(BINARY);
    const { reader } = await stream.follow("sse");
    const parts = ["\xFF", "\x00\r\n", "\x80".repeat(100_000)];
    for (const part of parts) await stream.post(part);
    await stream.run("close");
    expect((await reader.finish()).bytes.equals(Buffer.from(parts.join(""), "latin1"))).toBe(true);
  });

  test.each(["long-poll", "sse"] as const)("closing with a last value ends a %s reader", async (live) => {
    const stream = await create(JSON_TYPE);
    const { reader } = await stream.follow(live);
    await stream.run("close", { items: [{ last: true }] });
    expect((await reader.finish()).values).toEqual([{ last: true }]);
    expect((await stream.run("follow", { live })).values).toEqual([{ last: true }]);
  });

  test("a closed stream says so and refuses appends", async () => {
    const stream = await create(TEXT);
    await stream.run("close");
    await stream.run("close");
    expect((await stream.run("head")).last?.closed).toBe(true);
    await expect(stream.run("append", { items: ["late"] })).rejects.toThrow(/^closed/);
  });

  test("a producer's repeated batch is stored once, and an old epoch is fenced", async () => {
    const stream = await create(JSON_TYPE);
    await stream.run("produce", { items: ["first"] });
    await stream.run("produce", { items: ["first"] });
    await stream.run("produce", { items: ["second"], epoch: 1 });
    await expect(stream.run("produce", { items: ["zombie"] })).rejects.toThrow(/^stale epoch/);
    expect(await stream.storedValues()).toEqual(["first", "second"]);
  });

  const kilobyteValues = numbered(1100, (index) => String(index).padEnd(1000, "."));

  longTest("a new producer stores 1,100 values of 1 KB, eight times over", async () => {
    for (let round = 0; round < 8; round += 1) {
      const stream = await create(JSON_TYPE);
      await stream.run("produce", { items: kilobyteValues });
      expectSameValues(await stream.storedValues(), kilobyteValues);
    }
  });

  test("a new producer loses nothing if its second batch overtakes its first", async () => {
    const stream = await create(JSON_TYPE);
    const overtaken = Promise.withResolvers<void>();
    let hasOvertaken = false;
    const url = await stream.proxiedUrl(async ({ headers, body }) => {
      if (headers["producer-seq"] === "0") await overtaken.promise;
      if (headers["producer-seq"] !== "1" || hasOvertaken) return { kind: "pass" };
      hasOvertaken = true;
      const response = await fetch(stream.url, { method: "POST", headers, body }).finally(overtaken.resolve);
      const kept = [...response.headers].filter(([name]) => /^(producer|stream)-/.test(name));
      return { kind: "answer", status: response.status, headers: Object.fromEntries(kept), body: await response.text() };
    });
    await stream.run("produce", { url, items: kilobyteValues });
    expect(hasOvertaken).toBe(true);
    expectSameValues(await stream.storedValues(), kilobyteValues);
  });

  test.each([
    { what: "20,000 small values", count: 20_000, make: (index: number): unknown => ({ index }) },
    { what: "a full default batch of one-byte values", count: MIB, make: (index: number): unknown => index % 10 },
  ])("a producer stores $what", async ({ count, make }) => {
    const stream = await create(JSON_TYPE);
    const items = numbered(count, make);
    await stream.run("produce", { items });
    expectSameValues(await stream.storedValues(), items);
  });
});
