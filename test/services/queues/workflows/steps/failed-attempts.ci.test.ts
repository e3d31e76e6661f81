/** The records about a step's failures, and what a job shows of them. */
import { describe, expect, test } from "bun:test";
import { fromStepRecord, toStepRecord } from "../../../../../src/services/queues/workflows/steps/step-format.ts";
import { STEP_RECORDS_MAX, STEP_WAIT_MS_MAX } from "../../../../../src/wire/jobs.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { exchange, failure, fillSteps, leasedJob, NEW_WORKER, storeAll } from "./failing-jobs.ts";

const REOPENED = { type: "reopened", name: "ship" };
const REFUND = { type: "step", name: "refund", value: 1, seen: 1, used: 1 };

test.each([
  [{ type: "retry", name: "a", value: '{"attempt":1}', ms: 5, seen: 0, used: 1 }, '"value":{"attempt":1},"ms":5,"seen":0,"used":1,'],
  [{ type: "failed", name: "a", value: '{"attempt":2}', ms: null, used: 0, outer: "b" }, '"value":{"attempt":2},"used":0,"outer":"b",'],
  [{ type: "reopened", name: "a", value: null, ms: null }, ""],
])("the stored form of %j is pinned", (step, members) => {
  const text = `{"type":"${step.type}","name":"a",${members}"atMs":7}`;
  expect(toStepRecord({ ...step, atMs: 7 })).toBe(text);
  expect(fromStepRecord({ text, timestampMs: 5 })).toEqual({ ...step, atMs: 7 });
});

test.each([
  [{ type: "retry", name: "a" }, '400 the value of the retry record "a"'],
  [{ type: "failed", name: "a", value: { attempt: 0, error: { name: "Error", message: "" } } }, "400"],
  [{ type: "failed", name: "a", value: { attempt: 1, error: "text" } }, "400"],
  [{ ...failure("failed", 1), ms: 5 }, '400 the failed record "ship" has ms'],
  [{ ...REOPENED, value: 1 }, '400 the reopened record "ship" has a value'],
])("an invalid record is refused (%#)", async (step, error) => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster);
  expect(await queue.errorOf("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0, step })).toStartWith(error);
});

describe("a backoff", () => {
  test("comes from the record, from the step or from the queue, and is returned to the worker", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster, { backoffMs: 1000, backoffMaxMs: 60_000 });
    const own = failure("retry", 2);
    const retries = [failure("retry", 3), { ...own, value: { ...own.value, backoffMs: 100 } }, { ...failure("retry", 9), ms: 7 }];
    const backoffsMs = (await storeAll(queue, job, retries)).map(({ steps: [record] }) => record.ms);
    expect(backoffsMs[0]).toBeWithin(4000, 5000);
    expect(backoffsMs[1]).toBeWithin(200, 250);
    expect(backoffsMs[2]).toBe(7);
  });

  test.each([
    ["doubles beyond the queue's cap", 3_600_000, 7, [64 * 3_600_000, 80 * 3_600_000]],
    ["stops at 128 times its first wait", 3_600_000, 20, [128 * 3_600_000, 128 * 3_600_000 + 1]],
    ["stops at the queue's cap if that is greater", 100, 20, [60_000, 60_001]],
    ["stops at the longest wait", STEP_WAIT_MS_MAX / 2, 20, [STEP_WAIT_MS_MAX, STEP_WAIT_MS_MAX + 1]],
  ])("of a step's own %s", async (_name, backoffMs, attempt, [minMs, limitMs]) => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster, { backoffMs: 1000, backoffMaxMs: 60_000 });
    const retry = failure("retry", attempt);
    const [{ steps }] = await storeAll(queue, job, [{ ...retry, value: { ...retry.value, backoffMs } }]);
    expect(steps[0].ms).toBeWithin(minMs, limitMs);
  });

  test("is shown as a retry with its error, also after a restart, until the step has succeeded", async () => {
    await using cluster = new PayloadCluster();
    const { queue: first, job } = await leasedJob(cluster);
    await storeAll(first, job, [{ ...failure("retry", 1), ms: 60_000 }]);
    await first.settle({ snooze: [{ receipt: job.receipt, delayMs: 60_000 }] });
    const queue = await first.restart();
    const shown = { wait: { type: "retry", name: "ship" }, error: "the carrier is down", failedStep: "ship" };
    expect(await queue.job(job.ref)).toMatchObject(shown);
    expect((await queue.call("GET", "/messages?state=delayed")).messages).toMatchObject([shown]);

    await cluster.clock.advance(60_000);
    const again = await queue.receiveOne(NEW_WORKER);
    await exchange(queue, again, 1, { type: "step", name: "ship" });
    await queue.settle({ snooze: [{ receipt: again.receipt, delayMs: 60_000 }] });
    const recovered = await (await queue.restart()).job(job.ref);
    expect([recovered.wait, recovered.error, recovered.failedStep]).toEqual([undefined, undefined, undefined]);
  });

  test("has its error shown again once a step that has failed later succeeds", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster);
    const other = { type: "retry", name: "mail", value: { attempt: 1, error: { name: "Error", message: "no route" } } };
    await storeAll(queue, job, [failure("retry", 1), other, { type: "step", name: "pack" }]);
    expect(await queue.job(job.ref)).toMatchObject({ error: "no route", failedStep: "mail" });
    await exchange(queue, job, 3, { type: "step", name: "mail" });
    expect(await queue.job(job.ref)).toMatchObject({ error: "the carrier is down", failedStep: "ship" });
  });

  test("of a step that was given up is not shown instead of a later sleep", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster);
    await storeAll(queue, job, [failure("retry", 1), { type: "sleep", name: "rest", ms: 60_000 }]);
    await queue.settle({ snooze: [{ receipt: job.receipt, delayMs: 60_000 }] });
    expect(await queue.job(job.ref)).toMatchObject({ wait: { name: "rest" }, waits: [{ type: "retry" }, { type: "sleep" }] });
  });
});

test("retries do not end at the limit of records, but slow down after the first thousand", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster, { attemptsMax: null, backoffMs: 0 });
  const retries = Array.from({ length: 2001 }, (_, at) => failure("retry", at + 1));
  const responses = await storeAll(queue, job, retries);
  const count = retries.length + STEP_RECORDS_MAX - 1;
  await fillSteps(queue, job, retries.length, count);
  expect(await exchange(queue, job, count, { type: "step", name: "ship" })).toMatchObject({ stored: true });
  expect(await exchange(queue, job, count + 1, { ...failure("retry", 1), name: "notify" })).toMatchObject({ stored: true });
  expect([999, 1000, 2000].map((at) => responses[at].steps[0].ms)).toEqual([0, 100, 100_100]);
});

describe("an error from outside the steps no longer applies", () => {
  async function failOnce(cluster: PayloadCluster, steps: readonly object[]) {
    const { queue, job } = await leasedJob(cluster);
    await storeAll(queue, job, steps);
    await queue.settle({ retry: [{ receipt: job.receipt, delayMs: 0, error: "out of memory" }] });
    const again = await queue.receiveOne(NEW_WORKER);
    expect(await queue.job(job.ref)).toMatchObject({ error: "out of memory" });
    return { queue, job: again };
  }

  test("once the job stores a step", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await failOnce(cluster, []);
    await storeAll(queue, job, [{ type: "step", name: "ship" }]);
    expect((await queue.call("GET", "/messages?state=leased&text=memory")).messages).toEqual([]);
  });

  test("once the job is back at its wait", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await failOnce(cluster, [{ type: "wait", name: "approval", ms: 60_000 }]);
    await queue.settle({ snooze: [{ receipt: job.receipt, delayMs: 60_000 }] });
    expect((await queue.job(job.ref)).error).toBeUndefined();
  });
});

describe("a dead letter", () => {
  test.each([
    ["alone", (queue, reject) => queue.settle({ reject })],
    ["with a receive", (queue, reject) => queue.receive({ reject })],
  ])("has the attempts of its failed step, if a later delivery rejects it %s", async (_way, settle) => {
    await using cluster = new PayloadCluster();
    const { queue: first, job } = await leasedJob(cluster);
    await storeAll(first, job, [failure("failed", 7), REFUND]);
    await first.settle({ release: [job.receipt] });
    const queue = await first.restart();
    const { receipt } = await queue.receiveOne(NEW_WORKER);
    await settle(queue, [{ receipt, error: "bad", failedStep: "ship" }]);
    expect(await queue.job(job.ref)).toMatchObject({ state: "dead", attempts: 7 });
    expect(await queue.dead()).toMatchObject([{ attempts: 7, failedStep: "ship" }]);
  });

  test("keeps the job's attempts if the step has stored no failure", async () => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster);
    await storeAll(queue, job, [failure("failed", 7)]);
    await queue.settle({ reject: [{ receipt: job.receipt, error: "bad", failedStep: "refund" }] });
    expect(await queue.dead()).toMatchObject([{ attempts: 1 }]);
  });
});

describe("reopening a failure", () => {
  test("is refused once a record depends on it, but not for a sibling that has not used it", async () => {
    await using cluster = new PayloadCluster();
    const refunded = await leasedJob(cluster);
    await storeAll(refunded.queue, refunded.job, [failure("failed", 1), REFUND]);
    expect(await exchange(refunded.queue, refunded.job, 2, REOPENED)).toMatchObject({ stored: false, status: "running", next: 2 });

    const { queue } = refunded;
    await queue.post();
    await storeAll(queue, await queue.receiveOne(), [failure("failed", 1), { ...REFUND, name: "mail", seen: 0, used: 0 }, REOPENED]);
  });

  test("makes the job a dead letter even if its worker and its node crash before the rejection", async () => {
    await using cluster = new PayloadCluster();
    const { queue: first, job } = await leasedJob(cluster, { leaseMs: 30_000 });
    await storeAll(first, job, [failure("failed", 3), REOPENED]);
    const queue = await first.restart();
    await queue.describe();
    await cluster.clock.advance(120_000);
    expect(await queue.receive(NEW_WORKER)).toEqual([]);
    expect(await queue.fates(job.ref)).toEqual(["dead"]);

    await queue.call("POST", "/redrive", {});
    expect(await queue.receiveOne(NEW_WORKER)).toMatchObject({ attempt: 1, attemptsMax: job.attemptsMax });
  });
});

describe("a rerun", () => {
  const DEADLINE = [
    { type: "sleep", name: "deadline", ms: 0 },
    { type: "elapsed", name: "deadline" },
  ];
  const MAIL = { type: "step", name: "mail" };

  test.each([
    ["a failure above its step", [failure("retry", 1), failure("failed", 2), REFUND, MAIL], ["failed", "step"]],
    ["no failure that was reopened", [failure("failed", 1), REOPENED, MAIL], []],
    ["no attempt of a step that only ran beside others", [failure("retry", 1), REFUND, MAIL], ["step"]],
    [
      "the first attempt of a step that may have lost a race",
      [failure("retry", 1), failure("retry", 2), ...DEADLINE, REFUND, MAIL],
      ["retry", "sleep", "elapsed", "step"],
    ],
  ])("keeps %s", async (_case, records, keptTypes) => {
    await using cluster = new PayloadCluster();
    const { queue, job } = await leasedJob(cluster);
    await storeAll(queue, job, records);
    await queue.settle({ reject: [{ receipt: job.receipt, error: "bad" }] });
    const { ref } = await queue.call("POST", `/messages/${job.ref}/rerun`, { from: "mail" });
    expect((await queue.call("GET", `/messages/${ref}/steps`)).steps.map(({ type }) => type)).toEqual(keptTypes);
  });
});

test("a failure needs a current lease", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster);
  await queue.settle({ release: [job.receipt] });
  for (const type of ["retry", "failed"])
    expect(await exchange(queue, job, 0, failure(type, 1))).toMatchObject({ stored: false, status: "stale" });
});

test("a finished job's summary has each attempt, from the end of its backoff", async () => {
  await using cluster = new PayloadCluster();
  const { queue, job } = await leasedJob(cluster, { finishedJobs: "/finished" });
  const [{ nowMs: startMs }] = await storeAll(queue, job, [{ ...failure("retry", 1), ms: 1000 }]);
  await cluster.clock.advance(1500);
  await exchange(queue, job, 1, failure("failed", 2));
  await queue.settle({ ack: [job.receipt] });
  await cluster.clock.advance(11_000);
  const [{ steps }] = await queue.eventsOf("/finished");
  expect(steps).toMatchObject([
    { type: "retry", name: "ship", ms: 1000, fromMs: startMs },
    { type: "failed", name: "ship", fromMs: startMs + 1000, atMs: startMs + 1500 },
  ]);
});
