/** Which dead children a redrive takes if their parent has done other things beside the call. */
import { expect, test } from "bun:test";
import { PermanentError } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { CallScene } from "./call-scene.ts";
import { fail } from "./step-scene.ts";

const DAY_MS = 86_400_000;
const decline = () => Promise.reject(new PermanentError("declined"));

/** Runs the children of another queue until only the child of `scene.children` is open. */
async function runOthers(scene: CallScene, handler): Promise<void> {
  const stop = new AbortController();
  const working = scene.client.queue("others").work(handler, { signal: stop.signal, onError() {} });
  await eventually(async () => (await scene.job.describe()).children.open === 1).finally(() => stop.abort());
  await working;
}

/** Starts the child, which could not start after its parent's death. Returns a function that lets it die. */
async function startChild(scene: CallScene): Promise<() => Promise<void>> {
  const [{ receipt }] = await scene.children.receive();
  return async () => {
    await scene.children.settle({ reject: [{ receipt, error: "no luck" }] });
    await eventually(async () => (await scene.job.describe()).children.open === 0);
  };
}

async function withTwoCalls(): Promise<CallScene> {
  const scene = await CallScene.withParent({ attemptsMax: 1 });
  await scene.client.queue("others").create({ attemptsMax: 1 });
  return scene;
}

const callBoth = (scene: CallScene, job) => [job.call("stock", scene.client.queue("others"), 1), job.call("ship", scene.children, 2)];

async function expectSkipped(scene: CallScene): Promise<void> {
  const counts: number[] = [];
  expect(await scene.children.redrive({ onSkipped: ({ count }) => counts.push(count) })).toBe(0);
  expect(counts).toEqual([1]);
  await scene.job.redrive();
  expect(await scene.waitingChildren()).toEqual([]);
}

test.each([
  [
    "has refunded after another call's failure",
    fail,
    (calls, job) => Promise.all(calls).catch(() => job.step("refund", () => 1).then(decline)),
  ],
  ["sleeps after another call has won", () => 1, (calls, job) => Promise.any(calls).then(() => job.sleep("rest", DAY_MS))],
])("a child stays dead if its parent %s", async (_, other, goOn) => {
  await using scene = await withTwoCalls();
  const handler = (job) => goOn(callBoth(scene, job), job);
  await scene.deliver(handler);
  const failChild = await startChild(scene);
  await runOthers(scene, other);
  await scene.deliver(handler);
  await failChild();
  await expectSkipped(scene);
});

test.each([
  ["has refunded after a step's failure", (job) => job.step("reserve", decline).catch(() => job.step("refund", () => 1))],
  ["has refunded because of a step's value", (job) => job.step("check", () => false).then(() => job.step("refund", () => 1))],
  ["has thrown after a timeout", (job) => job.sleep("limit", DAY_MS)],
])("a child stays dead if its parent %s", async (_, beside) => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  let failChild: (() => Promise<void>) | undefined;
  const handler = async (job) => {
    const shipping = job.call("ship", scene.children, 2);
    await eventually(async () => (await scene.callNames()).length > 0);
    failChild ??= await startChild(scene);
    await Promise.race([shipping, beside(job)]).then(decline);
  };
  if ((await scene.deliver(handler)) === "delayed") {
    await scene.job.retry();
    expect(await scene.deliver(handler)).toBe("dead");
  }
  await failChild();
  await expectSkipped(scene);
});

test("a parent that has died of one of two calls takes both children along", async () => {
  await using scene = await withTwoCalls();
  const handler = (job) => Promise.all(callBoth(scene, job));
  await scene.deliver(handler);
  const failChild = await startChild(scene);
  await runOthers(scene, fail);
  expect(await scene.deliver(handler)).toBe("dead");
  await failChild();
  expect(await scene.job.redrive()).toEqual({ redriven: 3, skipped: [] });
});

test.each(["queue", "parent"])("a redrive of the %s takes a child of which the parent has died after a reminder", async (kind) => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const remind = (job) => job.sleep("nudge", DAY_MS).then(() => job.step("mail", () => 1));
  const handler = (job) => Promise.all([job.call("row", scene.children, 7), remind(job)]);
  await scene.deliver(handler);
  await scene.job.retry();
  await scene.deliver(handler);
  await scene.runChildren(fail);
  expect(await scene.deliver(handler)).toBe("dead");
  await (kind === "queue" ? scene.children : scene.job).redrive();
  expect(await scene.waitingChildren()).toHaveLength(1);
});

test("branches that call after a step look like a race, so their children need a retry each before the parent's redrive", async () => {
  await using scene = await CallScene.withParent({ attemptsMax: 1 });
  const load = (job, tenant) => job.step(`read ${tenant}`, () => tenant).then((rows) => job.call(`load ${tenant}`, scene.children, rows));
  const handler = (job) => Promise.all(["a", "b", "c", "d"].map((tenant) => load(job, tenant)));
  await scene.deliver(handler);
  await scene.runChildren(fail);
  expect(await scene.deliver(handler)).toBe("dead");
  let skippedCount = 0;
  const redrivenCount = await scene.children.redrive({ onSkipped: ({ count }) => (skippedCount = count) });
  expect([redrivenCount + skippedCount, skippedCount > 0]).toEqual([4, true]);
  for (const { ref } of await Array.fromAsync(scene.children.deadLetters())) await scene.children.job(ref).retry();
  await scene.job.redrive();
  await scene.deliver(handler);
  await scene.runChildren();
  await scene.deliver(handler);
  expect(await scene.job.result()).toEqual(["a", "b", "c", "d"]);
});
