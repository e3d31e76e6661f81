import { beforeEach, expect, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { CommittedReads } from "../../../../src/services/streams/service/committed-reads.ts";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { bodiesOf, record, TestNode } from "../../../support/test-node.ts";

let node: TestNode;
/** Reads on a node that owns no streams. */
let committed: CommittedReads;

beforeEach(async () => {
  node = await new TestNode().start(1);
  const { metadata, engine } = node.successor();
  committed = new CommittedReads(metadata, engine);
});

function read(name: string, from: number | "start" | "tail" = "start", recordsMax = 0) {
  return committed.read({ name, from, recordsMax, bytesMax: 64 * 1024 });
}

async function bodies(name: string): Promise<string[]> {
  return bodiesOf(await read(name));
}

test("returns uploaded records, but not those that are only in the owner's WAL", async () => {
  await node.create("/a");
  for (const body of ["a", "b", "c"]) await node.append("/a", body);
  expect(await committed.head("/a")).toMatchObject({ name: "/a", startOffset: 0, nextOffset: 0, isClosed: false });
  expect(await read("/a")).toMatchObject({ from: 0, next: 0, isUpToDate: true, isEnd: false });
  await node.engine.uploadNow();
  await node.append("/a", "d");
  expect(await bodies("/a")).toEqual(["a", "b", "c"]);
  expect(await read("/a", 0, 2)).toMatchObject({ from: 0, next: 2, isUpToDate: false, info: { nextOffset: 3 } });
  expect(await read("/a", "tail")).toMatchObject({ from: 3, next: 3, isUpToDate: true });
  expect(await codeOf(() => read("/a", 4))).toBe("unavailable");
  await node.engine.uploadNow();
  expect(await bodies("/a")).toEqual(["a", "b", "c", "d"]);
});

test("a node that may have been fenced returns no records, because an erasure would not have waited for it", async () => {
  await node.create("/a");
  await node.append("/a", "a");
  await node.engine.uploadNow();
  const gate = { isOpen: false, whenOpen: () => Promise.reject(unavailable("no evidence")) };
  committed = new CommittedReads(node.metadata, node.engine, gate);
  expect(await codeOf(() => read("/a"))).toBe("unavailable");
  gate.whenOpen = () => Promise.resolve();
  expect(await bodies("/a")).toEqual(["a"]);
});

test("a close is visible once it is uploaded", async () => {
  await node.create("/a");
  await node.append("/a", "last", { close: true });
  expect(await read("/a")).toMatchObject({ isUpToDate: true, isEnd: false, info: { isClosed: false } });
  await node.engine.uploadNow();
  expect(await read("/a")).toMatchObject({ isEnd: true, info: { isClosed: true } });
  expect(await read("/a", 0, 1)).toMatchObject({ next: 1, isEnd: true });
});

test("a stream created as closed appears closed once that is uploaded", async () => {
  await node.create("/source");
  await node.append("/source", "abc");
  await node.engine.uploadNow();
  const partial = { sourceName: "/source", offset: 0, subOffset: 2 };
  const whole = { sourceName: "/source", offset: 1, subOffset: 0 };
  await node.create("/full", { isClosed: true, records: [record("a")] });
  await node.create("/empty", { isClosed: true });
  await node.create("/partial", { isClosed: true, contentType: null, fork: partial });
  await node.create("/whole", { isClosed: true, contentType: null, fork: whole });
  const names = ["/full", "/empty", "/partial", "/whole"];
  for (const name of names) expect(await read(name)).toMatchObject({ isUpToDate: true, isEnd: false, info: { isClosed: false } });
  await node.engine.uploadNow();
  for (const name of names) expect(await read(name)).toMatchObject({ isEnd: true, info: { isClosed: true } });
  expect(await Promise.all(names.map(bodies))).toEqual([["a"], [], ["ab"], ["abc"]]);
});

test("a fork returns only the uploaded records of its source, even if the source is trimmed past them", async () => {
  await node.create("/source");
  await node.append("/source", "a");
  await node.engine.uploadNow();
  await node.append("/source", "b");
  const fork = (offset: number) => ({ contentType: null, fork: { sourceName: "/source", offset, subOffset: 0 } });
  await node.create("/fork", fork(2));
  await node.create("/twig", { contentType: null, fork: { sourceName: "/fork", offset: 2, subOffset: 0 } });
  const expectUploaded = async () => {
    for (const name of ["/fork", "/twig"]) {
      expect(await bodies(name)).toEqual(["a"]);
      expect((await committed.head(name)).nextOffset).toBe(1);
    }
  };
  await expectUploaded();
  await node.streams.trim("/source", 2n);
  await expectUploaded();
  await node.append("/fork", "c", { close: true });
  await node.engine.uploadNow();
  expect(await bodies("/fork")).toEqual(["a", "b", "c"]);
  expect(await read("/twig")).toMatchObject({ next: 2, isUpToDate: true, isEnd: false });
});

test("returns nothing below the trim point, even if that is above the committed tail", async () => {
  await node.create("/a");
  for (const body of ["a", "b", "c"]) await node.append("/a", body);
  await node.engine.uploadNow();
  await node.append("/a", "d");
  await node.streams.trim("/a", 2n);
  expect(await bodies("/a")).toEqual(["c"]);
  expect(await codeOf(() => read("/a", 1))).toBe("offset_gone");
  await node.streams.trim("/a", 4n);
  expect(await read("/a")).toMatchObject({ from: 4, next: 4, isUpToDate: true });
});

test("a deleted or unknown stream is not_found, or gone while a fork needs it", async () => {
  expect(await codeOf(() => read("/nowhere"))).toBe("not_found");
  await node.create("/a");
  await node.create("/fork", { contentType: null, fork: { sourceName: "/a", offset: 0, subOffset: 0 } });
  await node.streams.delete("/a");
  expect(await codeOf(() => committed.head("/a"))).toBe("gone");
  await node.streams.delete("/fork");
  expect(await codeOf(() => committed.head("/fork"))).toBe("not_found");
});

test("a name that another node deleted and recreated resolves to the new stream", async () => {
  await node.create("/a");
  await node.create("/fork", { contentType: null, fork: { sourceName: "/a", offset: 0, subOffset: 0 } });
  await node.streams.delete("/a");
  const { metadata } = node;
  metadata.catchUp = async () => {
    await node.streams.delete("/fork");
    await node.create("/a", { contentType: "text/html" });
  };
  expect((await new CommittedReads(metadata, node.engine).head("/a")).settings.contentType).toBe("text/html");
});

test("a fixed expiry time follows the database's clock, and only while that is steady", async () => {
  const clock = new ManualClock();
  node = await new TestNode({ clock }).start(1);
  committed = new CommittedReads(node.metadata, node.engine);
  await node.create("/a", { expiresAtMs: clock.nowMs() + 1000 });
  node.metadata.databaseOffsetMs = 999;
  expect((await committed.head("/a")).nextOffset).toBe(0);
  node.metadata.databaseOffsetMs = 1000;
  expect(await codeOf(() => committed.head("/a"))).toBe("not_found");
  node.metadata.isDatabaseClockSteady = false;
  expect((await committed.head("/a")).nextOffset).toBe(0);
});
