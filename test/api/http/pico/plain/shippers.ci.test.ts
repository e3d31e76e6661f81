/**
 * Replays the requests of log shippers against a cluster that redirects. Those of Fluent Bit 5.2 were recorded. Those of Vector 0.65 and of
 * Logstash's HTTP output 6.0 are written from their sources.
 */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { Dispatcher } from "../../../../../src/services/topics/segments/dispatcher.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../../../src/wire/header-names.ts";
import { startKafkaCluster } from "../../../kafka/support/nodes.ts";
import { bodiesOf, create, createWithColumns, type HeaderValues, JSON_TYPE, LINES_TYPE, post, recordsOf, refusalOf } from "./requests.ts";

setDefaultTimeout(120_000);

const EVENTS = ['{"date":1709294400.017471,"page":"/a"}', '{"date":1709294400.0237925,"page":"/a"}'];
/** The bodies in a stream whose type is not JSON. */
const ENDED_EVENTS = EVENTS.map((event) => `${event}\n`);
const ARRAY = `[${EVENTS.join(",")}]`;
const FLUENT_BIT = { "user-agent": "Fluent-Bit" };
const VECTOR = { "user-agent": "Vector/0.65.0 (x86_64-unknown-linux-gnu)", "accept-encoding": "identity" };
const LOGSTASH = { "user-agent": "Manticore 0.9.1", "accept-encoding": "gzip,deflate", ...JSON_TYPE };

interface Shape {
  readonly name: string;
  readonly headers: HeaderValues;
  readonly bodies: readonly (string | Uint8Array)[];
  readonly split?: true;
}

const SHAPES: readonly Shape[] = [
  { name: "Fluent Bit's default", headers: { ...FLUENT_BIT, ...JSON_TYPE }, bodies: [ARRAY] },
  { name: "Fluent Bit's json_stream", headers: { ...FLUENT_BIT, ...JSON_TYPE }, bodies: [EVENTS.join("")] },
  {
    name: "Fluent Bit's json_lines with gzip",
    headers: { ...FLUENT_BIT, ...LINES_TYPE, "content-encoding": "gzip" },
    bodies: [gzipSync(`${EVENTS.join("\n")}\n`)],
  },
  { name: "Vector's default", headers: { ...VECTOR, ...JSON_TYPE }, bodies: [ARRAY] },
  {
    name: "Vector's newline_delimited with zstd",
    headers: { ...VECTOR, ...LINES_TYPE, "content-encoding": "zstd" },
    bodies: [zstdCompressSync(EVENTS.join("\n"))],
  },
  { name: "Vector's raw_message", headers: { ...VECTOR, "content-type": "text/plain" }, bodies: [`${EVENTS.join("\n")}\n`] },
  { name: "Logstash's default", headers: LOGSTASH, bodies: EVENTS },
  { name: "Logstash's json_batch with gzip", headers: { ...LOGSTASH, "content-encoding": "gzip" }, bodies: [gzipSync(ARRAY)], split: true },
];

let cluster: Awaited<ReturnType<typeof startKafkaCluster>>;
let streamCount = 0;

beforeAll(async () => {
  cluster = await startKafkaCluster();
});

afterAll(() => cluster[Symbol.asyncDispose]());

/** Returns the URLs of a new name on both nodes. */
function newUrls(): [string, string] {
  streamCount += 1;
  return [`${cluster.first.http.pico}/logs${streamCount}`, `${cluster.second.http.pico}/logs${streamCount}`];
}

describe.each([
  ["a stream", JSON_TYPE, create],
  ["a stream with typed columns", JSON_TYPE, createWithColumns],
  ["a partitioned topic", { ...JSON_TYPE, "pico-partitions": "2" }, create],
  ["an elastic topic", { ...JSON_TYPE, "pico-segments": "2" }, create],
])("every node stores each event in %s, without a redirect", (_, settings, creator) => {
  test.each([...SHAPES])("$name", async ({ headers, bodies, split }) => {
    const urls = newUrls();
    await creator(urls[0], settings);
    const query = `?keyField=page&eventTimeField=date${split ? "&split=true" : ""}`;
    for (const url of urls.toReversed()) {
      for (const body of bodies) expect((await post(url + query, body, headers)).status).toBe(200);
    }
    const records = EVENTS.map((body, at) => ({ body, key: "/a", eventTimeMs: [1709294400017, 1709294400023][at] }));
    expect(await recordsOf(urls[0])).toEqual([...records, ...records]);
  });
});

describe.each([
  ["without typed columns", create],
  ["with typed columns", createWithColumns],
])("a stream of lines %s stores each event as a line", (_, creator) => {
  test.each(SHAPES.filter(({ headers }) => headers !== LOGSTASH))("$name", async ({ headers, bodies, split }) => {
    const [owner, other] = newUrls();
    await creator(owner, LINES_TYPE);
    for (const body of bodies) expect((await post(split ? `${other}?split=true` : other, body, headers)).status).toBe(200);
    expect(await bodiesOf(owner)).toEqual(ENDED_EVENTS);
  });
});

test("a shipper's batch with one key is split", async () => {
  const [url] = newUrls();
  await create(url);
  await post(url, ARRAY, { ...VECTOR, ...JSON_TYPE, "pico-key": "host-1" });
  expect(await recordsOf(url)).toMatchObject(EVENTS.map((body) => ({ body, key: "host-1" })));
});

// Logstash retries 429, 500, 502, 503 and 504. Vector and Fluent Bit retry those too.
test.each([
  ["storage_failed", 500],
  ["storage_full", 500],
  ["database_failed", 500],
  ["fenced_node", 500],
  ["durability", 500],
  ["unknown_outcome", 500],
  ["capacity_exceeded", 429],
  ["unavailable", 200],
] as const)("if one partition fails once with %s, the status is %d, and no event is lost", async (code, status) => {
  const [url] = newUrls();
  await create(url, { ...JSON_TYPE, "pico-partitions": "4" });
  const events = Array.from({ length: 40 }, (_, id) => `{"id":${id}}`);
  const { send } = Dispatcher.prototype;
  let failsNext = false;
  using _ = spyOn(Dispatcher.prototype, "send").mockImplementation(async function (this: Dispatcher, ...call: Parameters<typeof send>) {
    const [operation, request, ...rest] = call;
    if (operation !== "append" || !failsNext) return send.apply(this, call);
    failsNext = false;
    const others = await send.call(this, operation, { ...request, parts: request.parts.slice(1) } as typeof request, ...rest);
    return [{ kind: "failed", error: new PicoError(code, "it failed") }, ...others];
  } as never);
  const sendBatch = (agent: HeaderValues) => post(`${url}?split=true&keyField=id`, `[${events.join(",")}]`, { ...agent, ...JSON_TYPE });
  for (const agent of [FLUENT_BIT, VECTOR, LOGSTASH]) {
    failsNext = true;
    expect((await sendBatch(agent)).status).toBe(status);
  }
  if (status !== 200) expect((await sendBatch(FLUENT_BIT)).status).toBe(200);
  expect(new Set(await bodiesOf(url))).toEqual(new Set(events));
});

test("Pico's own batches are still redirected", async () => {
  const [owner, other] = newUrls();
  await create(owner);
  expect((await post(other, '{"records":[{"body":"1"}]}', { "content-type": PICO_JSON_BATCH_TYPE })).status).toBe(307);
});

test.each([
  ["Vector", VECTOR],
  ["Fluent Bit", FLUENT_BIT],
])("%s is told to retry until its stream exists", async (_, agent) => {
  const [owner, other] = newUrls();
  const send = () => post(other, ARRAY, { ...agent, ...JSON_TYPE });
  expect(await refusalOf(send())).toStartWith(`503 /logs${streamCount} does not exist yet; create it`);
  await create(owner, {});
  expect((await send()).status).toBe(200);
  expect(await bodiesOf(owner)).toEqual(ENDED_EVENTS);
});

test.each([...SHAPES])("$name can create its stream", async ({ headers, bodies, split }) => {
  const [url] = newUrls();
  const creating = { ...headers, "pico-create": "true" };
  // Nothing else says that plain text holds JSON.
  const query = split || headers["content-type"] === "text/plain" ? "?split=true" : "";
  for (const body of bodies) expect((await post(url + query, body, creating)).status).toBe(200);
  expect(await bodiesOf(url)).toEqual(EVENTS);
});

test("a shipper's batch that is not JSON is refused by a stream of JSON, and is one record of another", async () => {
  const [json] = newUrls();
  const [binary] = newUrls();
  await Promise.all([create(json), create(binary, {})]);
  const send = (url: string) => post(url, Uint8Array.of(0x92, 0x01, 0x80), { ...FLUENT_BIT, "content-type": "application/msgpack" });
  expect(await refusalOf(send(json))).toMatch(/^400 .*set format to json_lines/);
  expect(await refusalOf(post(json, ARRAY, { ...VECTOR, ...LINES_TYPE }))).toStartWith("400 line 1 is a JSON array");
  expect((await send(binary)).headers.get("pico-next-seq")).toBe("1");
});

test("a batch of over 10,000 lines for both nodes gets a response that fits Fluent Bit's buffer", async () => {
  const [url, other] = newUrls();
  await create(url, { ...JSON_TYPE, "pico-partitions": "64" });
  const lines = Array.from({ length: 12_000 }, (_, id) => `{"id":${id}}`);
  const response = await post(`${other}?keyField=id`, lines.join("\n"), { ...FLUENT_BIT, ...LINES_TYPE });
  expect([response.status, await response.text()]).toEqual([200, ""]);
  expect((await bodiesOf(url)).sort()).toEqual(lines.sort());
});
