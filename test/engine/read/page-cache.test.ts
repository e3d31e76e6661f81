import { expect, test } from "bun:test";
import { encodePicoJsonPage } from "../../../src/api/http/codec/page-encoding.ts";
import type { PageSlice } from "../../../src/engine/read/page-builder.ts";
import { PageCache } from "../../../src/engine/read/page-cache.ts";
import { encodeRecordBatch } from "../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import { runInline } from "../../../src/lib/async/work-queue.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { record, TestNode } from "../../support/test-node.ts";

class Holder {
  releaseCount = 0;

  releasePage(): void {
    this.releaseCount += 1;
  }
}

function holders(count: number): Holder[] {
  return Array.from({ length: count }, () => new Holder());
}

const releasedOf = (list: readonly Holder[]) => list.map(({ releaseCount }) => releaseCount);

/** Builds a slice of one small record inside a large buffer. */
function sliceOf(buffer: ArrayBuffer, start = 0): PageSlice {
  const out = new ByteWriter();
  encodeRecordBatch(out, 0, 0, [record("x")]);
  new Uint8Array(buffer).set(out.copy(), start);
  return { batch: new RecordBatchView(new Uint8Array(buffer, start)), from: 0, to: 1 };
}

test("the oldest pages are evicted when the cache is over its limit", () => {
  const cache = new PageCache(11_000);
  const list = holders(5);
  for (const holder of list) cache.add(holder, [], 3000);
  expect(releasedOf(list)).toEqual([1, 1, 0, 0, 0]);
});

test("a page larger than the limit is released immediately, without evicting others", () => {
  const cache = new PageCache(10_000);
  const list = holders(3);
  for (const [at, sizeBytes] of [100, 20_000, 100].entries()) cache.add(list[at] as Holder, [], sizeBytes);
  expect(releasedOf(list)).toEqual([0, 1, 0]);
});

test("many small pages are bounded too", () => {
  const cache = new PageCache(100_000);
  const list = holders(10_000);
  for (const holder of list) cache.add(holder, [], 0);
  const cachedCount = list.filter(({ releaseCount }) => releaseCount === 0).length;
  expect(cachedCount).toBeGreaterThan(100);
  expect(cachedCount).toBeLessThan(200);
  expect(cache.sizeBytes).toBeLessThanOrEqual(100_000);
});

test("a page is charged once for each buffer that it uses", () => {
  const cache = new PageCache();
  const [first, second] = [new ArrayBuffer(MIB), new ArrayBuffer(2 * MIB)];
  cache.add(new Holder(), [sliceOf(first), sliceOf(first, KIB), sliceOf(second, KIB)], 3);
  expect(cache.sizeBytes).toBeGreaterThanOrEqual(3 * MIB);
  expect(cache.sizeBytes).toBeLessThan(3 * MIB + KIB);
});

test("a buffer that several pages share is charged once, until the last of them is removed", () => {
  const cache = new PageCache(2 * MIB);
  const [list, buffer] = [holders(3), new ArrayBuffer(MIB)];
  for (const holder of list) cache.add(holder, [sliceOf(buffer)], 0);
  expect(releasedOf(list)).toEqual([0, 0, 0]);
  for (const holder of list) {
    expect(cache.sizeBytes).toBeGreaterThan(MIB);
    cache.remove(holder);
  }
  expect(cache.sizeBytes).toBe(0);
});

test("a page replaces its holder's previous one, and a removed page no longer counts", () => {
  const cache = new PageCache();
  const holder = new Holder();
  for (let count = 0; count < 100; count++) cache.add(holder, [sliceOf(new ArrayBuffer(MIB))], 0);
  expect(cache.sizeBytes).toBeLessThan(MIB + KIB);
  expect(holder.releaseCount).toBe(0);
  cache.remove(holder);
  cache.remove(holder);
  expect(cache.sizeBytes).toBe(0);
});

test("readers of slow streams retain a bounded number of WAL segments that large appends share", async () => {
  const node = await new TestNode().start(1);
  const { pageCache } = node.engine;
  const names = Array.from({ length: 12 }, (_, at) => `/slow/${at}`);
  for (const name of ["/busy", ...names]) await node.create(name);
  for (const [at, name] of [...names, ...names].entries()) {
    const isAgain = at >= names.length;
    await Promise.all([node.append("/busy", "x".repeat(4 * MIB)), node.append(name, "a")]);
    const request = { name, from: isAgain ? 1 : 0, recordsMax: 0, bytesMax: 64 * KIB };
    const page = await node.streams.read(request);
    expect(page.slices.map(({ batch }) => batch.bytes.length > 4 * MIB)).toEqual([true]);
    expect(await node.streams.read(request)).toBe(page);
    expect(pageCache.sizeBytes).toBeGreaterThan(Math.min(at + 1, 7) * 4 * MIB);
    expect(pageCache.sizeBytes).toBeLessThanOrEqual(pageCache.sizeBytesMax);
  }
  for (const name of names) await node.streams.delete(name);
  expect(pageCache.sizeBytes).toBe(0);
  node.kill();
});

const HEADERS = Array.from({ length: 256 }, () => ({ name: "", value: null }));

test.each([
  ["small records", Array.from({ length: 65_536 }, () => record("x"))],
  ["empty headers", Array.from({ length: 250 }, () => ({ ...record("x"), headers: HEADERS }))],
])("the charge for a page of %s covers its JSON encoding", async (_, records) => {
  const node = await new TestNode().start(1);
  await node.create("/a");
  await node.append("/a", "", { records });
  const page = await node.streams.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 64 * KIB });
  expect(page.next).toBe(records.length);
  expect(node.engine.pageCache.sizeBytes).toBeGreaterThanOrEqual(runInline(encodePicoJsonPage(page)).length);
  node.kill();
});
