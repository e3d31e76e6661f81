/** What the dashboard learns about a retention before it is set, and about the files of a stream. */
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
  expect(await preview(`ms=${HOUR_MS}`)).toEqual({ records: 60, trimmedRecords: 0 });
  expect(await preview("bytes=0")).toEqual({ records: 60, trimmedRecords: 60 });
  await eventually("the records are older than 0 ms", async () => (await preview("ms=0")).trimmedRecords === 60);

  const { trimmedRecords } = await preview("bytes=15000");
  expect(trimmedRecords).toBeWithin(20, 50);
  await atOwner("PATCH", `/_streams${name}`, { retentionBytes: 15_000 });
  await eventually("the trim", async () => (await preview("")).records === 60 - trimmedRecords);
});

test("an unknown name gets 404", async () => {
  for (const route of ["retention", "files"]) expect(await statusOf(ROOT, `${cluster.forwarding.pico}/_sys/${route}/missing`)).toBe(404);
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
