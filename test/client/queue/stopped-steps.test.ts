/** Neither a worker's stop nor the abort of `job.signal` is the failure of a step, whichever way it reaches the step. */
import { expect, test } from "bun:test";
import { setTimeout as pause } from "node:timers/promises";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const saga = (scene, ship) => (job) => ship(job).catch(() => job.step("refund", scene.does("refund")));

function hangUntilStopped(stop, signal) {
  const hanging = pause(DAY_MS, null, { signal });
  stop.abort();
  return hanging;
}

test.each([
  ["before a step that has its signal", (job, stop) => stop.abort() ?? job.step("ship", fail, { signal: stop.signal })],
  ["during a step that has its signal", (job, stop) => job.step("ship", () => stop.abort() ?? fail(), { signal: stop.signal })],
  [
    "during a step whose signal includes it",
    (job, stop) => {
      const signal = AbortSignal.any([stop.signal, new AbortController().signal]);
      return job.step("ship", () => hangUntilStopped(stop, signal), { signal });
    },
  ],
  ["during a step whose function obeys it", (job, stop) => job.step("ship", () => hangUntilStopped(stop, stop.signal))],
])("a worker's stop %s hands the job to the next worker", async (_when, ship) => {
  await using scene = await Scene.withJob({ attemptsMax: 1 });
  const stop = new AbortController();
  const onError = (error) => scene.errors.push(error.message);
  const stopsAtShipping = saga(scene, (job) => ship(job, stop));
  await scene.queue.work(stopsAtShipping, { concurrency: 1, signal: stop.signal, onError });
  expect([await scene.records(), scene.errors]).toEqual([[], []]);
  const ships = saga(scene, (job) => job.step("ship", scene.does("ship")));
  expect([await scene.deliver(ships), scene.ran]).toEqual(["succeeded", ["ship"]]);
});

test("a timeout stores no failure for a step that has job.signal", async () => {
  await using scene = await Scene.withJob();
  const timeoutMs = 123_456;
  const hang = ({ signal }) => hangUntilStopped({ abort: scene.longTimers.get(timeoutMs) }, signal);
  const handler = saga(scene, (job) => job.step("ship", () => hang(job), { signal: job.signal }));
  expect([await scene.deliver(handler, { timeoutMs }), scene.ran, await scene.records()]).toEqual(["ready", [], []]);
});

test("a step that has job.signal is not retried after it has lost a race", async () => {
  await using scene = await Scene.withJob();
  const handler = async (job) => {
    const ship = () => (job.attempt === 1 ? fail() : scene.does("ship")());
    await Promise.race([job.step("ship", ship, { backoffMs: 10_000, signal: job.signal }), job.sleep("deadline", 2000)]);
    await job.step("refund", scene.does("refund"));
    await job.sleep("survey", DAY_MS);
  };
  await scene.deliver(handler);
  await scene.cluster.clock.advance(20_000);
  expect([await scene.deliver(handler), scene.ran]).toEqual(["delayed", ["refund"]]);
});
