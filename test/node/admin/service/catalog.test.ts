import { expect, test } from "bun:test";
import { describeCatalog } from "../../../../src/node/admin/service/catalog.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { outputName } from "../../../../src/services/queues/definitions/output-streams.ts";
import type { CatalogRequest } from "../../../../src/services/streams/listing/catalog.ts";
import { SESSION_IDLE_MS } from "../../../../src/services/streams/sessions/session-table.ts";
import { STATE_STREAM } from "../../../../src/services/streams/stream-service.ts";
import { append, create, entryOf, NodeGroup, ownerOf } from "../../../services/ownership/node-group.ts";
import { settled } from "../../../support/manual-clock.ts";

const EVERYTHING: CatalogRequest = { allowed: [{ prefix: "" }], prefix: "/", search: "", hasFolders: false, after: null, limit: 100 };

async function itemsOf(group: NodeGroup, node: NodeCore) {
  return (await settled(describeCatalog(node, group.clock, EVERYTHING))).items;
}

test("counts an idle stream's records without opening it or renewing its TTL", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/empty");
  await create(node, "/idle", ["a", "b", "c"], 100n);
  const lastWriteAtMs = await node.engine.timestampAt(entryOf(node, "/idle"), 2);
  await settled(node.streams.trim("/idle", 1n));
  const expected = [
    { name: "/empty", records: 0, lastWriteAtMs: null },
    { name: "/idle", records: 2, lastWriteAtMs, ttlSeconds: 100n },
  ];
  await settled(node.engine.uploadNow());
  await group.clock.advance(SESSION_IDLE_MS / 2);
  expect(await itemsOf(group, node)).toMatchObject(expected);
  await group.until("the sessions are dropped", () => node.streams.sessionCount === 0, SESSION_IDLE_MS);
  expect(await itemsOf(group, node)).toMatchObject(expected);
  expect(node.streams.sessionCount).toBe(0);
  await group.clock.advance(lastWriteAtMs + 101_000 - node.metadata.databaseNowMs());
  expect(await itemsOf(group, node)).toMatchObject([{ name: "/empty" }]);
});

test("counts an unowned stream's records without acquiring it", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/released", ["a", "b"]);
  await settled(node.streams.release([entryOf(node, "/released").streamId]));
  expect(await itemsOf(group, node)).toMatchObject([{ records: 2 }]);
  expect(ownerOf(node, "/released")).toBeNull();
});

test("sums a topic's segments, including sealed ones", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const shape = { minSegments: 1, maxSegments: 4 };
  await settled(node.topics.create({ name: "/topic", contentType: "text/plain", retention: undefined, shape }));
  await append(node, "segment 0 of /topic", "a");
  await settled(node.topics.reshape("/topic", [0]));
  await group.clock.advance(1000);
  await append(node, "segment 2 of /topic", "b");
  const lastWriteAtMs = await node.engine.timestampAt(entryOf(node, "segment 2 of /topic"), 0);
  expect(await itemsOf(group, node)).toMatchObject([{ kind: "elastic", name: "/topic", partitions: 2, records: 2, lastWriteAtMs }]);
});

test("reports no count for a stream whose owner cannot be reached, and still counts the others", async () => {
  using group = new NodeGroup();
  const [first, second] = [await group.start(1), await group.start(2)];
  await create(first, "/here", ["a"]);
  await create(second, "/there", ["a"]);
  expect(await itemsOf(group, first)).toMatchObject([
    { name: "/here", records: 1 },
    { name: "/there", records: null, lastWriteAtMs: null },
  ]);
});

test("a size includes records that are not uploaded, and shrinks with a trim", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/empty");
  await create(node, "/sized", ["a".repeat(1000)]);
  await append(node, "/sized", "b".repeat(1000));
  const sizes = async () => (await itemsOf(group, node)).map((item) => ("bytes" in item ? Math.floor((item.bytes ?? -1) / 1000) : null));
  expect(await sizes()).toEqual([0, 2]);
  await settled(node.streams.trim("/sized", 2n));
  expect(await sizes()).toEqual([0, 0]);
});

test("the count of users' streams leaves out segments, hidden streams and deleted ones", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  for (const name of ["/kept", "/deleted", "/grown"]) await create(node, name);
  await settled(node.groups.commit("readers", [{ unit: "/kept", streamId: null, position: 0, metadata: null }], null));
  expect(node.metadata.view.listedStreamCount).toBe(3);
  await settled(node.streams.delete("/deleted"));
  await settled(node.topics.changeStream(entryOf(node, "/grown").streamId, { kind: "grow", partitions: 4 }));
  expect(node.metadata.view.listedStreamCount).toBe(1);
});

test("the streams with the output of jobs have a count of their own", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  const output = outputName("/jobs", 100, { segmentId: 0, offset: 7, timestampMs: 1_790_000_000_000 });
  const lookalike = outputName("/games", 100, { segmentId: 0, offset: 7, timestampMs: 1_790_000_000_000 });
  const request = { ...STATE_STREAM, contentType: "application/json", ttlSeconds: 86_400n, records: [] };
  await settled(node.streams.create({ ...request, name: output, isInternal: true }));
  await settled(node.streams.create({ ...request, name: lookalike }));
  const { view } = node.metadata;
  expect([view.listedStreamCount, view.jobOutputCount]).toEqual([2, 1]);
  await settled(node.streams.delete(output));
  expect([view.listedStreamCount, view.jobOutputCount]).toEqual([1, 0]);
});
