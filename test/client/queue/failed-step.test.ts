/** Which step a worker names when an attempt fails. */
import { expect, test } from "bun:test";
import { PermanentError } from "../../../src/client/index.ts";
import { DAY_MS, fail, Scene } from "./step-scene.ts";

const ignore = () => {};
const refuse = () => Promise.reject(new PermanentError("refused"));

test.each([
  ["a step that throws", "b", (job) => job.step("a", ignore).then(() => job.step("b", fail))],
  ["a permanent error", "a", (job) => job.step("a", refuse)],
  ["a step within a step", "inner", (job) => job.step("outer", () => job.step("inner", fail))],
  ["an error that the handler replaces", "a", (job) => job.step("a", fail).catch(refuse)],
  ["a step within two steps", "c", (job) => job.step("a", () => job.step("b", () => job.step("c", fail)))],
  ["an error that an outer step replaces", "outer", (job) => job.step("outer", () => job.step("inner", fail).catch(refuse))],
  [
    "a failure that is thrown again after a refund",
    "a",
    (job) => job.step("a", fail).catch((error) => job.step("b", ignore).then(() => Promise.reject(error))),
  ],
  ["a failure beside a wait", "a", (job) => Promise.all([job.waitFor("go", DAY_MS), job.step("a", fail)])],
  ["a name that is used twice", "a", (job) => job.step("a", ignore).then(() => job.step("a", ignore))],
  ["an invalid name", undefined, (job) => job.step("", ignore)],
  ["an error after a failure was handled", undefined, (job) => job.step("a", fail).catch(() => job.step("b", ignore).then(fail))],
])("after %s, the failed step is %p", async (_case, expected, handler) => {
  await using scene = await Scene.withJob({ attemptsMax: 1 });
  expect(await scene.deliver(handler)).toBe("dead");
  const [letter] = await Array.fromAsync(scene.queue.deadLetters());
  expect([(await scene.job.describe()).failedStep, letter.failedStep]).toEqual([expected, expected]);
});

test("a timeout names the innermost step that was running", async () => {
  await using scene = await Scene.withJob();
  const timeoutMs = 123_456;
  const hang = () => new Promise(() => scene.longTimers.get(timeoutMs)());
  await scene.deliver((job) => job.step("outer", () => job.step("inner", hang)), { timeoutMs });
  expect(await scene.job.describe()).toMatchObject({ attempts: 1, error: "the handler timed out after 123456 ms", failedStep: "inner" });
  expect(await scene.records()).toEqual([]);
});
