/** A parent whose calls are stored goes on after a rerun or a deployment. */
import { expect, test } from "bun:test";
import { JobError, PermanentError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene } from "./call-scene.ts";
import { fail } from "./step-scene.ts";

const decline = () => Promise.reject(new PermanentError("declined"));

/** Delivers the parent, or its replacement, until it no longer is ready or waits for ends that the server already has. */
async function deliverAll(scene: CallScene, handler): Promise<void> {
  await eventually(async () => {
    if ((await scene.job.describe({ latest: true })).state === "ready") await scene.deliver(handler);
    const { state } = await scene.job.describe({ latest: true });
    return state === "dead" || state === "done" || (await scene.waitingChildren()).length > 0;
  }, 50_000);
}

test.each([
  ["the id of a call", (job, queue) => job.call("charge", queue, 7, { id: `${job.firstRef} charge` })],
  ["the ids of a list", (job, queue) => job.callEach("charge", queue, [{ value: 7, id: `${job.firstRef} charge` }])],
  ["the values of a list", (job, queue) => job.callEach("charge", queue, [{ value: { once: job.firstRef }, key: job.firstRef }])],
])("reruns from a later step keep a call, although its first reference is in %s", async (_, charge) => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handlerWith = (ship) => async (job) => [await charge(job, scene.children), await job.step("ship", ship)];
  await scene.deliver(handlerWith(decline));
  await scene.runChildren(() => "paid");
  for (const ship of [decline, decline]) {
    await deliverAll(scene, handlerWith(ship));
    await scene.job.rerun({ from: "ship" });
  }
  await deliverAll(
    scene,
    handlerWith(() => "shipped"),
  );
  expect(JSON.stringify(await scene.job.result())).toMatch(/paid.*shipped/);
  expect(await scene.waitingChildren()).toEqual([]);
});

test("if a kept call has another child, the error does not advise to send it again", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handlerWith = (id) => async (job) => [await job.call("charge", scene.children, 7, { id }), await job.step("ship", decline)];
  await scene.deliver(handlerWith("a"));
  await scene.runChildren();
  await deliverAll(scene, handlerWith("a"));
  await scene.job.rerun({ from: "ship" });
  await deliverAll(scene, handlerWith("b"));
  const { error } = await scene.job.describe({ latest: true });
  expect(error).toContain("make the handler pass the same children");
  expect(error).not.toContain("rerun this job");
});

test.each([
  [1, "redrive"],
  [2, "redrive"],
  [2, "retry"],
] as const)("after %d steps are added above a call, and a %s has failed, a redrive takes the child along", async (count, method) => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handlerWith = (stepCount) => async (job) => {
    for (let at = 0; at < stepCount; at++) await job.step(`check ${at}`, () => at);
    return job.call("bill", scene.children, 7);
  };
  await scene.deliver(handlerWith(0));
  await scene.runChildren(fail);
  await deliverAll(scene, handlerWith(0));

  await scene.job[method]();
  await deliverAll(scene, handlerWith(count));
  await scene.runChildren(fail);
  await deliverAll(scene, handlerWith(count));
  expect(await scene.job.redrive()).toEqual({ redriven: 2, skipped: [] });
  await deliverAll(scene, handlerWith(count));
  await scene.runChildren();
  await deliverAll(scene, handlerWith(count));
  expect(await scene.job.result()).toBe(7);
});

test("a step that is added above a call does not undo the refund below it", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handlerWith = (isChecked) => async (job) => {
    if (isChecked) await job.step("check", () => 1);
    await job.call("bill", scene.children, 7).catch(() => job.step("refund", () => 1).then(decline));
  };
  await scene.deliver(handlerWith(false));
  await scene.runChildren(fail);
  for (const isChecked of [false, true]) {
    await deliverAll(scene, handlerWith(isChecked));
    expect(await scene.job.redrive()).toMatchObject({ redriven: 1, skipped: [{ call: "bill", dead: 1 }] });
  }
});

test("a rerun from a call runs a new child, although the dead one has the same id", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const handler = async (job) => {
    try {
      return await job.call("charge", scene.children, 7, { id: "order 7" });
    } catch (error) {
      if (error instanceof JobError) await job.step("release", scene.does("release"));
      throw error;
    }
  };
  await scene.deliver(handler);
  await scene.runChildren(fail);
  await deliverAll(scene, handler);
  const replacement = scene.queue.job(await scene.job.rerun({ from: "charge" }));
  await deliverAll(scene, handler);
  const stop = new AbortController();
  const working = scene.children.work(() => "paid", { signal: stop.signal });
  await eventually(async () => (await replacement.describe()).state === "ready").finally(() => stop.abort());
  await working;
  await deliverAll(scene, handler);
  expect(await scene.job.result()).toBe("paid");
  expect(scene.ran).toEqual(["release"]);
  // The dead child must not charge as well.
  expect(await scene.children.redrive({ onSkipped() {} })).toBe(0);
});
