import { afterAll, beforeAll, expect, test } from "bun:test";
import { gunzipSync } from "node:zlib";
import { MemoryNode } from "../../../support/memory-node.ts";

const JSON_TYPE = { "content-type": "application/json" };
const events = Array.from({ length: 30_000 }, (_, id) => ({ id, page: "/checkout/päyment", note: "x".repeat(60) }));

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
  for (const [name, count] of Object.entries({ few: 3, page: 1000, many: events.length })) {
    await fetch(`${node.durableStreams}/${name}`, { method: "PUT", headers: JSON_TYPE });
    await fetch(`${node.durableStreams}/${name}`, { method: "POST", headers: JSON_TYPE, body: JSON.stringify(events.slice(0, count)) });
  }
  await fetch(`${node.durableStreams}/bytes`, { method: "PUT", body: new Uint8Array(100_000) });
});
afterAll(() => node[Symbol.asyncDispose]());

async function read(url, acceptEncoding) {
  const response = await fetch(url, { headers: { "accept-encoding": acceptEncoding }, decompress: false });
  expect(response.status).toBe(200);
  return { headers: response.headers, encoding: response.headers.get("content-encoding"), body: Buffer.from(await response.bytes()) };
}

test.each([
  ["a Pico page", () => `${node.pico}/page?seq=0&format=json`],
  ["a Durable Streams page", () => `${node.durableStreams}/page?offset=-1`],
  ["a response of many pages", () => `${node.durableStreams}/many?offset=-1`],
])("%s of JSON is compressed for a client that accepts gzip", async (_, url) => {
  const [plain, compressed] = [await read(url(), "identity"), await read(url(), "br, GZIP;q=0.5")];
  expect([plain.encoding, compressed.encoding]).toEqual([null, "gzip"]);
  expect(compressed.headers.get("vary")).toContain("Accept-Encoding");
  expect(compressed.headers.get("etag")).toBe(plain.headers.get("etag"));
  expect(gunzipSync(compressed.body).equals(plain.body)).toBe(true);
  expect(compressed.body.length).toBeLessThan(plain.body.length / 4);
});

test("small pages, other content types and clients that refuse gzip get no compression", async () => {
  expect((await read(`${node.durableStreams}/few?offset=-1`, "gzip")).encoding).toBeNull();
  expect((await read(`${node.durableStreams}/bytes?offset=-1`, "gzip")).encoding).toBeNull();
  for (const refusal of ["gzip;q=0", "gzip; q=0.0, br", "zstd"])
    expect((await read(`${node.durableStreams}/page?offset=-1`, refusal)).encoding).toBeNull();
});

test("concurrent readers all get the whole stream, compressed or not", async () => {
  const readers = Array.from({ length: 8 }, async () => (await fetch(`${node.durableStreams}/many?offset=-1`)).json());
  for (const records of await Promise.all(readers)) expect(records).toEqual(events);
});
