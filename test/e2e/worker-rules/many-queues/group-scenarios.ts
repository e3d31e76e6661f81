/** The rules of a worker that has more queues than one request to `POST /_sys/receive` may list. */
import assert from "node:assert/strict";
import { type Fault, PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { runUntilCarried } from "./carried-result-scenarios.ts";
import { loseFirstDelivery } from "./lost-delivery-scenarios.ts";
import {
  isSeparate,
  isShared,
  isWait,
  MAY_REPORT_OUTAGES,
  queuesOf,
  type Stage,
  type StagedScenario,
  type WorkerRequest,
} from "./stage.ts";

/** They make two groups. Their names have nearly the greatest length. */
const LABELS = Array.from({ length: 1001 }, (_, at) => `q${String(at).padStart(4, "0")}${"x".repeat(210)}`);
const FIRST = LABELS[0] ?? "";
const LAST = LABELS.at(-1) ?? "";
const EXTENDED_LEASE_MS = 30_000;
const RATE_PERIOD_MS = 3_600_000;

const isInterrupt = ({ body }: WorkerRequest): boolean => body.interrupt !== undefined;
const isExtension = ({ body }: WorkerRequest): boolean => (body.extend ?? []).length > 0;
const receiptsIn = (stage: Stage, list: "ack" | "release"): string[] => stage.requests.flatMap(({ body }) => body[list] ?? []);

async function untilIdle(stage: Stage): Promise<void> {
  await stage.until("a wait at each group", () => stage.requests.filter(isWait).length >= 2);
}

/** Stops the worker, and lets the next one begin with no requests and no rule. */
async function stopWorker(stage: Stage): Promise<void> {
  await stage.stop();
  await stage.reset();
}

async function holdsOneWaitForEachGroup(stage: Stage): Promise<void> {
  await stage.startWorker({ concurrency: 10 });
  await untilIdle(stage);
  const waits = stage.requests.filter(isWait).slice(0, 2);
  assert.equal(new Set(waits.flatMap(({ body }) => body.queues)).size, LABELS.length);
  for (const label of [LAST, FIRST]) {
    await stage.send(label);
    assert.equal(queuesOf(await stage.runJobs(1)), label);
  }
  await stage.until("both acknowledgements", () => receiptsIn(stage, "ack").length === 2);
  assert.deepEqual(stage.requests.filter(isSeparate), []);
  await stopWorker(stage);
}

async function keepsTheOrderOfItsList(stage: Stage): Promise<void> {
  await stage.fill({ [LAST]: 2, [FIRST]: 2 });
  // The server may briefly pass over a job that was sent to a queue that it knows to be empty.
  await stage.untilOffered(FIRST, LAST);
  await stage.startWorker();
  assert.equal(queuesOf(await stage.runJobs(4)), [FIRST, FIRST, LAST, LAST].join(" "));
  await stopWorker(stage);
}

async function letsFairQueuesTakeTurns(stage: Stage): Promise<void> {
  await stage.fill({ [LAST]: 3, [FIRST]: 3 });
  await stage.untilOffered(FIRST, LAST);
  await stage.startWorker({ fair: true });
  assert.equal(queuesOf(await stage.runJobs(6)), [FIRST, LAST, FIRST, LAST, FIRST, LAST].join(" "));
  await stopWorker(stage);
}

/** The interrupts are lost, so both waits see a job. Each queue's rate allows one delivery, so a job that was released would not run. */
async function leasesNoSurplus(stage: Stage): Promise<void> {
  const setRates = (rateMax: number | null) =>
    Promise.all([FIRST, LAST].map((label) => stage.queue(label).updateSettings({ rateMax, ratePeriodMs: RATE_PERIOD_MS })));
  await setRates(1);
  const lost: Fault = serverError(503, "unavailable");
  stage.rule = (request) => (isInterrupt(request) ? lost : PASS);
  await stage.startWorker();
  await untilIdle(stage);
  await stage.send(LAST);
  const running = await stage.nextJob();
  await stage.until("a repeated interrupt", () => stage.requests.filter(isInterrupt).length >= 2);
  await stage.send(FIRST);
  await stage.expectNoStart();
  assert.deepEqual(receiptsIn(stage, "release"), []);
  stage.rule = () => PASS;
  running.finish();
  assert.equal(queuesOf(await stage.runJobs(1)), FIRST);
  await stopWorker(stage);
  await setRates(null);
}

async function extendsLeasesInAllGroups(stage: Stage): Promise<void> {
  await Promise.all([FIRST, LAST].map((label) => stage.queue(label).updateSettings({ leaseMs: EXTENDED_LEASE_MS })));
  await stage.fill({ [FIRST]: 1, [LAST]: 1 });
  await stage.startWorker({ concurrency: 2 });
  await stage.nextJobs(2);
  const extended = () => new Set(stage.requests.flatMap(({ body }) => body.extend ?? []).map(({ receipt }) => receipt));
  await stage.until("both extensions", () => extended().size === 2);
  assert.ok(stage.requests.filter(isExtension).every((request) => isShared(request) && (request.body.queues ?? []).length <= 2));
  await stopWorker(stage);
}

async function carriesResultsAndNamesLostRequests(stage: Stage): Promise<void> {
  const loss = loseFirstDelivery(stage, { kind: "drop" });
  stage.rule = loss.rule;
  await stage.startWorker();
  await untilIdle(stage);
  await runUntilCarried(stage, LABELS.at(-2));
  await stage.stop(MAY_REPORT_OUTAGES);
  assert.notEqual(loss.id, null);
  await stage.reset();
}

async function checksForEmptinessWithFewConnections(stage: Stage): Promise<void> {
  let openCount = 0;
  let openCountMax = 0;
  stage.rule = async (request) => {
    if (isShared(request)) return PASS;
    openCountMax = Math.max(openCountMax, ++openCount);
    await Bun.sleep(1);
    openCount -= 1;
    return PASS;
  };
  await stage.startWorker({ untilEmpty: true });
  assert.equal((await stage.ending()).worker, "returns");
  assert.ok(openCountMax <= 4, `${openCountMax} requests were open at the same time`);
}

async function skipsDeletedQueue(stage: Stage): Promise<void> {
  await stage.startWorker();
  await untilIdle(stage);
  await stage.queue(FIRST).delete();
  await stage.request("a request that skips the queue", ({ body }) => body.missing?.length === 1);
  await stage.send(LAST);
  assert.equal(queuesOf(await stage.runJobs(1)), LAST);
  await stage.queue(FIRST).create();
  await stage.send(FIRST);
  assert.equal(queuesOf(await stage.runJobs(1)), FIRST);
  assert.deepEqual(stage.requests.filter(isSeparate), []);
  await stage.stop(/^outage$/);
  await stage.reset();
}

export const GROUP_SCENARIOS: readonly StagedScenario[] = [
  {
    // One scenario has all the rules, because creating the queues is its main cost.
    name: "1,001 queues: the worker asks them in two groups, and keeps its order, its concurrency and its leases",
    async play(stage) {
      await stage.createQueues(LABELS);
      await keepsTheOrderOfItsList(stage);
      await holdsOneWaitForEachGroup(stage);
      await letsFairQueuesTakeTurns(stage);
      await leasesNoSurplus(stage);
      await extendsLeasesInAllGroups(stage);
      if (stage.language === "typescript") await carriesResultsAndNamesLostRequests(stage);
      await skipsDeletedQueue(stage);
      await checksForEmptinessWithFewConnections(stage);
    },
  },
];
