/** The export as files over HTTP, on two real nodes that share a directory. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync, rmSync } from "node:fs";
import { Glob } from "bun";
import { PicoClient } from "../../../../src/client/index.ts";
import { type SplitCluster, startSplitCluster } from "../../../support/split-cluster.ts";

setDefaultTimeout(120_000);

let cluster: SplitCluster;
beforeAll(async () => {
  cluster = await startSplitCluster("redirect", []);
});
afterAll(() => cluster.stop());

const create = (name: string, headers: object, url = cluster.owner.picoUrl) =>
  fetch(url + name, { method: "PUT", headers: { "content-type": "application/json", ...headers } });
const append = (name: string, body: string) => fetch(cluster.other.picoUrl + name, { method: "POST", body });
const config = (name: string, method = "GET", body?: object) =>
  fetch(`${cluster.other.picoUrl}/_streams${name}`, { method, body: JSON.stringify(body) });

/** Flushes through the node that owns nothing, until a slow machine has finished. Returns the directory. */
async function flush(name: string): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    const response = await config(`${name}?flush`, "POST");
    const document = await response.json();
    if (response.ok) return document.filesStatus.location.replace("file://", "");
    if (attempt === 3) throw new Error(document.message);
  }
}

function rowsIn(directory: string) {
  const paths = [...new Glob("date=*/*.jsonl").scanSync({ cwd: directory, absolute: true })].sort();
  return paths.flatMap((path) => readFileSync(path, "utf8").trimEnd().split("\n")).map((line) => JSON.parse(line));
}

test.each([
  ["/plain/Näme", {}],
  ["/topic", { "pico-segments": "2..4" }],
])("%s is created with files, and a flush writes its records and payload references", async (name, shape) => {
  expect((await create(name, { ...shape, "pico-files": "jsonl" })).status).toBe(201);
  await append(name, '{"n":1}');
  const { payload } = await new PicoClient({ url: cluster.owner.picoUrl })
    .topic(name)
    .appendPayload(new Blob(["large"]))
    .then(async () => (await new PicoClient({ url: cluster.owner.picoUrl }).topic(name).read()).records.find((record) => record.payload));
  const rows = rowsIn(await flush(name));
  expect(rows.find((row) => row.payload_key === null).value).toEqual({ n: 1 });
  expect(rows.filter((row) => row.payload_key !== null)).toMatchObject([
    { payload_size: 5, payload_sha256: payload.sha256, payload_key: expect.stringMatching(/^picomq\/payloads\//) },
  ]);
  const document = await (await config(name)).json();
  expect(document).toMatchObject({ files: "jsonl", filesIntervalMs: 300_000, filesStatus: { lagRecords: 0, error: null } });
  expect(await (await config(name, "PATCH", document)).json()).toEqual(document);
});

test("a repeated PUT turns files on, and never changes or removes them", async () => {
  const statuses = [];
  for (const headers of [{}, { "stream-files": "jsonl" }, { "stream-files": "JSONL" }, { "stream-files": "parquet" }, {}]) {
    statuses.push((await create("/repeated", headers, cluster.owner.durableStreamsUrl)).status);
  }
  expect([statuses, (await (await config("/repeated")).json()).files]).toEqual([[201, 200, 200, 409, 200], "jsonl"]);
  expect(await (await config("/repeated", "PATCH", { files: null })).json()).not.toHaveProperty("files");
  expect((await config("/repeated?flush", "POST")).status).toBe(409);
});

test("files are written again after the user has removed their root", async () => {
  await create("/removed", { "pico-files": "jsonl" });
  await append("/removed", "1");
  const directory = await flush("/removed");
  rmSync(directory.replace(/\/removed$/, ""), { recursive: true });
  await append("/removed", "2");
  expect(rowsIn(await flush("/removed")).map(({ value }) => value)).toEqual([2]);
});

test("invalid values are rejected, and change nothing", async () => {
  expect(await (await create("/invalid", { "pico-files": "csv" })).text()).toContain("parquet or jsonl");
  expect((await create("/invalid", { "stream-files": "jsonl" })).status).toBe(400);
  expect((await config("/invalid?flush", "POST")).status).toBe(404);
  await create("/invalid", {});
  for (const change of [{ files: "csv" }, { files: true }, { files: "jsonl", filesIntervalMs: 999 }, { files: "jsonl", maxSegments: 2 }]) {
    expect((await config("/invalid", "PATCH", change)).status).toBe(400);
  }
  expect(await (await config("/invalid")).json()).not.toHaveProperty("files");
});
