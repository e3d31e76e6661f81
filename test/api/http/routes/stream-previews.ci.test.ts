/** What the dashboard learns about the number of records, about a retention before it is set, and about the files of a stream. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { ok, ROOT, type SecureCluster, startSecureCluster, statusOf } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";

setDefaultTimeout(120_000);

const HOUR_MS = 3_600_000;

let cluster: SecureCluster;

beforeAll(async () => {
  cluster = await startSecureCluster();
  // A node that has not heard of the other yet takes its own view for current.
  await eventually("each node knows the other", async () => {
    const lists = await Promise.all([cluster.forwarding, cluster.redirecting].map(({ admin }) => ok(ROOT, `${admin}/admin/nodes`)));
    return lists.every(({ nodes }) => nodes.length === 2);
  });
});
afterAll(() => cluster[Symbol.asyncDispose]());

const atOwner = (method: string, path: string, body?: string | object, headers = {}) =>
  ok(ROOT, cluster.forwarding.pico + path, { method, headers, ...(body && { body }) });
const elsewhere = (path: string) => ok(ROOT, cluster.redirecting.pico + path);

async function fill(name: string, count: number): Promise<void> {
  const records = Array.from({ length: count }, (_, index) => ({ key: `key-${index}`, body: "x".repeat(1000) }));
  await atOwner("POST", name, { records }, { "content-type": "application/vnd.picomq.batch+json" });
}

test.each([
  ["a stream", {}],
  ["a partitioned topic", { "pico-partitions": "2" }],
  ["an elastic topic that has split", { "pico-segments": "1..4" }],
])("another node counts what a retention then trims from %s", async (title, headers) => {
  const name = `/${title.replaceAll(" ", "-")}`;
  await atOwner("PUT", name, undefined, headers);
  await fill(name, 40);
  if ("pico-segments" in headers) await atOwner("POST", `/_sys/topics${name}`, { split: 0 });
  await fill(name, 20);
  const preview = (query: string) => elsewhere(`/_sys/retention${name}?${query}`);
  expect(await preview(`ms=${HOUR_MS}`)).toEqual({ records: 60, trimmedRecords: 0, isExact: true });
  expect(await preview("bytes=0")).toEqual({ records: 60, trimmedRecords: 60, isExact: true });
  await eventually("the records are older than 0 ms", async () => (await preview("ms=0")).trimmedRecords === 60);

  const { trimmedRecords } = await preview("bytes=15000");
  expect(trimmedRecords).toBeWithin(20, 50);
  await atOwner("PATCH", `/_streams${name}`, { retentionBytes: 15_000 });
  await eventually("the trim", async () => (await preview("")).records === 60 - trimmedRecords);
});

const BATCH = { "content-type": "application/vnd.picomq.batch+json" };

async function erase(name: string, key: string): Promise<void> {
  await atOwner("POST", `/_sys/erase${name}`, { keys: [key] });
  await eventually("the erasure", async () => (await elsewhere(`/_sys/erased${name}`)).appliedId > 0, 100_000);
}

/** Every second record has the key `odd`. */
function appendAlternating(name: string, count: number, body = "x"): Promise<unknown> {
  const records = Array.from({ length: count }, (_, index) => ({ key: index % 2 === 0 ? "even" : "odd", body }));
  return atOwner("POST", name, { records }, BATCH);
}

test("counts leave out erased records, in any range and in a fork", async () => {
  const count = (path: string) => elsewhere(`/_sys/count${path}`);
  await atOwner("PUT", "/erased");
  await appendAlternating("/erased", 120);
  const forking = { method: "PUT", headers: { "stream-forked-from": "/erased" } };
  await ok(ROOT, `${cluster.forwarding.durableStreams}/erased-fork`, forking);
  expect(await count("/erased")).toEqual({ records: 120, isExact: true, mayHaveGaps: false });
  expect(await count("/erased-fork")).toEqual({ records: 120, isExact: true, mayHaveGaps: false });
  expect(await elsewhere("/_sys/erased/erased")).toEqual({ appliedId: 0, latest: null });

  await erase("/erased", "odd");
  await appendAlternating("/erased", 10);
  expect(await count("/erased")).toEqual({ records: 70, isExact: true, mayHaveGaps: true });
  expect(await count("/erased-fork")).toEqual({ records: 60, isExact: true, mayHaveGaps: true });
  expect((await elsewhere("/_sys/erased/erased-fork")).appliedId).toBeGreaterThan(0);
  expect(await count("/erased?range=0:0-10&range=0:118-9999&range=7:0-")).toMatchObject({ records: 5 + 11, isExact: true });
  expect(await count("/erased?range=0:120-")).toEqual({ records: 10, isExact: true, mayHaveGaps: false });
  expect(await elsewhere("/_sys/retention/erased?bytes=0")).toEqual({ records: 70, trimmedRecords: 70, isExact: true });
  expect(await statusOf(ROOT, `${cluster.forwarding.pico}/_sys/count/erased?range=5`)).toBe(400);

  await atOwner("POST", "/erased", undefined, { "pico-trim-seq": "100" });
  expect((await count("/erased")).records).toBe(20);
  const { acts } = await ok(ROOT, `${cluster.forwarding.admin}/admin/audit`);
  expect(acts).toContainEqual(expect.objectContaining({ act: "trim", name: "/erased", records: 130, mayHaveGaps: true }));
});

test("a count that would read too much is an upper bound, however often it is repeated", async () => {
  await atOwner("PUT", "/large");
  for (let batch = 0; batch < 20; batch++) {
    const records = [
      { key: "even", body: "x".repeat(1_000_000) },
      { key: "odd", body: "x" },
    ];
    await atOwner("POST", "/large", { records }, BATCH);
  }
  await erase("/large", "odd");
  const first = await elsewhere("/_sys/count/large");
  expect(first).toMatchObject({ isExact: false, mayHaveGaps: true });
  expect(first.records).toBeWithin(21, 40);
  expect(await elsewhere("/_sys/count/large")).toEqual(first);
  expect(await elsewhere("/_sys/count/large?range=0:0-10")).toMatchObject({ records: 5, isExact: true });
});

test("the size is that before compression, of the largest partition or of a segment with its ancestors", async () => {
  const sizeOf = async (name: string) => (await elsewhere(`/_sys/size${name}`)).bytes;
  const appendWithKey = (name: string) =>
    atOwner("POST", name, { records: Array.from({ length: 100 }, () => ({ key: "k", body: "x".repeat(999) })) }, BATCH);
  await atOwner("PUT", "/sized");
  await atOwner("PUT", "/sized-topic", undefined, { "pico-partitions": "4" });
  await atOwner("PUT", "/sized-elastic", undefined, { "pico-segments": "1..4" });
  for (const name of ["/sized", "/sized-topic", "/sized-elastic"]) {
    await appendWithKey(name);
    expect(await sizeOf(name)).toBeWithin(97_000, 100_001);
  }
  await atOwner("POST", "/_sys/topics/sized-elastic", { split: 0 });
  await appendWithKey("/sized-elastic");
  expect(await sizeOf("/sized-elastic")).toBeWithin(100_001, 200_000);
});

test("an unknown name gets 404", async () => {
  for (const route of ["count", "retention", "size", "files"])
    expect(await statusOf(ROOT, `${cluster.forwarding.pico}/_sys/${route}/missing`)).toBe(404);
});

test("files are reported with their next write, and still after the export is turned off", async () => {
  const describe = () => atOwner("GET", "/_sys/files/exported");
  await atOwner("PUT", "/exported");
  expect(await describe()).toMatchObject({ tableLocation: null, plainLocation: null, nextWriteAtMs: null });
  await atOwner("PATCH", "/_streams/exported", { files: "jsonl", filesIntervalMs: HOUR_MS });
  await fill("/exported", 1);
  const [{ timestamp }] = await atOwner("GET", "/exported");
  expect((await describe()).nextWriteAtMs).toBe(Math.min(timestamp + HOUR_MS, new Date(timestamp).setUTCHours(24, 0, 0, 0)));
  const { filesStatus: plain } = await atOwner("POST", "/_streams/exported?flush");
  expect(await describe()).toMatchObject({ tableLocation: null, plainLocation: plain.location, nextWriteAtMs: null });
  const { filesStatus: table } = await atOwner("PATCH", "/_streams/exported", { files: "iceberg" });
  await atOwner("PATCH", "/_streams/exported", { files: null });
  expect(await describe()).toMatchObject({ tableLocation: table.location, plainLocation: plain.location });
});
