/** A child whose work has succeeded never looks like a failure to its parent. */
import { expect, test } from "bun:test";
import { CallScene, jobsOf } from "./call-scene.ts";

test.each([
  ["call", (job, queue) => job.call("pay", queue, 7)],
  ["callEach", (job, queue) => job.callEach("pay", queue, jobsOf(7)).then(([end]) => Promise.reject(end.reason))],
])("no catch around %s sees a result that could not be stored, and the error's advice pays once", async (_, pay) => {
  await using scene = await CallScene.withParent();
  const handler = async (job) => {
    await pay(job, scene.children).catch(() => job.step("release", scene.does("release")));
    await job.step("ship", scene.does("ship"));
  };
  await scene.deliver(handler);
  await scene.runChildren(() => new Map([["id", 1]]));
  expect(await scene.deliver(handler)).toBe("dead");
  expect((await scene.job.describe()).error).toMatch(/do not rerun this job from that call.*cannot serialize/);
  await scene.job.redrive();
  expect(await scene.deliver(handler)).toBe("dead");
  expect(scene.ran).toEqual([]);

  await scene.job.redrive();
  await scene.deliver((job) => job.step("ship", scene.does("ship")));
  expect([scene.ran, await scene.waitingChildren()]).toEqual([["ship"], []]);
});

test("a result is stored without the functions among its members", async () => {
  class Result {
    readonly rows = [{ id: 1 }];
    readonly _parsers = [Number];
    readonly _types = { parse: Number };
  }
  await using scene = await CallScene.withParent();
  const handler = (job) => job.call("pay", scene.children, 7);
  await scene.deliver(handler);
  await scene.runChildren(() => new Result());
  await scene.deliver(handler);
  expect(await scene.job.result()).toEqual({ rows: [{ id: 1 }], _parsers: [null], _types: {} });
});
