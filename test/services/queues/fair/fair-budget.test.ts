import { expect, mock, test } from "bun:test";
import { FairBudget } from "../../../../src/services/queues/fair/fair-budget.ts";

const newQueue = () => ({ react: mock() });

test("a queue that is alone may use nine tenths of the entries, and leaves them to the next when it ends", () => {
  const budget = new FairBudget(1000);
  const first = newQueue();
  const second = newQueue();
  budget.setUse(first, { size: 899, isBehind: true });
  expect(budget.hasRoom(first)).toBe(true);
  budget.setUse(first, { size: 900, isBehind: true });
  expect([budget.hasRoom(first), budget.hasRoom(second)]).toEqual([false, false]);
  budget.remove(first);
  expect(budget.hasRoom(second)).toBe(true);
});

test("room that comes free goes to the queue that is behind with less than its share", () => {
  const budget = new FairBudget(1000);
  const large = newQueue();
  const small = newQueue();
  budget.setUse(large, { size: 700, isBehind: true });
  budget.setUse(small, { size: 100, isBehind: true });
  expect([budget.hasRoom(large), budget.hasRoom(small)]).toEqual([false, true]);
  budget.setUse(small, { size: 100, isBehind: false });
  expect(budget.hasRoom(large)).toBe(true);
});

test("there is no room during a load, and the queues are told when it has ended, even by failing", async () => {
  const budget = new FairBudget(1000);
  const queue = newQueue();
  budget.setUse(queue, { size: 1, isBehind: true });
  const load = Promise.withResolvers();
  const loaded = budget.duringLoad(() => load.promise);
  expect(budget.hasRoom(queue)).toBe(false);
  load.reject(new Error("unreadable"));
  await expect(loaded).rejects.toThrow("unreadable");
  expect(budget.hasRoom(queue)).toBe(true);
  expect(queue.react).toHaveBeenCalledTimes(1);
});

test("the queues that are behind share one size for their caches of records", () => {
  const budget = new FairBudget(1000);
  budget.setUse(newQueue(), { size: 1, isBehind: false });
  const wholeBytes = budget.cacheBytesEach;
  const flooded = Array.from({ length: 20 }, newQueue);
  for (const queue of flooded) budget.setUse(queue, { size: 10, isBehind: true });
  expect(budget.cacheBytesEach).toBe(wholeBytes / 20);
  for (const queue of flooded) budget.remove(queue);
  expect(budget.cacheBytesEach).toBe(wholeBytes);
});

test("the minimum of each queue shrinks once the queues are far beyond the budget together", () => {
  const budget = new FairBudget(300_000);
  budget.setUse(newQueue(), { size: 359_999, isBehind: true });
  expect(budget.minimum).toBe(10_000);
  budget.setUse(newQueue(), { size: 1, isBehind: true });
  expect(budget.minimum).toBe(1000);
});
