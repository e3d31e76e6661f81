/** The rules of `workBatch` and `work_batch`. */
import assert from "node:assert/strict";
import type { WorkerReport } from "../scenario.ts";
import type { BatchScenario, BatchStage } from "./batch-stage.ts";

const HOUR_MS = 3_600_000;
const KIB = 1024;

const sizesOf = ({ notes }: WorkerReport): number[] => notes.split(", ").map((batch) => batch.split(" ").length);

/** Retries may arrive in any order, so the batches after the first are sorted. */
function batchesOf({ notes }: WorkerReport): string {
  const [first, ...others] = notes.split(", ");
  return [first, ...others.toSorted()].join(", ");
}

async function assertDead(stage: BatchStage, expected: Record<string, RegExp>): Promise<void> {
  await stage.untilCount("dead", Object.keys(expected).length);
  const errors = await stage.deadErrors();
  for (const [name, pattern] of Object.entries(expected)) assert.match(errors[name] ?? `${name} is not dead`, pattern);
}

async function sendPlain(stage: BatchStage, count: number, options: Parameters<BatchStage["send"]>[1] = {}): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, index) => stage.send({ [`job${index}`]: "nothing" }, options)));
}

/** Uses up one attempt of each job in the queue. */
async function failOnce(stage: BatchStage, count: number): Promise<void> {
  await stage.queue
    .receive({ max: count, leaseMs: 600_000 })
    .then((jobs) => stage.queue.settle({ retry: jobs.map(({ receipt }) => ({ receipt })) }));
  await stage.untilCount("delayed", 0);
}

const GATHERING: readonly BatchScenario[] = [
  {
    name: "with a backlog and no wait, batches are full",
    async direct(stage) {
      await sendPlain(stage, 250);
      assert.deepEqual(sizesOf(await stage.work()), [100, 100, 50]);
    },
  },
  {
    name: "they are full too if several run at a time, and store results",
    async direct(stage) {
      await sendPlain(stage, 70, { output: true });
      assert.deepEqual(sizesOf(await stage.work({ size: 10, concurrency: 3 })), Array(7).fill(10));
    },
  },
  {
    name: "large jobs fill one through several responses",
    async direct(stage) {
      await sendPlain(stage, 24, { bytes: 500 * KIB });
      assert.deepEqual(sizesOf(await stage.work({ size: 20 })), [20, 4]);
    },
  },
  {
    name: "one that is not full waits for more jobs, and starts once it is full",
    async direct(stage) {
      const working = stage.work({ size: 2, waitMs: HOUR_MS, untilEmpty: false });
      await stage.send({ a: "nothing" });
      await stage.untilCount("leased", 1);
      await stage.send({ b: "nothing" });
      await stage.untilCount("leased", 0);
      stage.stop();
      assert.equal((await working).notes, "a b");
    },
  },
  {
    name: "one that stays small starts after its wait, even with untilEmpty",
    async direct(stage) {
      await stage.send({ a: "nothing", b: "nothing" });
      assert.equal((await stage.work({ waitMs: 300 })).notes, "a b");
    },
  },
  {
    name: "a stop runs the one that is filling",
    async direct(stage) {
      await stage.send({ a: "succeed", b: "nothing" }, { output: true });
      const working = stage.work({ waitMs: HOUR_MS });
      await stage.untilCount("leased", 2);
      // A stop releases the jobs that arrive after it. The worker asks for another job only once it has the first two.
      await stage.send({ last: "nothing" });
      await stage.untilCount("leased", 3);
      stage.stop();
      assert.match((await working).notes, /^a b/);
      assert.equal(await stage.job("a").result(), "a");
    },
  },
  {
    name: "a worker that fails, as when its queue is deleted, does not run the one that is filling",
    async direct(stage) {
      await stage.send({ a: "nothing" });
      const working = stage.work({ waitMs: HOUR_MS, untilEmpty: false });
      await stage.untilCount("leased", 1);
      await stage.queue.delete();
      const { worker, notes } = await working;
      assert.deepEqual({ worker, notes }, { worker: "throws", notes: "" });
    },
  },
  {
    name: "a job that is cancelled while it waits is left out",
    async direct(stage) {
      await stage.send({ a: "nothing", cancelled: "nothing" });
      const working = stage.work({ size: 3, waitMs: HOUR_MS });
      await stage.untilCount("leased", 2);
      await stage.job("cancelled").cancel();
      await stage.send({ b: "nothing" });
      const { notes, reported } = await working;
      assert.deepEqual({ notes, reported }, { notes: "a b", reported: "warning" });
    },
  },
  {
    name: "in an ordered queue, each has one job of a key",
    settings: { ordered: true },
    async direct(stage) {
      await stage.send({ a1: "nothing", a2: "nothing" }, { key: "a" });
      await stage.send({ b1: "nothing", b2: "nothing" }, { key: "b" });
      assert.equal((await stage.work()).notes, "a1 b1, a2 b2");
    },
  },
  {
    name: "the queue's limit on concurrency counts jobs",
    settings: { concurrencyMax: 4 },
    async direct(stage) {
      await sendPlain(stage, 10);
      assert.deepEqual(sizesOf(await stage.work()), [4, 4, 2]);
    },
  },
  {
    name: "one does not wait for the jobs that a rate limit holds back",
    settings: { rateMax: 3, ratePeriodMs: HOUR_MS },
    async direct(stage) {
      await stage.send({ a: "succeed", b: "nothing", c: "nothing", held: "nothing" }, { output: true });
      const working = stage.work();
      await stage.job("a").result();
      stage.stop();
      assert.equal((await working).notes, "a b c");
    },
  },
];

const OUTCOMES: readonly BatchScenario[] = [
  {
    name: "one bad job dies alone",
    async direct(stage) {
      await stage.send({ a: "nothing", bad: "throw", b: "nothing" });
      const report = await stage.work();
      assert.equal(batchesOf(report), "a bad b, a, b, bad");
      assert.equal(report.reported, "failure, failure, failure, failure");
      await assertDead(stage, { bad: /declined/ });
    },
  },
  {
    name: "jobs that have failed do not wait in the worker, where a crash would use up their last attempts",
    async direct(stage) {
      const names = ["a", "b", "c", "d", "e"];
      for (const name of names) await stage.send({ [name]: "count the leases" }, { output: true });
      await failOnce(stage, names.length);
      assert.deepEqual(sizesOf(await stage.work()), [1, 1, 1, 1, 1]);
      const counts = await Promise.all(names.map((name) => stage.job(name).result()));
      // The first job may count the others before they are released.
      assert.ok(counts.filter((count) => count !== 1).length <= 1, `the jobs saw ${counts} leases`);
    },
  },
  {
    name: "new jobs still fill batches while many that have failed are ready",
    async direct(stage) {
      await sendPlain(stage, 40);
      await failOnce(stage, 40);
      await sendPlain(stage, 60);
      const sizes = sizesOf(await stage.work({ size: 10 }));
      assert.ok(sizes.slice(0, 25).filter((size) => size === 10).length >= 4, `the batches had ${sizes} jobs`);
      assert.equal(
        sizes.reduce((sum, size) => sum + size),
        100,
      );
    },
  },
  {
    name: "new jobs nearly fill batches in a fair queue while many that have failed are ready",
    settings: { fair: true },
    async direct(stage) {
      await sendPlain(stage, 40);
      await failOnce(stage, 40);
      await sendPlain(stage, 60);
      const sizes = sizesOf(await stage.work({ size: 10 }));
      assert.ok(sizes.slice(0, 25).filter((size) => size >= 9).length >= 4, `the batches had ${sizes} jobs`);
    },
  },
  ...[
    { rateMax: 10, ratePeriodMs: HOUR_MS },
    { fair: true, keyRateMax: 2, keyRatePeriodMs: HOUR_MS },
  ].flatMap((settings) =>
    [1, 3].map((concurrency) => ({
      name: `a job that has failed uses up a rate only when it runs, with ${JSON.stringify({ ...settings, concurrency })}`,
      settings,
      async direct(stage: BatchStage) {
        // The rate is enough for two deliveries of each job, so one that is received and released would wait for an hour.
        for (const name of ["a", "b", "c", "d", "e"]) await stage.send({ [name]: "nothing" }, { key: name });
        await failOnce(stage, 5);
        assert.deepEqual(sizesOf(await stage.work({ concurrency })), [1, 1, 1, 1, 1]);
      },
    })),
  ),
  {
    name: "a new job that has been received waits for only one that has failed",
    async direct(stage) {
      await sendPlain(stage, 20);
      await failOnce(stage, 20);
      await stage.send({ new: "nothing" });
      const batches = (await stage.work()).notes.split(", ");
      assert.ok(batches.indexOf("new") <= 3, `the batches were ${batches}`);
    },
  },
  {
    name: "in a fair queue, one key's jobs that have failed do not keep another key from filling its batches",
    settings: { fair: true },
    async direct(stage) {
      await sendPlain(stage, 20, { key: "failing" });
      await failOnce(stage, 20);
      await sendPlain(stage, 45, { key: "healthy" });
      const sizes = sizesOf(await stage.work({ size: 10 }));
      assert.ok(sizes.slice(0, 15).filter((size) => size >= 9).length >= 4, `the batches had ${sizes} jobs`);
    },
  },
  {
    name: "jobs that have failed go ahead of those with a lower priority",
    settings: { fair: true },
    async direct(stage) {
      await stage.send({ a: "nothing", b: "nothing", c: "nothing" }, { key: "urgent", priority: 90 });
      await failOnce(stage, 3);
      await stage.send({ late: "nothing" }, { key: "other" });
      assert.equal((await stage.work()).notes, "a, b, c, late");
    },
  },
  ...[
    { rateMax: 40, ratePeriodMs: HOUR_MS },
    { fair: true, rateMax: 40, ratePeriodMs: HOUR_MS },
    { fair: true, keyRateMax: 40, keyRatePeriodMs: HOUR_MS },
  ].map((settings) => ({
    name: `new jobs leave some of a rate to those that have failed, with ${JSON.stringify(settings)}`,
    settings,
    async direct(stage: BatchStage) {
      await sendPlain(stage, 8, { key: "a" });
      await failOnce(stage, 8);
      for (let count = 0; count < 50; count++) await stage.send({ new: "nothing" }, { key: "a" });
      const working = stage.work();
      // The rate allows 32 more deliveries.
      await stage.untilCount("ready", 8 + 50 - 32);
      await stage.untilCount("leased", 0);
      stage.stop();
      const { notes } = await working;
      assert.ok(notes.split(", ").filter((batch) => batch.startsWith("job")).length >= 4, `the batches were ${notes}`);
    },
  })),
  {
    name: "a result is stored as it was when succeed got it",
    async direct(stage) {
      await stage.send({ a: "succeed with a reused list", b: "succeed with a reused list" }, { output: true });
      await stage.work();
      assert.deepEqual([await stage.job("a").result(), await stage.job("b").result()], [["a"], ["b"]]);
    },
  },
  {
    name: "a permanent error for several jobs is an ordinary failure, and for one it is not",
    settings: { attemptsMax: 5 },
    async direct(stage) {
      await stage.send({ a: "nothing", bad: "throw permanent" });
      assert.equal(batchesOf(await stage.work()), "a bad, a, bad");
      await assertDead(stage, { bad: /^declined/ });
    },
  },
  {
    name: "with one attempt, a throw makes dead letters of all, and redriven jobs share a batch again",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ a: "succeed", bad: "throw", b: "nothing" }, { output: true });
      assert.equal((await stage.work()).notes, "a bad b");
      await assertDead(stage, { bad: /declined/, b: /declined/ });
      await stage.queue.redrive();
      assert.deepEqual(sizesOf(await stage.work()), [2]);
    },
  },
  {
    name: "fail gives a job the outcome of its error, and the others succeed",
    async direct(stage) {
      await stage.send({ a: "nothing", retried: "fail", rejected: "fail permanently", later: "retry in an hour" });
      const working = stage.work();
      await assertDead(stage, { retried: /declined/, rejected: /declined/ });
      stage.stop();
      assert.equal((await working).notes, "a retried rejected later, retried");
      const { state, attempts } = await stage.job("later").describe();
      assert.deepEqual({ state, attempts }, { state: "delayed", attempts: 1 });
    },
  },
  {
    name: "a snooze uses no attempt, and is not reported",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ a: "nothing", snoozed: "snooze once" });
      const { notes, reported } = await stage.work();
      assert.deepEqual({ notes, reported }, { notes: "a snoozed, snoozed", reported: "" });
      await assertDead(stage, {});
    },
  },
  {
    name: "each job has its own progress and result",
    async direct(stage) {
      await stage.send({ a: "succeed", silent: "nothing", b: "report" }, { output: true });
      const results = Promise.all([stage.job("a").result(), stage.job("silent").result()]);
      await stage.work();
      assert.deepEqual(await results, ["a", null]);
      const reports: unknown[] = [];
      await stage.job("b").result({ onProgress: (value) => reports.push(value) });
      assert.deepEqual(reports, ["b"]);
    },
  },
  {
    name: "a value that the handler returns fails no job, and the jobs without a result of their own say so",
    async direct(stage) {
      await stage.send({ a: "succeed", b: "return a value", c: "report" }, { output: true });
      const { notes, reported } = await stage.work();
      assert.deepEqual([notes, reported, await stage.job("a").result()], ["a b c", "warning", "a"]);
      for (const name of ["b", "c"]) await assert.rejects(stage.job(name).result(), { outcome: "succeeded", message: /batch\.succeed/ });
    },
  },
  {
    name: "a job that has succeeded does not run again, although the handler throws later",
    async direct(stage) {
      await stage.send({ a: "succeed", bad: "throw" }, { output: true });
      assert.equal((await stage.work()).notes, "a bad, bad");
      assert.equal(await stage.job("a").result(), "a");
    },
  },
  {
    name: "a parent gets the result or the error of each child",
    async direct(stage) {
      const parents = stage.client.queue(`${stage.queue.name}-parents`);
      await parents.create();
      const parent = parents.job(await parents.send(null, { output: true }));
      const children = [{ value: { name: "a", action: "succeed" } }, { value: { name: "b", action: "fail permanently" } }];
      const working = stage.work({ size: 2, waitMs: HOUR_MS, untilEmpty: false });
      await parents.work(
        async (job) => (await job.callEach("children", stage.queue, children)).map((end) => ("value" in end ? end.value : end.status)),
        { untilEmpty: true },
      );
      stage.stop();
      assert.deepEqual([await parent.result(), (await working).notes], [["a", "rejected"], "a b"]);
    },
  },
  {
    name: "a job that is cancelled while its handler runs does not affect the others",
    async direct(stage) {
      await stage.send({ cancelled: "cancel", a: "succeed" }, { output: true });
      assert.equal((await stage.work()).notes, "cancelled a");
      assert.deepEqual([(await stage.job("cancelled").describe()).outcome, await stage.job("a").result()], ["cancelled", "a"]);
    },
  },
  {
    name: "a timeout fails all jobs, although the handler returns as soon as it is told",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ a: "succeed", slow: "await the timeout", b: "succeed" }, { output: true });
      assert.equal((await stage.work({ timeoutMs: 200 })).reported, "failure, failure, failure");
      await assertDead(stage, { a: /timed out/, slow: /timed out/, b: /timed out/ });
    },
  },
  {
    name: "a timeout does not fail the jobs of a handler that completes without having noticed it",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ a: "succeed", slow: "outlast the timeout", bad: "fail permanently", b: "succeed" }, { output: true });
      await stage.work({ timeoutMs: 200 });
      await assertDead(stage, { bad: /declined/ });
      assert.deepEqual([await stage.job("a").result(), await stage.job("b").result()], ["a", "b"]);
      assert.equal((await stage.job("slow").describe()).outcome, "succeeded");
    },
  },
  {
    name: "a timeout fails all jobs if the handler has noticed it through one of them",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ a: "succeed", slow: "outlast the timeout and check the job", b: "nothing" });
      await stage.work({ timeoutMs: 200 });
      await assertDead(stage, { a: /timed out/, slow: /timed out/, b: /timed out/ });
    },
  },
  {
    name: "a timeout stays the error of a handler that throws afterwards",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ slow: "outlast the timeout", a: "throw" });
      await stage.work({ timeoutMs: 200 });
      await assertDead(stage, { slow: /timed out/, a: /timed out/ });
    },
  },
  {
    name: "jobs whose leases have expired run alone",
    async direct(stage) {
      await stage.send({ a: "nothing", b: "nothing" });
      await stage.queue.receive({ max: 2, leaseMs: 1000 });
      await stage.untilCount("leased", 0);
      await stage.send({ c: "nothing", d: "nothing" });
      const { notes } = await stage.work({ concurrency: 2 });
      assert.deepEqual(notes.split(", ").toSorted(), ["a", "b", "c d"]);
    },
  },
];

const MISTAKES: readonly BatchScenario[] = [
  {
    name: "a second outcome, a job from elsewhere and a step are refused",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ first: "nothing", twice: "fail and succeed", stranger: "fail the first job", step: "step" });
      const { caught } = await stage.work({ size: 1 });
      assert.match(caught, /already has an outcome/);
      await assertDead(stage, { twice: /declined/, stranger: /not in this batch/, step: /a job in a batch has no steps/ });
    },
  },
  {
    name: "an outcome after the handler's end is refused",
    settings: { attemptsMax: 1 },
    async direct(stage) {
      await stage.send({ first: "nothing", late: "use the first batch" });
      await stage.work({ size: 1 });
      await assertDead(stage, { late: /after the handler had ended/ });
    },
  },
  {
    name: "a job that has used next is left to another worker",
    settings: { ordered: true },
    async direct(stage) {
      await stage.send({ taker: "nothing" }, { key: "customer" });
      await stage.queue.work((job) => job.next("message", HOUR_MS), { untilIdle: true, sleepAfterMs: 0 });
      await stage.send({ message: "nothing" }, { key: "customer" });
      const working = stage.work({ untilEmpty: false });
      const taker = stage.job("taker");
      let status = await taker.describe();
      while (status.state !== "done" && !status.error) {
        await Bun.sleep(20);
        status = await taker.describe();
      }
      stage.stop();
      assert.equal((await working).notes, "");
      assert.match(status.error ?? "", /cannot replay its waits for messages/);
    },
  },
];

export const BATCH_SCENARIOS: readonly BatchScenario[] = [...GATHERING, ...OUTCOMES, ...MISTAKES].map((scenario) => ({
  ...scenario,
  name: `batches: ${scenario.name}`,
}));
