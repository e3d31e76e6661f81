/** The steps that come with a message replace the worker's first read. */
import { expect, test } from "bun:test";
import { sleep } from "../../../src/lib/clock.ts";
import { ScriptedQueue } from "./scripted-queue.ts";

const NOW_MS = 1_000_000;
const CHARGED = { type: "step", name: "charge", value: 7, atMs: NOW_MS - 5000, seen: 0 };
const withSteps = (...steps: object[]) => ({ steps: { steps, nowMs: NOW_MS } });

/** Delivers a job whose handler pauses before each of two steps. Returns their values, and the requests for steps. */
async function runSteps(members: object, firstPauseMs: number, secondPauseMs = 0) {
  const server = new ScriptedQueue();
  const values = [];
  server.work(async (job) => {
    await sleep(server.clock, firstPauseMs);
    values.push(await job.step("charge", () => 1));
    await sleep(server.clock, secondPauseMs);
    values.push(await job.step("ship", () => 2));
  });
  await server.deliver("0.1", members);
  await server.clock.advance(1000);
  await server.stop();
  expect(server.outcomes).toEqual(["ack 0.1"]);
  return { values, requests: server.stepRequests.map(({ from, step }) => `${step?.name ?? "read"} at ${from}`), server };
}

test("delivered steps are replayed without a read, and the next step follows them with its marks", async () => {
  const { values, requests, server } = await runSteps(withSteps(CHARGED), 100);
  expect([values, requests]).toEqual([[7, 2], ["ship at 1"]]);
  expect(server.stepRequests).toMatchObject([{ step: { seen: expect.any(Number) } }]);
});

test("an empty list of steps saves the read too", async () => {
  expect((await runSteps(withSteps(), 0)).requests).toEqual(["charge at 0", "ship at 1"]);
});

test("the worker reads if the message has no steps, or arrived more than 100 ms ago", async () => {
  expect((await runSteps({}, 0)).requests).toEqual(["read at 0", "charge at 0", "ship at 1"]);
  expect((await runSteps(withSteps(), 101)).requests).toEqual(["read at 0", "charge at 0", "ship at 1"]);
});

test("delivered steps confirm the lease as of their arrival, not of their use", async () => {
  expect((await runSteps(withSteps(CHARGED), 60, 60)).requests).toEqual(["read at 1", "ship at 1"]);
});

test("a replayed sleep is measured by the time that came with the steps", async () => {
  const server = new ScriptedQueue().work((job) => job.sleep("night", 60_000), { sleepAfterMs: 0 });
  await server.deliver("0.1", withSteps({ type: "sleep", name: "night", ms: 60_000, atMs: NOW_MS - 20_000, seen: 0 }));
  await server.clock.advance(1000);
  await server.stop();
  expect(server.outcomes).toEqual([expect.stringMatching(/^snooze 0\.1 (40000|3999\d)$/)]);
  expect(server.stepRequests).toEqual([]);
});
