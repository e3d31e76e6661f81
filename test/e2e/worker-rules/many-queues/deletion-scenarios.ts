/** What a worker does when one of its queues is deleted. */
import assert from "node:assert/strict";
import { PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { isShared, isWait, queuesOf, type Stage, type StagedScenario } from "./stage.ts";

/** Returns a scenario for the shared route, and one for a worker that must ask each queue separately. Both have the queues `a` and `b`. */
function onEachPath(name: string, play: (stage: Stage) => Promise<void>): StagedScenario[] {
  return [false, true].map((refusesShared) => ({
    name: `a deleted queue: ${name}${refusesShared ? " (the queues are asked separately)" : ""}`,
    async play(stage) {
      await stage.createQueues(["a", "b"]);
      stage.rule = (request) => (refusesShared && isShared(request) ? serverError(404, "not_found") : PASS);
      await play(stage);
      if (!refusesShared) assert.equal(stage.requests.filter((request) => !isShared(request) && isWait(request)).length, 0);
    },
  }));
}

/** A job of the last queue proves that the worker has found all of them. */
async function startAndFindQueues(stage: Stage): Promise<void> {
  await stage.startWorker();
  await runJobOf(stage, "b");
}

async function runJobOf(stage: Stage, label: string): Promise<void> {
  const job = await stage.send(label);
  assert.equal(queuesOf(await stage.runJobs(1)), label);
  assert.equal(await stage.outcomeOf(job), "succeeded");
}

export const DELETION_SCENARIOS: readonly StagedScenario[] = [
  ...onEachPath("it is reported once, the others go on, and it is served when it is created again", async (stage) => {
    await startAndFindQueues(stage);
    await stage.queue("a").delete();
    await runJobOf(stage, "b");
    await runJobOf(stage, "b");
    await stage.queue("a").create();
    await runJobOf(stage, "a");
    await stage.stop(/^outage$/);
  }),
  ...onEachPath("an idle worker still waits for jobs, instead of asking without a pause", async (stage) => {
    await startAndFindQueues(stage);
    await stage.queue("a").delete();
    await runJobOf(stage, "b");
    await stage.pause();
    stage.requests.length = 0;
    const startMs = performance.now();
    await stage.pause();
    assert.ok(stage.requests.length <= 6 + (performance.now() - startMs) / 1000, `${stage.requests.length} requests`);
    await stage.stop(/^outage$/);
  }),
  ...onEachPath("the end of its running job does not stop the worker", async (stage) => {
    await startAndFindQueues(stage);
    await stage.send("a", { output: true });
    const running = await stage.nextJob();
    await stage.queue("a").delete();
    running.finish();
    await runJobOf(stage, "b");
    await stage.stop(/outage/);
  }),
  ...onEachPath("it counts as empty", async (stage) => {
    const delayed = await stage.send("b", { delayMs: 3_600_000 });
    await stage.startWorker({ untilEmpty: true });
    await runJobOf(stage, "b");
    await stage.queue("a").delete();
    await delayed.cancel();
    assert.equal((await stage.ending()).worker, "returns");
  }),
  ...onEachPath("the worker fails once no queue is left", async (stage) => {
    await startAndFindQueues(stage);
    await stage.queue("a").delete();
    await stage.queue("b").delete();
    assert.equal((await stage.ending()).worker, "throws");
  }),
];
