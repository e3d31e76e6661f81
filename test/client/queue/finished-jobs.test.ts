/** `PicoQueue.finishedJobs`. The tests of the command line have the rules of the filters. */
import { afterAll, expect, test } from "bun:test";
import { PermanentError, PicoClient, type SkippedJobs } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const HOUR_MS = 3_600_000;
const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

test("a search finds this queue's jobs as they were sent, with their outcomes and results", async () => {
  const orders = client.queue("orders");
  const refunds = client.queue("refunds");
  for (const queue of [orders, refunds]) await queue.create({ finishedJobs: "/finished" });
  const body = '{"order":9007199254740993}';
  const paid = await orders.send(Buffer.from(body), { id: "order-8", key: "anna", output: true });
  const declined = await orders.send({ order: 7 }, { id: "order-7" });
  await orders.send("x".repeat(1_100_000));
  await refunds.send({ order: 7 }, { id: "order-7" });
  const handler = (job) => (job.id === "order-7" ? Promise.reject(new PermanentError("declined")) : "paid");
  for (const queue of [orders, refunds]) await queue.work(handler, { untilEmpty: true, onError() {} });
  const skipped: SkippedJobs[] = [];
  const find = (options) => Array.fromAsync(orders.finishedJobs({ ...options, onSkipped: (each) => skipped.push(each) }));
  await eventually("the ends are appended", async () => (await find({ pageSize: 1 })).length === 3);

  const [job] = await find({ id: "order-8", since: new Date(Date.now() - HOUR_MS) });
  expect(job).toMatchObject({ ref: paid, firstRef: paid, id: "order-8", outcome: "succeeded", attempts: 1, error: null, result: "paid" });
  expect(job.message.text()).toBe(body);
  expect(skipped).toEqual([]);

  expect(await find({ where: ".order = 7" })).toMatchObject([{ ref: declined, outcome: "dead", error: expect.stringMatching(/declined/) }]);
  expect(skipped).toMatchObject([{ state: "done", count: 1 }]);
  expect((await find({})).filter(({ message }) => message === null)).toHaveLength(1);
  expect(await find({ text: "succeeded" })).toEqual([]);
  expect(await find({ since: Date.now() + HOUR_MS })).toEqual([]);
});

test("a search that cannot work names the remedy", async () => {
  const queue = client.queue("plain");
  await queue.create({ keepFinishedMs: 0 });
  await expect(queue.finishedJobs({ id: "a" }).next()).rejects.toThrow("pico queue set plain --finished-jobs /plain/finished");
  await expect(queue.jobs({ state: "done", id: "a" }).next()).rejects.toThrow("finishedJobs()");
  await expect(queue.finishedJobs({ id: undefined }).next()).rejects.toThrow("the filter id is undefined");
  await expect(queue.finishedJobs({ since: "1h" }).next()).rejects.toThrow("pass a Date");
});
