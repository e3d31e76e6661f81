/** Appends of JSON lines and arrays to one node. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { MIB } from "../../../../../src/lib/units.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../../../src/wire/header-names.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { bodiesOf, create, createWithColumns, type HeaderValues, JSON_TYPE, LINES_TYPE, post, recordsOf, refusalOf } from "./requests.ts";

setDefaultTimeout(120_000);

const EVENTS = [
  '{"page":"/a", "user":{"id":9007199254740993},"at":"2024-03-01T12:00:00Z"}',
  '{"page":"/b","user":{"id":"zo\\u00eb"},"at":1709294400001,"price":1.10}',
] as const;
const LINES = `${EVENTS.join("\n")}\n`;
/** The bodies in a stream whose type is not JSON. */
const ENDED_EVENTS = EVENTS.map((event) => `${event}\n`);
const ARRAY = `[${EVENTS.join(",")}]`;
const NOON_MS = Date.parse("2024-03-01T12:00:00Z");

let node: MemoryNode;
let streamCount = 0;

beforeAll(async () => {
  node = await MemoryNode.start({ requestBytesMax: MIB });
});

afterAll(() => node[Symbol.asyncDispose]());

function newUrl(): string {
  streamCount += 1;
  return `${node.pico}/events${streamCount}`;
}

async function newStream(headers: HeaderValues = JSON_TYPE, creator = create): Promise<string> {
  const url = newUrl();
  await creator(url, headers);
  return url;
}

async function addQueue(url: string): Promise<string> {
  const queueUrl = `${node.pico}/_sys/queues/queue${streamCount}`;
  const body = JSON.stringify({ source: new URL(url).pathname });
  expect((await fetch(queueUrl, { method: "PUT", headers: JSON_TYPE, body })).status).toBe(201);
  return queueUrl;
}

describe.each([
  ["a stream", {}],
  ["a partitioned topic", { "pico-partitions": "4" }],
  ["an elastic topic", { "pico-segments": "2" }],
])("%s", (_, shape) => {
  test.each([
    ["lines", "", LINES, LINES_TYPE],
    ["lines with gzip", "", gzipSync(LINES), { "content-type": "Application/JSONL; charset=utf-8", "content-encoding": "gzip" }],
    ["lines with zstd", "", zstdCompressSync(LINES), { ...LINES_TYPE, "content-encoding": "zstd" }],
    ["an array with the parameter", "?split=true", ARRAY, JSON_TYPE],
    ["lines of another type with the parameter", "?split=true", LINES, { "content-type": "application/x-www-form-urlencoded" }],
  ])("stores each event of %s as it was sent", async (_, query, body, headers) => {
    const url = await newStream({ ...JSON_TYPE, ...shape });
    expect((await post(url + query, body, headers)).status).toBe(200);
    expect(await bodiesOf(url)).toEqual([...EVENTS]);
  });

  test.each([
    ["lines", "", LINES, LINES_TYPE],
    ["an array", "&split=true", ARRAY, JSON_TYPE],
  ])("takes keys and event times from the fields of %s", async (_, query, body, headers) => {
    const url = await newStream({ ...JSON_TYPE, ...shape });
    expect((await post(`${url}?keyField=user.id&eventTimeField=at${query}`, body, headers)).status).toBe(200);
    expect((await recordsOf(url)).sort((left, right) => left.body.localeCompare(right.body))).toEqual([
      { body: EVENTS[0], key: "9007199254740993", eventTimeMs: NOON_MS },
      { body: EVENTS[1], key: "zoë", eventTimeMs: NOON_MS + 1 },
    ]);
  });

  test.each(["", "?keyField=page"])("stores a producer's retry once, with the query %p", async (query) => {
    const url = await newStream({ ...JSON_TYPE, ...shape });
    const headers = { ...LINES_TYPE, "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
    for (let attempt = 0; attempt < 2; attempt++) expect((await post(url + query, LINES, headers)).status).toBe(200);
    expect((await bodiesOf(url)).sort()).toEqual([...EVENTS]);
  });

  test("accepts an empty batch, unless it has a producer's sequence", async () => {
    const url = await newStream({ ...JSON_TYPE, ...shape });
    for (const body of ["", "\n\r\n"]) expect((await post(url, body)).status).toBe(200);
    for (const body of ["", "[]"]) expect((await post(`${url}?split=true`, body, JSON_TYPE)).status).toBe(200);
    const producer = { ...LINES_TYPE, "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": "0" };
    for (const headers of [JSON_TYPE, producer]) expect(await refusalOf(post(url, "", headers))).toStartWith("400 body holds no record");
    expect((await post(`${url}-missing`, "")).status).toBe(404);
    expect(await bodiesOf(url)).toEqual([]);
  });

  test("stores nothing of a body that is refused, and names the cause", async () => {
    const url = await newStream({ ...JSON_TYPE, ...shape });
    expect(await refusalOf(post(url, `${LINES}\n{"page"}`))).toStartWith('400 line 4 is not JSON: unexpected "}"');
    expect(await refusalOf(post(`${url}?keyField=page`, `${LINES}{"id":1}`))).toBe(
      '400 line 3 has no field "page" (its fields: "id"); if it may be absent, write "page?"',
    );
    expect(await refusalOf(post(`${url}?eventTimeField=at`, `${LINES}{"at":"soon"}`))).toStartWith('400 line 3 has "soon" in field "at"');
    const future = post(`${url}?eventTimeField=at`, `${LINES}\n{"at":"2999-01-01T00:00:00Z"}\n{"at":"3999-01-01T00:00:00Z"}`);
    expect(await refusalOf(future)).toMatch(/^400 the event time 2999-\S+ of line 4 is more than 3600000 ms ahead/);
    expect(await refusalOf(post(`${url}?split=true`, `${LINES}\n{"page"}`, JSON_TYPE))).toMatch(/^400 body is not JSON: .*, in line 4$/);
    expect(await refusalOf(post(url, "1\n".repeat(10_001)))).toStartWith("413 body has more than 10000 lines");
    expect(await refusalOf(post(url, EVENTS.join("")))).toMatch(/^400 line 1 is not JSON: .*--data-binary/);
    expect(await refusalOf(post(url, gzipSync(LINES)))).toEndWith("add the header Content-Encoding: gzip");
    expect(await refusalOf(post(`${url}?split=true`, zstdCompressSync(ARRAY), JSON_TYPE))).toEndWith("Content-Encoding: zstd");
    const compressed = gzipSync(LINES.repeat(10_000));
    expect(await refusalOf(post(url, compressed, { ...LINES_TYPE, "content-encoding": "gzip" }))).toMatch(/^413 .*decoded size/);
    expect(await bodiesOf(url)).toEqual([]);
  });
});

test.each([
  ["no type", {}, "", ENDED_EVENTS],
  ["a type that ends in +json", { "content-type": "application/cloudevents+json" }, "", [...EVENTS]],
  ["the type of lines", LINES_TYPE, "", [LINES]],
  ["the type of lines, with the parameter", LINES_TYPE, "?split=true", ENDED_EVENTS],
  ["the type of lines, with a key field", LINES_TYPE, "?keyField=page", ENDED_EVENTS],
  ["the type of lines, with a field for event times", LINES_TYPE, "?eventTimeField=at", ENDED_EVENTS],
  ["the type of text", { "content-type": "text/plain" }, "", [LINES]],
  ["the type of JSON, with the parameter false", JSON_TYPE, "?split=false", [LINES]],
  ["a schema format", { "pico-value-format": "registry" }, "", ENDED_EVENTS],
])("lines in a stream with %s", async (_, headers, query, bodies) => {
  const url = await newStream(headers);
  expect((await post(url + query, LINES)).status).toBe(200);
  expect(await bodiesOf(url)).toEqual(bodies);
});

describe("a Durable Streams reader gets one event on each line", () => {
  const PRETTY = '[{"page":\r\n"/a"},\n{"page":"/b\\n"}]';
  const read = async (url: string) => (await fetch(`${node.durableStreams}${new URL(url).pathname}?offset=-1`)).text();

  test.each([
    ["the type of lines", LINES_TYPE],
    ["no type", {}],
  ])("from a stream with %s", async (_, headers) => {
    const url = await newStream(headers);
    for (const query of ["?split=true", "?split=true&keyField=page"]) {
      await post(url + query, EVENTS.join("\r\n\n"));
      await post(url + query, EVENTS.join(""), JSON_TYPE);
      await post(url + query, PRETTY, JSON_TYPE);
    }
    expect(await read(url)).toBe(`${LINES}${LINES}{"page":  "/a"}\n{"page":"/b\\n"}\n`.repeat(2));
  });

  test("from a stream that is created with its first lines", async () => {
    const url = newUrl();
    await fetch(`${url}?split=true`, { method: "PUT", headers: LINES_TYPE, body: LINES });
    expect([await bodiesOf(url), await read(url)]).toEqual([ENDED_EVENTS, LINES]);
  });
});

test("a stream of lines with typed columns splits several events, and stores any other body as it is", async () => {
  const url = await newStream(LINES_TYPE, createWithColumns);
  const others = ['{\n"page":"/c"\n}', "no JSON\nat all\n"];
  for (const body of [LINES, ...others]) expect((await post(url, body)).status).toBe(200);
  expect((await post(url, LINES, { "content-type": "text/plain" })).status).toBe(200);
  expect(await refusalOf(post(url, `${LINES}{"page"}`))).toStartWith("400 line 3 is not JSON");
  expect(await bodiesOf(url)).toEqual([...ENDED_EVENTS, ...others, ...ENDED_EVENTS]);
});

test("a future time in a line is ignored by a stream that keeps no event times", async () => {
  const url = await newStream();
  const body = JSON.stringify({ kafkaTimestampType: "LogAppendTime" });
  await fetch(`${node.pico}/_streams${new URL(url).pathname}`, { method: "PATCH", headers: JSON_TYPE, body });
  expect((await post(`${url}?eventTimeField=at`, '{"at":"2999-01-01T00:00:00Z"}')).status).toBe(200);
});

describe("lines with one key or one message id", () => {
  const KEYED = { ...LINES_TYPE, "pico-key": "report" };
  const COMPACTED = { "pico-compact": "true" };

  test.each([
    ["a compacted stream", COMPACTED, KEYED],
    ["a compacted topic", { ...COMPACTED, ...JSON_TYPE, "pico-partitions": "2" }, KEYED],
    ["a stream that may be compacted later", JSON_TYPE, KEYED],
    ["a compacted stream, also from a shipper", COMPACTED, { ...KEYED, "user-agent": "Fluent-Bit" }],
    ["a stream that may feed a queue", {}, { ...LINES_TYPE, "pico-message-id": "one" }],
  ])("are one record of %s", async (_, settings, headers) => {
    const url = await newStream(settings);
    expect((await post(url, LINES, headers)).status).toBe(200);
    expect(await bodiesOf(url)).toEqual([LINES]);
  });

  test("create a stream of their own type", async () => {
    const url = newUrl();
    await post(url, LINES, { ...KEYED, "pico-create": "true" });
    expect((await fetch(url, { method: "HEAD" })).headers.get("content-type")).toBe("application/x-ndjson");
    expect(await bodiesOf(url)).toEqual([LINES]);
  });

  test.each(["?split=true", "?eventTimeField=at"])("are refused by a compacted stream with %s", async (query) => {
    const url = await newStream(COMPACTED);
    expect(await refusalOf(post(url + query, LINES, KEYED))).toMatch(/^400 header Pico-Key .* compaction would keep only the last/);
    expect(await bodiesOf(url)).toEqual([]);
  });

  test.each([JSON_TYPE, LINES_TYPE])("are refused by a stream with typed columns and %p", async (type) => {
    const url = await newStream(type, createWithColumns);
    expect(await refusalOf(post(url, LINES, KEYED))).toStartWith("400 body has several JSON values");
  });
});

test("lines create a stream of JSON with Pico-Create, and get 404 without", async () => {
  const url = newUrl();
  expect((await post(url, LINES)).status).toBe(404);
  expect((await post(url, LINES, { ...LINES_TYPE, "pico-create": "true" })).status).toBe(200);
  expect((await fetch(url, { method: "HEAD" })).headers.get("content-type")).toBe("application/json");
  expect(await bodiesOf(url)).toEqual([...EVENTS]);
});

test("the body of a create is split only with the parameter", async () => {
  const whole = newUrl();
  const split = newUrl();
  await fetch(whole, { method: "PUT", headers: LINES_TYPE, body: LINES });
  await fetch(`${split}?split=true`, { method: "PUT", headers: JSON_TYPE, body: ARRAY });
  expect([await bodiesOf(whole), await bodiesOf(split)]).toEqual([[LINES], [...EVENTS]]);
  expect(await refusalOf(fetch(`${split}?split=true`, { method: "PUT", headers: JSON_TYPE, body: ARRAY }))).toMatch(/^409 .*use POST/);
});

test("a field whose name ends with a question mark may be absent or null", async () => {
  const url = await newStream();
  const lines = `{"user":{"id":7},"at":${NOON_MS}}\n{}\n{"user":null,"at":null}\n{"user":{"id":null}}\n{"user":{"id?":8}}\n`;
  expect((await post(`${url}?keyField=user.id?&eventTimeField=at?`, lines)).status).toBe(200);
  const records = await recordsOf(url);
  expect(records.map(({ key }) => key)).toEqual(["7", null, null, null, "8"]);
  expect(records.map(({ eventTimeMs }) => eventTimeMs ?? null)).toEqual([NOON_MS, null, null, null, null]);
  expect(await refusalOf(post(`${url}?keyField=user?`, '{"user":{}}'))).toStartWith('400 line 1 has an object in field "user"');
});

test("lines can go to one partition", async () => {
  const url = await newStream({ ...JSON_TYPE, "pico-partitions": "2" });
  const { headers } = await post(`${url}?partition=1`, LINES);
  expect([headers.get("pico-partition"), headers.get("pico-next-seq")]).toEqual(["1", "2"]);
});

describe("an array", () => {
  test("is one record of a stream without typed columns", async () => {
    const url = await newStream();
    await post(url, ARRAY, JSON_TYPE);
    expect(await bodiesOf(url)).toEqual([ARRAY]);
  });

  test.each([
    ["stream", {}],
    ["topic", { "pico-partitions": "2" }],
  ])("is refused by a %s with typed columns unless the parameter decides", async (_, shape) => {
    const url = await newStream({ ...JSON_TYPE, ...shape }, createWithColumns);
    expect(await refusalOf(post(url, ARRAY, JSON_TYPE))).toMatch(/^400 body is a JSON array.*split=true.*split=false/);
    expect(await refusalOf(post(url, ARRAY, LINES_TYPE))).toStartWith("400 line 1 is a JSON array");
    expect(await refusalOf(post(`${url}?split=true`, ARRAY, LINES_TYPE))).toStartWith("400 line 1 is a JSON array");
    expect(await refusalOf(post(`${url}?split=true`, JSON.stringify(ARRAY), JSON_TYPE))).toStartWith("400 value 1 is not a JSON object");
    expect(await refusalOf(post(url, LINES, { "content-type": "text/plain" }))).toStartWith("400 body has several JSON values");
    expect((await post(`${url}?split=false`, ARRAY, JSON_TYPE)).status).toBe(200);
    expect((await post(url, EVENTS[0], JSON_TYPE)).status).toBe(200);
    expect((await bodiesOf(url)).sort()).toEqual([ARRAY, EVENTS[0]]);
  });

  test("is one job of a queue, also with typed columns", async () => {
    const url = await newStream(JSON_TYPE, createWithColumns);
    await addQueue(url);
    expect((await post(url, ARRAY, JSON_TYPE)).status).toBe(200);
    expect(await bodiesOf(url)).toEqual([ARRAY]);
  });
});

test("each line is a job of a queue, and has the request's delay", async () => {
  const url = await newStream();
  const queueUrl = await addQueue(url);
  await post(url, LINES, { ...LINES_TYPE, "pico-delay-ms": "3600000" });
  await post(url, "[1]\n[2]");
  const received = await post(`${queueUrl}/receive`, '{"max":10}', JSON_TYPE);
  expect(await received.json()).toMatchObject({ messages: [{ body: "[1]" }, { body: "[2]" }] });
  expect(await bodiesOf(url)).toEqual([...EVENTS, "[1]", "[2]"]);
});

test("Pico-Key and Pico-Event-Time apply to every line", async () => {
  const url = await newStream();
  await post(`${url}?split=true`, LINES, { ...LINES_TYPE, "pico-key": "k", "pico-event-time": String(NOON_MS) });
  expect(await recordsOf(url)).toEqual(EVENTS.map((body) => ({ body, key: "k", eventTimeMs: NOON_MS })));
});

test.each([
  ["?split=yes", LINES, LINES_TYPE, "parameter split must be true or false"],
  ["?keyField=", LINES, LINES_TYPE, "parameter keyField must be the name of a field"],
  ["?key_field=page", LINES, LINES_TYPE, "call it keyField"],
  ["?time-field=at", LINES, LINES_TYPE, "call it eventTimeField"],
  ["?keyField=page", LINES, { ...LINES_TYPE, "pico-key": "k" }, "mutually exclusive"],
  ["?keyField=page", ARRAY, JSON_TYPE, "body is an array, so it has no field"],
  ["?keyField=page", '{"records":[{"body":"{}"}]}', { "content-type": PICO_JSON_BATCH_TYPE }, "keyField does not apply to a batch"],
  ["?split=true", LINES, { ...LINES_TYPE, "pico-message-id": "one" }, "Pico-Message-Id names one record, but the body has 2"],
])("an argument that cannot be followed is refused: %p, case %#", async (query, body, headers, message) => {
  const url = await newStream();
  expect(await refusalOf(post(url + query, body, headers))).toMatch(new RegExp(`^400 .*${message}`));
  expect(await bodiesOf(url)).toEqual([]);
});

test("Durable Streams refuses a key field, because it has no keys", async () => {
  const { pathname } = new URL(await newStream());
  const response = await post(`${node.durableStreams}${pathname}?keyField=page`, ARRAY, JSON_TYPE);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("send keyField to the Pico listener")]);
});
