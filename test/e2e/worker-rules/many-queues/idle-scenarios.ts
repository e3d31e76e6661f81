/** When a worker with `untilIdle` returns. */
import assert from "node:assert/strict";
import type { Stage, StagedScenario } from "./stage.ts";

const HOUR_MS = 3_600_000;

/** Returns a scenario for a worker of the queue `jobs` alone, and one for a worker that also has an empty queue. */
function forOneAndTwoQueues(name: string, play: (stage: Stage, labels: readonly string[]) => Promise<void>): StagedScenario[] {
  return [["jobs"], ["other", "jobs"]].map((labels) => ({
    name: `until idle: ${name} (${labels.length === 1 ? "one queue" : "two queues"})`,
    play: (stage) => play(stage, labels),
  }));
}

export const IDLE_SCENARIOS: readonly StagedScenario[] = [
  ...forOneAndTwoQueues(
    "it waits neither for a sleeping job, nor for the next of its key, nor for other workers",
    async (stage, labels) => {
      await stage.createQueues(labels, { ordered: true });
      await stage.send("jobs", { key: "elsewhere" });
      await stage.queue("jobs").receive();
      const sleeping = await stage.send("jobs", { key: "ada" }, [{ do: "sleep", name: "nap", ms: HOUR_MS }]);
      await stage.send("jobs", { key: "ada" });
      const due = await stage.send("jobs", { key: "grace" }, []);
      await stage.startWorker({ untilIdle: true });
      assert.equal((await stage.ending()).worker, "returns");
      assert.equal((await sleeping.describe()).state, "delayed");
      assert.equal((await due.describe()).outcome, "succeeded");
    },
  ),
  ...forOneAndTwoQueues("it runs the jobs that only wait for a rate", async (stage, labels) => {
    await stage.createQueues(labels, { rateMax: 1, ratePeriodMs: 1500 });
    await stage.send("jobs", {}, []);
    const second = await stage.send("jobs", {}, []);
    await stage.startWorker({ untilIdle: true });
    assert.equal((await stage.ending()).worker, "returns");
    assert.equal((await second.describe()).outcome, "succeeded");
  }),
  ...forOneAndTwoQueues("it does not wait for a paused queue", async (stage, labels) => {
    await stage.createQueues(labels, { paused: true });
    await stage.send("jobs");
    await stage.startWorker({ untilIdle: true });
    assert.equal((await stage.ending()).worker, "returns");
  }),
];
