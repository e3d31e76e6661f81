/** `PicoQueue.job({ id })`. The server's tests have the rules of which job has an id. */
import { afterAll, expect, test } from "bun:test";
import { z } from "zod";
import { defineQueue, PermanentError, PicoClient } from "../../../src/client/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryNode } from "../../support/memory-node.ts";

const HOUR_MS = 3_600_000;
const id = "order 7&id=é+/#";
const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

test("each method of a typed handle reaches the job that has the id", async () => {
  const queue = defineQueue(client, "typed", { body: z.number(), result: z.string().nullable(), signals: { approval: z.string() } });
  await queue.create();
  const ref = await queue.send(7, { id, delayMs: HOUR_MS });
  const job = queue.job({ id });
  expect([await job.describe(), await job.describe({ latest: true })]).toMatchObject([{ ref, state: "delayed" }, { ref }]);
  expect(await job.outputStream()).toBe(await queue.job(ref).outputStream());
  expect(await job.signal("approval", "yes")).toBe(true);
  expect(await job.steps()).toMatchObject([{ name: "approval" }]);
  expect(await job.retry()).toBe(true);
  await queue.work((message) => message.waitFor("approval", HOUR_MS), { untilEmpty: true });
  expect([await job.result(), await job.result({ onProgress() {} })]).toEqual(["yes", "yes"]);
});

test("an id leads to a dead job, and follows its redrive and its rerun", async () => {
  const queue = client.queue("dying");
  await queue.create();
  await queue.send(7, { id });
  const decline = () => queue.work(() => Promise.reject(new PermanentError("declined")), { untilEmpty: true, onError() {} });
  const job = queue.job({ id });
  await decline();
  expect(await job.redrive()).toMatchObject({ redriven: 1 });
  await decline();
  const ref = await job.rerun();
  expect(await job.describe()).toMatchObject({ ref, state: "ready" });
});

test("without a job, cancel returns false, and the other methods throw", async () => {
  const queue = client.queue("empty");
  await queue.create();
  const job = queue.job({ id: "order-8" });
  expect(await job.cancel()).toBe(false);
  const missing = { code: "not_found", message: expect.stringContaining('no job has the id "order-8"') };
  for (const method of ["describe", "retry", "redrive", "rerun", "result", "steps", "outputStream"]) {
    await expect(job[method]()).rejects.toMatchObject(missing);
  }
  for (const method of ["signal", "timeOut"]) await expect(job[method]("approval")).rejects.toMatchObject(missing);
  await expect(queue.job({ id: "0b1f6c1e-7a52-4c3e-9d41-5f2a8c7e6b10" }).describe()).rejects.toThrow(
    "SQS MessageId, search with jobs({ id })",
  );
});

test("a cancel that is repeated after a lost response leaves the next job with that id alone", async () => {
  const queue = client.queue("repeated");
  await queue.create();
  await queue.send("first", { id });
  let successor: string | undefined;
  const losesFirstCancel = async (url, request) => {
    const response = await fetch(url, request);
    if (request.method !== "DELETE" || successor !== undefined) return response;
    successor = await queue.send("second", { id });
    throw new Error("the connection was reset");
  };
  await new PicoClient({ url: node.pico, seams: { fetch: losesFirstCancel } }).queue("repeated").job({ id }).cancel();
  expect(await queue.job({ id }).describe()).toMatchObject({ ref: successor, state: "ready" });
});

test.each(["cancelled", "succeeded"])("a cancel whose response is lost tells whether it came in time: %s", async (outcome) => {
  const queue = client.queue(`lost-${outcome}`);
  await queue.create();
  await queue.send("first", { id });
  if (outcome === "succeeded") await queue.work(() => {}, { untilEmpty: true });
  let isLost = false;
  const losesFirstCancel = async (url, request) => {
    const response = await fetch(url, request);
    if (request.method !== "DELETE" || isLost) return response;
    isLost = true;
    throw new Error("the connection was reset");
  };
  const job = new PicoClient({ url: node.pico, seams: { fetch: losesFirstCancel } }).queue(queue.name).job({ id });
  expect(await job.cancel()).toBe(outcome === "cancelled");
});

test.each(["signal", "timeOut"])("%s does not report as too late what has ended the job before its response was lost", async (method) => {
  const queue = client.queue(`ended-by-${method}`);
  await queue.create();
  const ref = await queue.send("first", { id });
  const work = () => queue.work((message) => message.waitFor("approval", HOUR_MS), { untilIdle: true });
  await work();
  let isLost = false;
  const losesFirstResponse = async (url, request) => {
    const response = await fetch(url, request);
    if (request.method !== "POST" || isLost) return response;
    isLost = true;
    await work();
    throw new Error("the connection was reset");
  };
  const job = new PicoClient({ url: node.pico, seams: { fetch: losesFirstResponse } }).queue(queue.name).job({ id });
  await expect(job[method]("approval")).rejects.toMatchObject({ code: "unknown_outcome", isOutcomeUnknown: true });
  expect(await queue.job(ref).describe()).toMatchObject({ outcome: "succeeded" });
  expect(await job[method]("approval")).toBe(false);
});

test("result outlasts an outage that begins before it has looked up the id", async () => {
  const queue = client.queue("outage");
  await queue.create();
  await queue.send("first", { id, output: true });
  await queue.work(() => "done", { untilEmpty: true });
  const clock = new ManualClock();
  let isReached = false;
  const failsForFiveMinutes = async (url, request) => {
    if (clock.monotonicMs() < 300_000) throw new Error("the connection was reset");
    isReached = true;
    return fetch(url, request);
  };
  const result = new PicoClient({ url: node.pico, seams: { fetch: failsForFiveMinutes, clock } }).queue(queue.name).job({ id }).result();
  while (!isReached && Bun.peek.status(result) === "pending") await clock.advance(1000);
  expect(await result).toBe("done");
});

test("mistakes name their remedy", () => {
  const queue = client.queue("mistakes");
  expect(() => queue.job("order-7")).toThrow("for an id, pass { id }");
  for (const value of [undefined, 7, ""]) expect(() => queue.job({ id: value })).toThrow("pass the string that the job was sent with");
  expect(() => queue.job({ id: "\ud83d" })).toThrow("the id has an unpaired surrogate");
  expect(() => queue.job({ id, key: "anna" })).toThrow("key");
});
