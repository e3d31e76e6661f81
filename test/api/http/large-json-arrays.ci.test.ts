/** The official clients count only the values' bytes toward their 1 MiB batch, so one request may hold over a million values. */
import { afterEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import { BATCH_RECORDS_MAX } from "../../../src/domain/limits.ts";
import { MIB } from "../../../src/lib/units.ts";
import { eventually } from "../../support/eventually.ts";
import { gate } from "../../support/gated-wal.ts";
import { inLongRun } from "../../support/long-run.ts";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { TestNode } from "../../support/test-node.ts";

// A million values take about ten seconds of CPU time.
setDefaultTimeout(240_000);

const PRODUCER = { "producer-id": "p", "producer-epoch": "0", "producer-seq": "0" };
const open: TestListeners[] = [];

afterEach(() => Promise.all(open.splice(0).map((listeners) => listeners.stop())));

function urlOf(node: TestNode): string {
  const listeners = listenTo(node.streams);
  open.push(listeners);
  return `${listeners.durableStreams}/j`;
}

function digits(count: number): string {
  return Array.from({ length: count }, (_, index) => index % 7).join(",");
}

function send(url: string, method: string, values: string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url, { method, headers: { "content-type": "application/json", ...headers }, body: `[${values}]` });
}

/** Reads page by page and returns the values, joined by commas. */
async function readAll(url: string): Promise<string> {
  const pages: string[] = [];
  for (let offset = "-1"; ; ) {
    const response = await fetch(`${url}?offset=${offset}`);
    expect(response.status).toBe(200);
    pages.push((await response.text()).slice(1, -1));
    if (response.headers.has("stream-up-to-date")) return pages.filter((page) => page !== "").join(",");
    offset = response.headers.get("stream-next-offset") ?? "";
  }
}

describe("a JSON array with more values than one record batch holds", () => {
  test("the official producer stores 20,000 small values with its defaults", async () => {
    const url = urlOf(await new TestNode().start(1));
    const errors: Error[] = [];
    const stream = await DurableStream.create({ url, contentType: "application/json" });
    const producer = new IdempotentProducer(stream, "p", { onError: (error) => errors.push(error) });
    for (const value of digits(20_000).split(",")) producer.append(value);
    await producer.flush();
    expect(errors).toEqual([]);
    expect(await readAll(url)).toBe(digits(20_000));
  });

  test.each(["POST", ...inLongRun("PUT")])("%s: 1 MiB of one-digit values survives a crash and an upload", async (method) => {
    const node = await new TestNode().start(1);
    if (method === "POST") await node.create("/j", { contentType: "application/json" });
    const values = digits(MIB);
    const url = urlOf(node);
    const response = await send(url, method, values);
    expect([response.ok, Number(response.headers.get("stream-next-offset"))]).toEqual([true, MIB]);
    expect((await readAll(url)) === values).toBeTrue();
    const recovered = await node.restart();
    // With no log cache, the third incarnation reads from data objects.
    const uploaded = await recovered.restart({ settings: { logCacheBytes: 0 } });
    expect((await readAll(urlOf(uploaded))) === values).toBeTrue();
    expect(uploaded.engine.cache.entryCount).toBe(0);
  });

  test("it is one WAL segment of ordinary entries, and nothing is visible before that is durable", async () => {
    const { wal, gated } = gate();
    const node = await new TestNode({ wal, settings: { segmentBytes: 4096 } }).start(1);
    const { info } = await node.create("/j", { contentType: "application/json" });
    const url = urlOf(node);
    gated().hold();
    const response = send(url, "POST", digits(25_000));
    await eventually("the append is in the WAL", async () => node.engine.cache.entryCount > 0, 30_000);
    const { cache } = node.engine;
    const batches = [...cache.logs()]
      .filter(({ streamId }) => streamId === info.streamId)
      .flatMap((log) => Array.from({ length: log.batchCount }, (_, at) => cache.batch(log, at)));
    expect(batches.at(-1)?.endOffset).toBe(25_000);
    for (const batch of batches) expect(batch.count).toBeLessThanOrEqual(BATCH_RECORDS_MAX);
    expect(new Set(batches.map((batch) => batch.bytes)).size).toBe(1);
    expect(await readAll(url)).toBe("");
    gated().release();
    expect((await response).status).toBe(204);
    expect(await readAll(url)).toBe(digits(25_000));
  });

  test("after a crash, the stream is closed and the producer's retry is a duplicate", async () => {
    const node = await new TestNode().start(1);
    await node.create("/j", { contentType: "application/json" });
    const headers = { ...PRODUCER, "stream-closed": "true" };
    expect((await send(urlOf(node), "POST", digits(25_000), headers)).status).toBe(200);
    const url = urlOf(await node.restart());
    const retry = await send(url, "POST", digits(25_000), headers);
    expect([retry.status, retry.headers.get("stream-closed")]).toEqual([204, "true"]);
    expect(await readAll(url)).toBe(digits(25_000));
  });

  test("a syntax error at the end stores nothing", async () => {
    const node = await new TestNode().start(1);
    await node.create("/j", { contentType: "application/json" });
    const url = urlOf(node);
    expect((await send(url, "POST", `${digits(25_000)},`)).status).toBe(400);
    expect(await readAll(url)).toBe("");
  });

  test("concurrent arrays do not interleave", async () => {
    const node = await new TestNode().start(1);
    await node.create("/j", { contentType: "application/json" });
    const url = urlOf(node);
    const arrays = Array.from({ length: 8 }, (_, digit) => Array(25_000).fill(digit).join(","));
    const responses = await Promise.all(arrays.map((values) => send(url, "POST", values)));
    const inOrder: string[] = [];
    for (const [index, { headers }] of responses.entries())
      inOrder[Number(headers.get("stream-next-offset")) / 25_000 - 1] = arrays[index] ?? "";
    expect((await readAll(url)) === inOrder.join(",")).toBeTrue();
  });
});

test("the official producer's batch on a +json stream, which is not an array, is stored value by value", async () => {
  const url = urlOf(await new TestNode().start(1));
  const producer = new IdempotentProducer(await DurableStream.create({ url, contentType: "application/cloudevents+json" }), "p");
  for (const value of ['{"a":1}', ' {"a": 2}\n', '"five"']) producer.append(value);
  await producer.flush();
  expect(await readAll(url)).toBe('{"a":1},{"a":2},"five"');
});

test.each(["2024-01-02", "007", "truefalse", "[1,2][3]", '{"a":1}2', '1"a"'])("%s is rejected on a +json stream", async (body) => {
  const url = urlOf(await new TestNode().start(1));
  expect((await fetch(url, { method: "PUT", headers: { "content-type": "application/cloudevents+json" }, body })).status).toBe(400);
});
