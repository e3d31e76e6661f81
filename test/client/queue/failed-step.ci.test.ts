/** Which step a worker names when an attempt fails. */
import { describe, expect, test } from "bun:test";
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

describe("a dead letter", () => {
  const refundAnd = (toError) => (job) =>
    job.step("ship", refuse).catch((error) => job.step("refund", ignore).then(() => Promise.reject(toError(error))));
  const FINAL_NOTE =
    /^[^\n]*refused\nThe failure of the step "ship" is final.*rerun this job from the earliest step that it has compensated/;

  test.each([
    ["is thrown again", (error) => error],
    ["is the cause of another error", (cause) => new PermanentError("refunded", { cause })],
  ])("says that a failure is final if it %s after a refund, also after a redrive", async (_how, toError) => {
    await using scene = await Scene.withJob();
    for (let round = 0; round < 2; round++) {
      expect(await scene.deliver(refundAnd(toError))).toBe("dead");
      expect(await scene.job.describe()).toMatchObject({ failedStep: "ship", error: expect.stringMatching(FINAL_NOTE) });
      await scene.job.retry();
    }
  });

  test("keeps that note beside a long message", async () => {
    await using scene = await Scene.withJob();
    await scene.deliver(refundAnd((cause) => new PermanentError("x".repeat(5000), { cause })));
    expect((await scene.job.describe()).error).toMatch(/is final.*or else from that step/);
  });

  test("has no such note if a redrive runs the step again", async () => {
    await using scene = await Scene.withJob();
    expect(await scene.deliver((job) => job.step("ship", refuse))).toBe("dead");
    expect((await scene.job.describe()).error).not.toContain("final");
  });
});
