/** A queue and a stream of events cannot share a name by accident. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { settled } from "../../../support/manual-clock.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { record } from "../../../support/test-node.ts";
import { ok, statusOf } from "../../auth/secure-cluster.ts";
import { NodeGroup } from "../../ownership/node-group.ts";

let node: MemoryNode;
let client: PicoClient;
beforeAll(async () => {
  node = await MemoryNode.start();
  client = new PicoClient({ url: node.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

const SHAPES = [
  ["stream", {}],
  ["topic", { "pico-partitions": "4" }],
] as const;

const append = (name: string) => ok(null, `${node.pico}/${name}`, { method: "POST", body: "1" });
const readyCountOf = async (name: string) => (await client.queue(name).describe()).ready;

async function createWithEvent(name: string, headers: Record<string, string> = {}): Promise<void> {
  await ok(null, `${node.pico}/${name}`, { method: "PUT", headers });
  await append(name);
}

test.each(SHAPES)("a queue gets the events of a %s only if it names that as its source", async (name, headers) => {
  await createWithEvent(name, headers);
  const queue = client.queue(name);
  const refusal = { code: "conflict", message: expect.stringContaining(`set its source to /${name}`) };
  await expect(queue.create()).rejects.toMatchObject(refusal);
  await expect(queue.ensure({ attemptsMax: 3 })).rejects.toMatchObject(refusal);
  await expect(queue.describe()).rejects.toMatchObject({ code: "not_found" });

  await queue.create({ source: `/${name}` });
  await queue.ensure();
  expect(await readyCountOf(name)).toBe(1);
});

test("a queue that skips the existing records need not name its source", async () => {
  await createWithEvent("skipped");
  await client.queue("skipped").create({ start: "now" });
  expect(await readyCountOf("skipped")).toBe(0);
});

test("a stream whose records have all been trimmed can become a source", async () => {
  await createWithEvent("trimmed");
  await client.stream("/trimmed").trim(1);
  await client.queue("trimmed").create();
  expect(await readyCountOf("trimmed")).toBe(0);
});

test.each(SHAPES)("a program can create a %s and then its queue at each start", async (shape, headers) => {
  const name = `prepared-${shape}`;
  for (let start = 0; start < 2; start++) {
    await ok(null, `${node.pico}/${name}`, { method: "PUT", headers });
    await client.queue(name).ensure();
    await client.queue(name).send(start);
  }
  expect(await client.queue(name).describe()).toMatchObject({ ready: 2, trim: false });
});

test("a queue that is deleted and created again gets the jobs that its source has kept", async () => {
  const queue = client.queue("again");
  await queue.create();
  await queue.send(1);
  await queue.delete({ keepSource: true });
  await queue.create();
  expect(await readyCountOf("again")).toBe(1);
});

test.each(SHAPES)("a program that prepares a %s can delete its queue and create it again", async (shape, headers) => {
  const queue = client.queue(`renewed-${shape}`);
  for (let start = 1; start <= 3; start++) {
    await ok(null, `${node.pico}/${queue.name}`, { method: "PUT", headers });
    await queue.ensure();
    await queue.send(start);
    expect(await readyCountOf(queue.name)).toBe(start);
    await queue.delete();
  }
});

test("a queue can be created again after a job was sent during its delete", async () => {
  using nodes = new NodeGroup();
  const { queues, cluster, topics } = await nodes.start(1);
  await settled(cluster.ensure("/busy"));
  await settled(queues.create("busy", {}));
  await settled(cluster.append("/busy", [record("before")]));
  const changeStream = topics.changeStream.bind(topics);
  spyOn(topics, "changeStream").mockImplementationOnce(async (...values) => {
    await cluster.append("/busy", [record("during")]);
    return changeStream(...values);
  });
  await settled(queues.delete("busy"));
  await settled(queues.create("busy", {}));
  expect((await settled(queues.describe("busy"))).ready).toBe(2);
});

test("a queue that has named its source can be created again without naming it", async () => {
  await createWithEvent("once-named");
  const queue = client.queue("once-named");
  await queue.create({ source: "/once-named" });
  await queue.delete();
  await queue.ensure();
  expect(await readyCountOf("once-named")).toBe(1);
});

test("records that were appended since a queue was deleted are events", async () => {
  const queue = client.queue("reused");
  await queue.create();
  await queue.send(1);
  await queue.delete({ keepSource: true });
  await client.stream("/reused").ensure();
  await append("reused");
  await expect(queue.create()).rejects.toMatchObject({ code: "conflict" });
});

test("records that a deleted queue has skipped are still events", async () => {
  await createWithEvent("history");
  const queue = client.queue("history");
  await queue.create({ start: "now" });
  await queue.delete();
  await expect(queue.create()).rejects.toMatchObject({ code: "conflict" });
});

test("the jobs of a deleted queue of another name are not taken for the queue's own", async () => {
  await createWithEvent("payments");
  await client.queue("billing").create({ source: "/payments" });
  await client.queue("billing").delete();
  await expect(client.queue("payments").create()).rejects.toMatchObject({ code: "conflict" });
});

test("a dead-letter queue can be created after its first letter", async () => {
  const queue = client.queue("failing");
  await queue.create({ deadLetters: "/failed" });
  await queue.send(1);
  await queue.work(() => Promise.reject(new PermanentError("bad")), { untilEmpty: true, onError: () => {} });
  expect(await Array.fromAsync(queue.jobs({ state: "dead" }))).toHaveLength(1);
  await client.queue("failed").create();
  expect(await readyCountOf("failed")).toBe(1);
});

test("the stream that a queue has created cannot be created again while the queue exists, but takes jobs and settings", async () => {
  const queue = client.queue("taken");
  await queue.create();
  const refusal = { code: "conflict", message: expect.stringContaining('/taken holds the jobs of queue "taken"') };
  await expect(client.stream("/taken").create()).rejects.toMatchObject(refusal);
  await expect(client.stream("/taken").ensure({ contentType: "application/json" })).rejects.toMatchObject(refusal);
  await expect(client.topic("/taken").ensure({ partitions: 4 })).rejects.toMatchObject(refusal);
  const put = { method: "PUT", headers: { "content-type": "application/octet-stream" } };
  expect(await statusOf(null, `${node.durableStreams}/taken`, put)).toBe(409);

  await append("taken");
  await ok(null, `${node.pico}/taken`, { method: "POST", headers: { "pico-create": "true" }, body: "2" });
  await client.stream("/taken").updateSettings({ retentionMs: 3_600_000 });
  expect(await readyCountOf("taken")).toBe(2);

  await queue.delete({ keepSource: true });
  expect(await client.stream("/taken").create({ retentionMs: 3_600_000 })).toMatchObject({ isNew: false });
});

test("a source that its queue has named can be ensured", async () => {
  await client.queue("named").create({ source: "/named" });
  await client.queue("named").ensure();
  expect(await client.stream("/named").ensure()).toMatchObject({ isNew: false });
});

test("the stream that a queue has created cannot be ensured after it has gained partitions", async () => {
  await client.queue("grown").create();
  await ok(null, `${node.pico}/_streams/grown`, { method: "PATCH", body: { partitions: 2 } });
  await expect(client.topic("/grown").ensure({ partitions: 2 })).rejects.toMatchObject({ code: "conflict" });
  const put = { method: "PUT", headers: { "content-type": "application/octet-stream" } };
  expect(await statusOf(null, `${node.durableStreams}/grown`, put)).toBe(409);
});

test.each([
  ["kept-named", { source: "/kept-named" }],
  ["kept-unnamed", {}],
])("the source that a deleted queue has left can be ensured beside the next queue %s", async (name, settings) => {
  const queue = client.queue(name);
  await queue.create();
  await queue.delete({ keepSource: true });
  await queue.create(settings);
  expect(await client.stream(`/${name}`).ensure()).toMatchObject({ isNew: false });
});
