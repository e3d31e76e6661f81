import { expect, test } from "bun:test";
import type { PageSlice } from "../../../src/engine/read/page-builder.ts";
import { KeptPages } from "../../../src/engine/read/page-cache.ts";
import { encodeRecordBatch } from "../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../src/lib/limits.ts";
import { encodePicoJsonPage } from "../../../src/protocol/codec/page-encoding.ts";
import { runAtOnce } from "../../../src/protocol/codec/work-queue.ts";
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

/** A small record somewhere in a large buffer. */
function sliceOf(buffer: ArrayBuffer, start = 0): PageSlice {
  const out = new ByteWriter();
  encodeRecordBatch(out, 0, 0, [record("x")]);
  new Uint8Array(buffer).set(out.copy(), start);
  return { batch: new RecordBatchView(new Uint8Array(buffer, start)), from: 0, to: 1 };
}

test("pages beyond the limit go, the oldest first", () => {
  const kept = new KeptPages(11_000);
  const list = holders(5);
  for (const holder of list) kept.add(holder, [], 3000);
  expect(releasedOf(list)).toEqual([1, 1, 0, 0, 0]);
});

test("a page larger than the limit is let go at once, and no other for it", () => {
  const kept = new KeptPages(10_000);
  const list = holders(3);
  for (const [at, sizeBytes] of [100, 20_000, 100].entries()) kept.add(list[at] as Holder, [], sizeBytes);
  expect(releasedOf(list)).toEqual([0, 1, 0]);
});

test("many small pages are bounded too", () => {
  const kept = new KeptPages(100_000);
  const list = holders(10_000);
  for (const holder of list) kept.add(holder, [], 0);
  const keptCount = list.filter(({ releaseCount }) => releaseCount === 0).length;
  expect(keptCount).toBeGreaterThan(100);
  expect(keptCount).toBeLessThan(200);
  expect(kept.sizeBytes).toBeLessThanOrEqual(100_000);
});

test("a page counts with each buffer that it lies in, once", () => {
  const kept = new KeptPages();
  const [first, second] = [new ArrayBuffer(MIB), new ArrayBuffer(2 * MIB)];
  kept.add(new Holder(), [sliceOf(first), sliceOf(first, KIB), sliceOf(second, KIB)], 3);
  expect(kept.sizeBytes).toBeGreaterThanOrEqual(3 * MIB);
  expect(kept.sizeBytes).toBeLessThan(3 * MIB + KIB);
});

test("a page takes the place of its holder's last one, and what a holder lets go of counts no more", () => {
  const kept = new KeptPages();
  const holder = new Holder();
  for (let count = 0; count < 100; count++) kept.add(holder, [sliceOf(new ArrayBuffer(MIB))], 0);
  expect(kept.sizeBytes).toBeLessThan(MIB + KIB);
  expect(holder.releaseCount).toBe(0);
  kept.remove(holder);
  kept.remove(holder);
  expect(kept.sizeBytes).toBe(0);
});

test("readers of slow streams beside large appends keep a bounded number of WAL segments in memory", async () => {
  const node = await new TestNode().start(1);
  const { keptPages } = node.engine;
  const names = Array.from({ length: 12 }, (_, at) => `/slow/${at}`);
  for (const name of ["/busy", ...names]) await node.create(name);
  for (const [at, name] of [...names, ...names].entries()) {
    const isAgain = at >= names.length;
    await Promise.all([node.append("/busy", "x".repeat(4 * MIB)), node.append(name, "a")]);
    const request = { name, from: isAgain ? 1 : 0, recordsMax: 0, bytesMax: 64 * KIB };
    const page = await node.streams.read(request);
    expect(page.slices.map(({ batch }) => batch.bytes.length > 4 * MIB)).toEqual([true]);
    expect(await node.streams.read(request)).toBe(page);
    expect(keptPages.sizeBytes).toBeGreaterThan(Math.min(at + 1, 7) * 4 * MIB);
    expect(keptPages.sizeBytes).toBeLessThanOrEqual(keptPages.sizeBytesMax);
  }
  for (const name of names) await node.streams.delete(name);
  expect(keptPages.sizeBytes).toBe(0);
  node.kill();
});

const HEADERS = Array.from({ length: 256 }, () => ({ name: "", value: null }));

test.each([
  ["small records", Array.from({ length: 65_536 }, () => record("x"))],
  ["empty headers", Array.from({ length: 250 }, () => ({ ...record("x"), headers: HEADERS }))],
])("a page of %s counts with all that JSON puts around them", async (_, records) => {
  const node = await new TestNode().start(1);
  await node.create("/a");
  await node.append("/a", "", { records });
  const page = await node.streams.read({ name: "/a", from: 0, recordsMax: 0, bytesMax: 64 * KIB });
  expect(page.next).toBe(records.length);
  expect(node.engine.keptPages.sizeBytes).toBeGreaterThanOrEqual(runAtOnce(encodePicoJsonPage(page)).length);
  node.kill();
});
