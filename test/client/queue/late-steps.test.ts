/** A step whose function returns after its handler has timed out. */
import { expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { Scene } from "./step-scene.ts";

const TIMEOUT_MS = 123_456;

test.each([
  ["succeeds if that step is its last", [], "succeeded"],
  ["starts no further step", ["ship"], "dead"],
])("a handler whose step outlasts the timeout %s", async (_case, laterSteps, outcome) => {
  // The scene stops its worker at once. With this limit, the worker still waits for the handler.
  await using scene = await Scene.withJob({ concurrencyMax: 1, attemptsMax: 1 });
  const charge = async () => {
    scene.longTimers.get(TIMEOUT_MS)();
    await eventually(() => scene.errors.length > 0);
  };
  const handler = async (job) => {
    await job.step("charge", charge);
    for (const name of laterSteps) await job.step(name, scene.does(name));
  };
  expect(await scene.deliver(handler, { timeoutMs: TIMEOUT_MS })).toBe(outcome);
  expect([scene.ran, scene.errors[0]]).toEqual([[], expect.stringContaining("timed out")]);
});
