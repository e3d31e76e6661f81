/** When a worker of many queues asks each queue by itself, because a proxy refuses `POST /_sys/receive`. */
import assert from "node:assert/strict";
import { type Fault, PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { isSeparate, isShared, isWait, MAY_REPORT_OUTAGES, queuesOf, type Stage, type StagedScenario } from "./stage.ts";

/** The worker waits for a minute. This allows for its clock and ours. */
const PROBE_DELAY_MS_MIN = 59_000;
const FORBIDDEN: Fault = { kind: "answer", status: 403, body: "Forbidden" };
const BAD_GATEWAY: Fault = { kind: "answer", status: 502, body: "Bad Gateway" };

const REFUSALS: Readonly<Record<string, Fault>> = {
  "a proxy's 403": FORBIDDEN,
  "a proxy's 404": { kind: "answer", status: 404 },
  "a proxy's page with status 200": { kind: "answer", status: 200, body: "<html>Welcome</html>" },
  "a proxy's JSON with status 200": { kind: "answer", status: 200, body: "{}" },
};

const OUTAGES: Readonly<Record<string, Fault>> = {
  "408": { kind: "answer", status: 408 },
  "499": { kind: "answer", status: 499 },
  "429": serverError(429, "rate_limited", { "retry-after": "0" }),
  "the server's 500": serverError(500, "internal"),
  "the server's 503": serverError(503, "unavailable", { "retry-after": "0" }),
  "a reset": { kind: "drop" },
};

/** Gives the fault to the next requests to the shared route. */
function failSharedRoute(stage: Stage, fault: Fault, times = Number.POSITIVE_INFINITY): void {
  let failedCount = 0;
  stage.rule = (request) => (isShared(request) && ++failedCount <= times ? fault : PASS);
}

function assertNoEarlyProbe(stage: Stage): void {
  const [refused, probe] = stage.requests.filter(isShared);
  assert.ok(refused !== undefined, "the worker has not tried the shared route");
  assert.ok(probe === undefined || probe.atMs - refused.atMs >= PROBE_DELAY_MS_MIN, "the worker has tried the shared route again too soon");
}

export const FALLBACK_SCENARIOS: readonly StagedScenario[] = [
  {
    name: "fallback: the worker tries the shared route again after a minute, and then stays with it",
    async play(stage) {
      failSharedRoute(stage, FORBIDDEN, 1);
      await stage.createQueues(["a", "b"]);
      await stage.startWorker();
      await stage.until("the probe", () => stage.requests.filter(isShared).length > 1);
      assertNoEarlyProbe(stage);
      await stage.send("b");
      await stage.runJobs(1);
      await stage.request("an acknowledgement on the shared route", (request) => isShared(request) && request.body.ack?.length === 1);
      await stage.stop();
    },
  },
  ...Object.entries(REFUSALS).map(
    ([refusal, fault]): StagedScenario => ({
      name: `fallback: after ${refusal}, the worker asks each queue in order, and reports no error`,
      async play(stage) {
        failSharedRoute(stage, fault);
        await stage.createQueues(["a", "b"]);
        const jobs = await stage.fill({ a: 2, b: 2 });
        await stage.startWorker();
        assert.equal(queuesOf(await stage.runJobs(4)), "a a b b");
        await stage.stop();
        for (const job of jobs) assert.equal((await job.describe()).outcome, "succeeded");
        assertNoEarlyProbe(stage);
      },
    }),
  ),
  ...Object.entries(OUTAGES).map(
    ([outage, fault]): StagedScenario => ({
      name: `fallback: after ${outage}, the worker repeats its request on the shared route`,
      async play(stage) {
        await stage.createQueues(["a", "b"]);
        await stage.fill({ b: 2 });
        await stage.startWorker();
        const first = await stage.nextJob();
        failSharedRoute(stage, fault, 2);
        first.finish();
        await stage.runJobs(1);
        await stage.stop(MAY_REPORT_OUTAGES);
        assert.deepEqual(stage.requests.filter(isSeparate), []);
      },
    }),
  ),
  {
    name: "fallback: a gateway's 502 causes it for one request, and only until the shared route has worked",
    async play(stage) {
      failSharedRoute(stage, BAD_GATEWAY, 1);
      await stage.createQueues(["a", "b"]);
      await stage.fill({ a: 3 });
      await stage.startWorker();
      await stage.runJobs(1);
      const second = await stage.nextJob();
      // The worker may also name the failed request in one that asks for no jobs.
      const routes = stage.requests.filter(({ body }) => body.max).map(({ to }) => to);
      assert.deepEqual(routes, ["shared", "a", "shared"]);
      failSharedRoute(stage, BAD_GATEWAY, 2);
      second.finish();
      await stage.runJobs(1);
      await stage.stop(MAY_REPORT_OUTAGES);
      assert.equal(stage.requests.filter((request) => isSeparate(request) && request.body.max).length, 1);
    },
  },
  {
    name: "fallback: the outcomes of a refused request go to their own queues",
    async play(stage) {
      await stage.createQueues(["a", "b"]);
      const jobs = await stage.fill({ a: 1, b: 1 });
      await stage.startWorker({ concurrency: 2 });
      const started = await stage.nextJobs(2);
      failSharedRoute(stage, FORBIDDEN);
      for (const job of started) job.finish();
      await stage.stop();
      for (const job of jobs) assert.equal((await job.describe()).outcome, "succeeded");
    },
  },
  {
    name: "fallback: fair queues still take turns",
    async play(stage) {
      failSharedRoute(stage, FORBIDDEN);
      await stage.createQueues(["a", "empty", "b", "c"]);
      await stage.fill({ a: 3, b: 2, c: 2 });
      await stage.startWorker({ fair: true });
      assert.equal(queuesOf(await stage.runJobs(7)), "a b c a b c a");
      await stage.stop();
    },
  },
  {
    name: "fallback: a fair worker does not give all its free slots to one queue",
    async play(stage) {
      failSharedRoute(stage, FORBIDDEN);
      await stage.createQueues(["a", "b", "c"]);
      await stage.fill({ a: 6, b: 6, c: 6 });
      await stage.startWorker({ fair: true, concurrency: 6 });
      assert.equal(queuesOf(await stage.nextJobs(6)), "a a b b c c");
      await stage.stop();
    },
  },
  {
    name: "fallback: a stop interrupts the wait at each queue",
    async play(stage) {
      failSharedRoute(stage, FORBIDDEN);
      await stage.createQueues(["a", "b"]);
      await stage.startWorker();
      await stage.until("a wait at both queues", () => stage.requests.filter(isSeparate).filter(isWait).length >= 2);
      await stage.stop();
      for (const queue of ["a", "b"]) {
        await stage.request(`the interrupt at ${queue}`, ({ to, body }) => to === queue && body.interrupt !== undefined);
      }
      assertNoEarlyProbe(stage);
    },
  },
  {
    name: "fallback: a poll that was interrupted before its refusal waits at no queue",
    async play(stage) {
      const refusal = Promise.withResolvers<Fault>();
      stage.rule = (request) => {
        if (request.body.interrupt !== undefined) refusal.resolve(FORBIDDEN);
        return isShared(request) ? refusal.promise : PASS;
      };
      await stage.createQueues(["a", "b"]);
      await stage.startWorker();
      await stage.request("a poll", isWait);
      await stage.stop();
      assert.deepEqual(stage.requests.filter(isSeparate).filter(isWait), []);
    },
  },
  {
    name: "fallback: a poll that still waits at the shared route is interrupted there",
    async play(stage) {
      const interrupted = Promise.withResolvers<Fault>();
      await stage.createQueues(["a", "b"]);
      await stage.send("a");
      stage.rule = (request) => {
        if (isSeparate(request) || request === stage.requests[0]) return PASS;
        if (request.body.ack !== undefined) return FORBIDDEN;
        if (request.body.interrupt !== undefined) interrupted.resolve(PASS);
        return interrupted.promise;
      };
      // The poll for the two other slots is larger than the exchange, which therefore does not interrupt it.
      await stage.startWorker({ concurrency: 3 });
      const job = await stage.nextJob();
      await stage.until("the second poll", () => stage.requests.filter(isWait).length >= 2);
      job.finish();
      await stage.outcomeOf(job.handle);
      await stage.stop(MAY_REPORT_OUTAGES);
      const lastPoll = stage.requests.findLast(isWait);
      await stage.request("the interrupt", ({ to, body }) => to === lastPoll?.to && body.interrupt === lastPoll.body.receiverId);
    },
  },
];
