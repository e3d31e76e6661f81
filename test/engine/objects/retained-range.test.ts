import { expect, test } from "bun:test";
import { OFFSET_MAX } from "../../../src/domain/limits.ts";
import { retainedRangeOf } from "../../../src/engine/objects/retained-range.ts";
import { MergeBench } from "../merging/merge-fixture.ts";

const ALL_FROM = (start: number) => ({ start, end: OFFSET_MAX });

test("a stream retains the records from its trim point, and an unknown stream has no range", async () => {
  const bench = new MergeBench();
  const streamId = await bench.create();
  const retained = () => retainedRangeOf(bench.metadata.view, streamId);
  expect(retained()).toEqual(ALL_FROM(0));
  await bench.trim(streamId, 7);
  expect(retained()).toEqual(ALL_FROM(7));
  await bench.delete(streamId);
  expect(retained()).toBeNull();
});

test("a source retains the records that its forks read, even if it is trimmed further", async () => {
  const bench = new MergeBench();
  const source = await bench.create();
  await bench.trim(source, 3);
  const fork = await bench.create(source, 10);
  const retained = () => retainedRangeOf(bench.metadata.view, source);
  await bench.trim(source, 20);
  expect(retained()).toEqual(ALL_FROM(3));
  await bench.trim(fork, 5);
  expect(retained()).toEqual(ALL_FROM(5));
  await bench.trim(fork, 10);
  expect(retained()).toEqual(ALL_FROM(20));
});

test("a deleted source retains nothing from the highest fork offset on, and only its tail state if no fork reads it", async () => {
  const bench = new MergeBench();
  const source = await bench.create();
  const [low, high] = [await bench.create(source, 4), await bench.create(source, 9)];
  await bench.delete(source);
  const retained = () => retainedRangeOf(bench.metadata.view, source);
  expect(retained()).toEqual({ start: 0, end: 9 });
  await bench.trim(high, 9);
  expect(retained()).toEqual({ start: 0, end: 4 });
  await bench.trim(low, 6);
  expect(retained()).toEqual({ start: 0, end: 0 });
  await bench.delete(low);
  await bench.delete(high);
  expect(retained()).toBeNull();
});

test("forks of forks retain source records up to the lowest fork offset on their path, even through deleted forks", async () => {
  const bench = new MergeBench();
  const source = await bench.create();
  const middle = await bench.create(source, 10);
  const [short, long] = [await bench.create(middle, 6), await bench.create(middle, 30)];
  await bench.trim(source, 50);
  await bench.trim(middle, 8);
  const retained = (streamId: number) => retainedRangeOf(bench.metadata.view, streamId);
  expect(retained(source)).toEqual(ALL_FROM(0));
  await bench.delete(middle);
  await bench.delete(source);
  expect(retained(source)).toEqual({ start: 0, end: 10 });
  expect(retained(middle)).toEqual({ start: 0, end: 30 });
  await bench.trim(long, 12);
  expect(retained(source)).toEqual({ start: 0, end: 6 });
  expect(retained(middle)).toEqual({ start: 0, end: 30 });
  await bench.trim(short, 2);
  expect(retained(source)).toEqual({ start: 2, end: 6 });
});

test("a chain of thousands of forks does not overflow the stack", async () => {
  const bench = new MergeBench();
  const source = await bench.create();
  let last = source;
  for (let i = 0; i < 4000; i++) last = await bench.create(last, 4001 - i);
  await bench.trim(source, 100_000);
  expect(retainedRangeOf(bench.metadata.view, source)).toEqual(ALL_FROM(0));
});
