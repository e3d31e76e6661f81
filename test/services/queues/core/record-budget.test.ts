import { expect, test } from "bun:test";
import { RecordBudget } from "../../../../src/services/queues/core/record-budget.ts";
import { Records } from "../../../../src/services/queues/core/records.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";

function budgetOf(bytesMax) {
  const clock = new ManualClock();
  const budget = new RecordBudget(clock, bytesMax);
  const granted = new Map();
  const reserve = async (name, bytes) => {
    void Promise.resolve(budget.reserve(bytes)).then((reservation) => granted.set(name, reservation));
    await quiet();
  };
  const release = async (name) => {
    granted.get(name)[Symbol.dispose]();
    granted.delete(name);
    await quiet();
  };
  return { clock, budget, granted, reserve, release, holders: () => [...granted.keys()] };
}

test("readers wait in order, and one of any size runs alone", async () => {
  const { reserve, release, holders } = budgetOf(400);
  await reserve("first", 60);
  await reserve("huge", 500);
  await reserve("small", 10);
  expect(holders()).toEqual(["first"]);
  await release("first");
  expect(holders()).toEqual(["huge"]);
  await release("huge");
  expect(holders()).toEqual(["small"]);
});

test("a read that is smaller than its reservation lets the next one begin", async () => {
  const { reserve, granted, holders } = budgetOf(400);
  await reserve("first", 90);
  await reserve("second", 90);
  granted.get("first").noteRead(5);
  await quiet();
  expect(holders()).toEqual(["first", "second"]);
});

test("a read that hangs holds the others up only briefly, but records that have arrived count until they are released", async () => {
  const { clock, reserve, granted, holders } = budgetOf(400);
  await reserve("hanging", 90);
  await reserve("healthy", 90);
  await reserve("third", 90);
  await clock.advance(1000);
  granted.get("healthy").noteRead(90);
  await clock.advance(10_000);
  expect(holders()).toEqual(["hanging", "healthy"]);
});

test("the caches of all queues take at most a quarter, and one that ends gives its part back", () => {
  const { budget } = budgetOf(40_000);
  const ended = new AbortController();
  const records = new Records(null, budget, ended.signal);
  const remember = () => records.remember({}, { key: null, headers: [], body: new Uint8Array(4000) });
  for (let count = 0; count < 10; count++) remember();
  expect(budget.addCached(2000)).toBe(false);
  ended.abort();
  remember();
  expect(budget.addCached(10_000)).toBe(true);
});

test("large delayed jobs become entries without their bodies, and are delivered with them", async () => {
  const { budget } = budgetOf(100_000_000);
  const body = new Uint8Array(2_000_000);
  const readRange = async (_, offset) => ({ records: [{ offset, key: Uint8Array.of(offset), headers: [], body }], next: offset + 1 });
  const records = new Records({ readRange }, budget, new AbortController().signal);
  const positions = [0, 1, 2].map((offset) => ({ streamId: 1, offset }));
  const found = await records.loadForEntries(positions);
  expect([...found.values()].map((record) => `${record.key} ${record.body.length}`)).toEqual(["0 0", "1 0", "2 2000000"]);
  for (const [position, record] of found) records.remember(position, record);
  expect((await records.load([positions[0]], 1)).get(positions[0]).body).toHaveLength(2_000_000);
});

test.each([
  ["small records share one read", 10, [0]],
  ["large records are read one by one", 2_000_000, [0, 1, 2]],
])("lookups of %s", async (_, sizeBytes, expectedReads) => {
  const body = new Uint8Array(sizeBytes);
  const reads = [];
  const readRange = async (_, from, to) => {
    reads.push(from);
    const next = sizeBytes > 10 ? from + 1 : to;
    return {
      records: [0, 2].filter((offset) => offset >= from && offset < next).map((offset) => ({ offset, key: null, headers: [], body })),
      next,
    };
  };
  const records = new Records({ readRange }, budgetOf(100_000_000).budget, new AbortController().signal);
  const found = await Promise.all([2, 0, 1].map((offset) => records.loadOne({ streamId: 1, offset })));
  expect(found.map((record) => record?.offset ?? null)).toEqual([2, 0, null]);
  expect(reads).toEqual(expectedReads);
});

test("a store that hangs for long gets only a few budgets of reads, and small reads do not wait for large ones", async () => {
  const { clock, reserve, holders } = budgetOf(4_000_000);
  for (let name = 0; name < 20; name++) await reserve(name, 3_000_000);
  await clock.advance(60_000);
  await reserve("small", 1000);
  expect(holders()).toEqual([0, 1, 2, "small"]);
});
