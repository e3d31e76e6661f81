/** The rules of a worker of many queues whose server has `POST /_sys/receive`. */
import assert from "node:assert/strict";
import { type Fault, PASS } from "../../../client/case-stage.ts";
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

const SIXTY_QUEUES = Array.from({ length: 60 }, (_, index) => `q${index + 1}`);
/** A queue drops a job only if it was sent at least a second before the delivery of the original. */
const UNIQUE_MARGIN_MS = 1500;
const HOUR_MS = 3_600_000;
/** A worker extends a lease after a quarter of it, and the rest must outlast a stall of the machine. */
const EXTENDED_LEASE_MS = 30_000;

const isRelease = ({ body }: WorkerRequest): boolean => (body.release ?? []).length > 0;
const isAck = ({ body }: WorkerRequest): boolean => (body.ack ?? []).length > 0;
const isExtension = ({ body }: WorkerRequest): boolean => (body.extend ?? []).length > 0;

/** Responds as a node does that cannot reach the queues of the request's receipts. */
async function failReceipts(stage: Stage, { body }: WorkerRequest): Promise<Fault> {
  const { ack = [], extend = [], ...rest } = body;
  const response = { ...(await stage.forward(rest)), failed: [...ack, ...extend.map(({ receipt }) => receipt)] };
  return { kind: "answer", status: 200, headers: { "content-type": "application/json" }, body: JSON.stringify(response) };
}

const COSTS: readonly StagedScenario[] = [
  {
    name: "many queues: empty queues cost no requests",
    async play(stage) {
      await stage.createQueues(SIXTY_QUEUES);
      await stage.fill({ q60: 10 });
      await stage.startWorker();
      await stage.runJobs(9);
      await stage.nextJob();
      assert.equal(stage.requests.length, 10);
      await stage.stop();
      assert.deepEqual(stage.requests.filter(isSeparate), []);
    },
  },
  {
    name: "many queues: an idle worker holds one connection, on which it gets the next job",
    async play(stage) {
      await stage.createQueues(SIXTY_QUEUES);
      await stage.startWorker({ concurrency: 10 });
      await stage.request("a poll", isWait);
      await stage.pause();
      await stage.until("a single connection", async () => (await stage.connectionCount()) === 1);
      await stage.send("q60");
      await stage.nextJob();
      assert.ok(stage.requests.every((request) => isShared(request) && isWait(request)));
      await stage.stop();
    },
  },
  {
    name: "many queues: the extensions of all queues go to the shared route, and ask for no job",
    async play(stage) {
      await stage.createQueues(["a", "b"], { leaseMs: EXTENDED_LEASE_MS });
      await stage.fill({ a: 1, b: 1 });
      await stage.startWorker({ concurrency: 3 });
      await stage.nextJobs(2);
      const extended = () => new Set(stage.requests.flatMap(({ body }) => body.extend ?? []).map(({ receipt }) => receipt));
      await stage.until("both extensions", () => extended().size === 2);
      await stage.stop();
      assert.deepEqual(stage.requests.filter(isSeparate), []);
      assert.ok(stage.requests.filter(isExtension).every(({ body }) => body.max === 0));
    },
  },
  {
    name: "many queues: a name that is listed twice counts once",
    async play(stage) {
      await stage.createQueues(["a", "b"]);
      await stage.fill({ a: 2, b: 2 });
      await stage.startWorker({ fair: true }, ["a", "b", "a"]);
      assert.equal(queuesOf(await stage.runJobs(4)), "a b a b");
      await stage.stop();
      assert.deepEqual(stage.requests.filter(isSeparate), []);
    },
  },
];

const FREE_SLOTS: readonly StagedScenario[] = [
  {
    name: "many queues: three rate-limited queues that get a job at the same moment all run it",
    async play(stage) {
      await stage.createQueues(["a", "b", "c"], { rateMax: 1, ratePeriodMs: HOUR_MS });
      await stage.startWorker();
      await stage.request("a poll", isWait);
      await stage.pause();
      const jobs = await stage.fill({ a: 1, b: 1, c: 1 });
      await stage.runJobs(3);
      await stage.stop();
      for (const job of jobs) assert.equal(await stage.outcomeOf(job), "succeeded");
      assert.deepEqual(stage.requests.filter(isRelease), []);
    },
  },
  {
    name: "many queues: a unique job keeps its name while the worker has no slot for it",
    async play(stage) {
      await stage.createQueues(["a", "b"]);
      await stage.startWorker();
      await stage.request("a poll", isWait);
      await stage.pause();
      await Promise.all([stage.send("a", { unique: "sync" }), stage.send("b", { unique: "sync" })]);
      const first = await stage.nextJob();
      await stage.pause();
      const copy = await stage.send(first.queue === "a" ? "b" : "a", { unique: "sync" });
      await Bun.sleep(UNIQUE_MARGIN_MS);
      first.finish();
      await stage.runJobs(1);
      assert.equal(await stage.outcomeOf(copy), "duplicate");
      await stage.expectNoStart();
      await stage.stop();
      assert.deepEqual(stage.requests.filter(isRelease), []);
    },
  },
  {
    name: "many queues: a job that must run alone does so, even if a later queue has jobs",
    async play(stage) {
      await stage.createQueues(["a", "b"], { attemptsMax: 2, backoffMs: 10 });
      const suspect = await stage.send("b");
      await stage.until("a lease", async () => (await stage.queue("b").receive({ leaseMs: 1000 })).length > 0);
      await stage.until("the lease's end", async () => (await suspect.describe()).state === "ready");
      await stage.fill({ a: 2 });
      await stage.startWorker({ concurrency: 4 }, ["b", "a"]);
      const first = await stage.nextJob();
      assert.equal(first.queue, "b");
      await stage.expectNoStart();
      first.finish();
      await stage.nextJobs(2);
      await stage.stop();
      assert.equal(await stage.outcomeOf(suspect), "succeeded");
    },
  },
  {
    name: "many queues: an urgent job waits for only one of the jobs that must run alone",
    async play(stage) {
      await stage.createQueues(["urgent", "bulk"], { attemptsMax: 2, backoffMs: 10 });
      await stage.fill({ bulk: 8 });
      assert.equal((await stage.queue("bulk").receive({ max: 8, leaseMs: 1000 })).length, 8);
      await stage.until("the leases' end", async () => (await stage.queue("bulk").describe()).ready === 8);
      await stage.startWorker({ concurrency: 20 });
      const first = await stage.nextJob();
      await stage.send("urgent");
      await stage.until("the urgent job", async () => (await stage.queue("urgent").describe()).ready === 1);
      await stage.expectNoStart();
      first.finish();
      assert.equal(queuesOf(await stage.runJobs(8)), `urgent${" bulk".repeat(7)}`);
      await stage.stop();
    },
  },
];

const DIVISION: readonly StagedScenario[] = [
  {
    name: "many queues: without fair, a later queue gets only the slots that the earlier ones cannot fill",
    async play(stage) {
      await stage.createQueues(["a", "b", "c"]);
      await stage.fill({ a: 3, b: 2, c: 2 });
      await stage.startWorker({ concurrency: 4 });
      const jobs = await stage.nextJobs(4);
      assert.equal(queuesOf(jobs), "a a a b");
      assert.equal(stage.requests.length, 1);
      jobs[0]?.finish();
      assert.equal(queuesOf(await stage.runJobs(3)), "b c c");
      await stage.stop();
    },
  },
  {
    name: "fair: slots that are free together are divided evenly, and a short queue leaves its share to the others",
    async play(stage) {
      await stage.createQueues(["a", "b", "c"]);
      await stage.fill({ a: 8, b: 1, c: 8 });
      await stage.startWorker({ fair: true, concurrency: 7 });
      const jobs = await stage.nextJobs(7);
      assert.equal(queuesOf(jobs), "a a a b c c c");
      await stage.stop();
    },
  },
  {
    name: "fair: a free slot goes to the queue with the fewest running jobs, so slow jobs do not take over the worker",
    async play(stage) {
      await stage.createQueues(["slow", "quick"]);
      await stage.fill({ slow: 5, quick: 5 });
      await stage.startWorker({ fair: true, concurrency: 2 });
      const [quick, slow] = await stage.nextJobs(2);
      assert.deepEqual([quick?.queue, slow?.queue], ["quick", "slow"]);
      quick?.finish();
      assert.equal(queuesOf(await stage.runJobs(5)), "quick quick quick quick slow");
      await stage.stop();
    },
  },
  {
    name: "fair: equal queues take turns",
    async play(stage) {
      await stage.createQueues(["a", "empty", "b", "c"]);
      await stage.fill({ a: 4, b: 2, c: 3 });
      await stage.startWorker({ fair: true });
      assert.equal(queuesOf(await stage.runJobs(9)), "a b c a b c a c a");
      await stage.stop();
    },
  },
  {
    name: "fair: the queue that has got a slot left over is the last to get another",
    async play(stage) {
      await stage.createQueues(["a", "b"]);
      await stage.fill({ a: 4, b: 4 });
      await stage.startWorker({ fair: true, concurrency: 3 });
      const jobs = await stage.nextJobs(3);
      assert.equal(queuesOf(jobs), "a a b");
      jobs[0]?.finish();
      assert.equal((await stage.nextJob()).queue, "b");
      await stage.stop();
    },
  },
];

const FAILURES: readonly StagedScenario[] = [
  {
    name: "many queues: failed outcomes are repeated at their own queue, hold up no job, and delay a stop",
    async play(stage) {
      const recovery = Promise.withResolvers<Fault>();
      stage.rule = (request) => {
        if (isSeparate(request)) return recovery.promise;
        return isAck(request) ? failReceipts(stage, request) : PASS;
      };
      await stage.createQueues(["a", "b"]);
      const jobs = await stage.fill({ b: 5 });
      await stage.startWorker();
      // These are more than the worker has exchanges.
      await stage.runJobs(5);
      await stage.until("the last acknowledgement", () => stage.requests.filter(isShared).filter(isAck).length >= 5);
      stage.requestStop();
      await stage.pause();
      assert.equal(stage.hasEnded, false, "the worker has ended before its outcomes were stored");
      recovery.resolve(PASS);
      await stage.stop(MAY_REPORT_OUTAGES);
      for (const job of jobs) assert.equal((await job.describe()).outcome, "succeeded");
      assert.ok(stage.requests.filter(isSeparate).every((request) => request.to === "b" && isAck(request)));
    },
  },
  {
    name: "many queues: a failed acknowledgement that was stored after all is not reported as a lost lease",
    async play(stage) {
      stage.rule = async (request) => {
        if (!isShared(request) || !isAck(request)) return PASS;
        await stage.forward({ ...request.body, max: 0 });
        return failReceipts(stage, request);
      };
      await stage.createQueues(["a", "b"]);
      const job = await stage.send("b");
      await stage.startWorker();
      await stage.runJobs(1);
      await stage.request("the repeat", (request) => request.to === "b" && isAck(request));
      await stage.stop();
      assert.equal((await job.describe()).outcome, "succeeded");
    },
  },
  {
    name: "many queues: a failed extension is repeated at its own queue, and holds up no other",
    async play(stage) {
      const recovery = Promise.withResolvers<Fault>();
      stage.rule = (request) => {
        if (isSeparate(request)) return recovery.promise;
        return request === stage.requests.find(isExtension) ? failReceipts(stage, request) : PASS;
      };
      await stage.createQueues(["a", "b"], { leaseMs: EXTENDED_LEASE_MS });
      await stage.send("a");
      await stage.startWorker({ concurrency: 2 });
      await stage.nextJob();
      const repeat = await stage.request("the repeat", (request) => request.to === "a" && isExtension(request));
      const failedReceipt = repeat.body.extend?.[0]?.receipt;
      await stage.send("b");
      await stage.request("an extension for the other queue", (request) => {
        return isShared(request) && (request.body.extend ?? []).some(({ receipt }) => receipt !== failedReceipt);
      });
      recovery.resolve(PASS);
      // On a slow machine, the first lease may have run out meanwhile.
      await stage.stop(/.*/);
    },
  },
  {
    name: "many queues: a poll that fails after its interrupt is replaced by a new one",
    async play(stage) {
      const failure = Promise.withResolvers<Fault>();
      const isSmallPoll = (request: WorkerRequest): boolean => isWait(request) && request.body.max === 1;
      stage.rule = (request) => {
        const failingId = stage.requests.find(isSmallPoll)?.body.receiverId;
        return failingId !== undefined && request.body.receiverId === failingId ? failure.promise : PASS;
      };
      await stage.createQueues(["a", "b"]);
      await stage.send("a");
      await stage.startWorker({ concurrency: 2 });
      const first = await stage.nextJob();
      const { receiverId } = (await stage.request("a poll for the other slot", isSmallPoll)).body;
      first.finish();
      await stage.request("its interrupt", ({ body }) => body.interrupt === receiverId);
      const earlierCount = stage.requests.length;
      failure.resolve({ kind: "answer", status: 503 });
      await stage.until("a new poll", () => {
        return stage.requests.slice(earlierCount).some((request) => isWait(request) && request.body.receiverId !== receiverId);
      });
      await stage.send("a");
      await stage.runJobs(1);
      await stage.stop(MAY_REPORT_OUTAGES);
    },
  },
  {
    name: "many queues: a queue that does not exist ends the worker",
    async play(stage) {
      await stage.createQueues(["a"]);
      await stage.startWorker({}, ["a", "missing"]);
      assert.equal((await stage.ending()).worker, "throws");
    },
  },
  {
    name: "many queues: a stop interrupts the poll with one request",
    async play(stage) {
      await stage.createQueues(["a", "b", "c"]);
      await stage.startWorker();
      await stage.request("a poll", isWait);
      await stage.stop();
      const [interrupt, ...others] = stage.requests.filter((request) => !isWait(request));
      assert.deepEqual(others, []);
      assert.deepEqual([interrupt?.to, interrupt?.body.max], ["shared", 0]);
      assert.ok(stage.requests.some(({ body }) => body.receiverId !== undefined && body.receiverId === interrupt?.body.interrupt));
    },
  },
];

export const SHARED_ROUTE_SCENARIOS: readonly StagedScenario[] = [...FAILURES, ...COSTS, ...FREE_SLOTS, ...DIVISION];
