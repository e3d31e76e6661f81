/** What readers and writers of both protocols see when a stream's content type changes. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../../../src/client/index.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(180_000);
const JSON_TYPE = "application/json";
const DEFAULT_TYPE = "application/octet-stream";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
}, 180_000);
afterAll(() => node[Symbol.asyncDispose]());

async function untyped(name: string, ...bodies: string[]) {
  const stream = new PicoClient({ url: node.pico }).stream(name);
  await stream.create();
  await stream.append(bodies);
  return stream;
}

test("Durable Streams reads earlier records as valid JSON, and appends need the new type", async () => {
  const stream = await untyped("/mixed", '{"a":1}', "not json");
  const url = `${node.durableStreams}/mixed`;
  const post = async (type: string) => (await fetch(url, { method: "POST", body: "[2]", headers: { "content-type": type } })).status;
  expect([await (await fetch(url)).text(), await post(JSON_TYPE)]).toEqual(['{"a":1}not json', 409]);
  expect(await stream.updateSettings({ contentType: JSON_TYPE })).toMatchObject({ contentType: JSON_TYPE });
  expect(await (await fetch(url)).json()).toEqual([{ a: 1 }, "not json"]);
  expect([await post(DEFAULT_TYPE), await post(JSON_TYPE)]).toEqual([409, 204]);
  expect((await stream.read()).records.map((record) => record.text())).toEqual(['{"a":1}', "not json", "2"]);
});

test("only the default type changes, to a media type, and settings can be sent back", async () => {
  const stream = await untyped("/once", "a");
  await expect(stream.updateSettings({ contentType: "json" })).rejects.toMatchObject({ code: "bad_request" });
  await stream.updateSettings(await stream.settings());
  await stream.updateSettings(await stream.updateSettings({ contentType: "text/plain" }));
  for (const contentType of [JSON_TYPE, DEFAULT_TYPE]) {
    await expect(stream.updateSettings({ contentType, retentionMs: 1 })).rejects.toMatchObject({ code: "conflict" });
  }
  expect(await stream.settings()).toMatchObject({ contentType: "text/plain", retentionMs: null });
});

test("a create with the default type matches only a stream or topic that had it, also after a split", async () => {
  const client = new PicoClient({ url: node.pico });
  const stream = await untyped("/retyped", "a");
  await stream.updateSettings({ contentType: JSON_TYPE });
  expect(await stream.create()).toMatchObject({ isNew: false, contentType: JSON_TYPE });
  await expect(stream.create({ contentType: "text/plain" })).rejects.toMatchObject({ code: "conflict" });

  const shape = { segments: { min: 1, max: 4 } };
  const topic = client.topic("/retyped-topic");
  await topic.create(shape);
  await topic.updateSettings({ contentType: JSON_TYPE });
  await topic.split(0);
  expect(await topic.create(shape)).toMatchObject({ isNew: false, contentType: JSON_TYPE });

  for (const options of [shape, { partitions: 1 }]) {
    const typed = client.topic(`/typed-${Object.keys(options)}`);
    await typed.create({ ...options, contentType: JSON_TYPE });
    await expect(typed.create(options)).rejects.toMatchObject({ code: "conflict" });
  }
});

test("a cached page is stale if its form follows from the type, and a reader's stream tag stays valid", async () => {
  const stream = await untyped("/cached", "1", "2");
  const urls = [`${node.durableStreams}/cached?offset=-1`, `${node.pico}/cached?format=raw`, `${node.pico}/cached?format=json`];
  const tags = () => Promise.all(urls.map(async (url) => (await fetch(url)).headers.get("etag") ?? ""));
  const revalidate = (held: string[]) =>
    Promise.all(urls.map(async (url, at) => (await fetch(url, { headers: { "if-none-match": held[at] ?? "" } })).status));
  const durable = new DurableStreamsClient({ url: node.durableStreams }).stream("/cached");
  const [before, { streamTag }] = [await tags(), await durable.read()];
  await stream.updateSettings({ contentType: JSON_TYPE });
  const after = await tags();
  expect([await revalidate(before), await revalidate(after)]).toEqual([
    [200, 200, 304],
    [304, 304, 304],
  ]);
  expect(await durable.read()).toMatchObject({ streamTag, contentType: JSON_TYPE });
  const headers = { "content-type": JSON_TYPE, "if-match": after[0] ?? "" };
  expect((await fetch(`${node.durableStreams}/cached`, { method: "POST", body: "3", headers })).status).toBe(204);
});

test("a reader of events continues with the new type", async () => {
  const stream = await untyped("/followed", "1");
  const seen: string[] = [];
  for await (const page of new DurableStreamsClient({ url: node.durableStreams }).stream("/followed").follow({ live: "sse" })) {
    if (page.bytes.length === 0 || page.text() === "[]") continue;
    seen.push(`${page.contentType} ${page.text()}`);
    if (seen.length === 3) break;
    if (seen.length === 2) await stream.updateSettings({ contentType: JSON_TYPE });
    await stream.append(String(seen.length + 1));
  }
  expect(seen).toEqual([`${DEFAULT_TYPE} 1`, `${DEFAULT_TYPE} 2`, `${JSON_TYPE} [3]`]);
});

test("a fork keeps its type, and a later fork inherits the new one", async () => {
  const stream = await untyped("/source", "1", "2");
  const fork = (name: string) => fetch(node.durableStreams + name, { method: "PUT", headers: { "stream-forked-from": "/source" } });
  await fork("/early");
  await stream.updateSettings({ contentType: JSON_TYPE });
  expect([(await fork("/early")).status, (await fork("/late")).status]).toEqual([200, 201]);
  const texts = ["/early", "/late"].map(async (name) => (await fetch(node.durableStreams + name)).text());
  expect(await Promise.all(texts)).toEqual(["12", "[1,2]"]);
});

test("a table's configuration can be sent back, and ends the table if it asks for Parquet files", async () => {
  await untyped("/table", "a");
  const patch = async (body: object) =>
    (await fetch(`${node.pico}/_streams/table`, { method: "PATCH", body: JSON.stringify(body) })).json();
  const config = await patch({ files: "iceberg" });
  expect(config.files).toBe("iceberg");
  expect(await patch({ ...config, contentType: JSON_TYPE })).toHaveProperty("filesStatus.table");
  expect(await patch({ ...config, contentType: JSON_TYPE, files: "parquet" })).not.toHaveProperty("filesStatus.table");
});
