/** A job whose delivery never reaches the worker keeps its attempt. The leases here outlast the scenarios, so none of them expires. */
import assert from "node:assert/strict";
import { type Fault, PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { inEachLayout, type Rule, respondWith } from "./layouts.ts";
import { isWait, MAY_REPORT_OUTAGES, type Stage, type StagedScenario } from "./stage.ts";

const LOSSES: Readonly<Record<string, Fault>> = {
  "a reset": { kind: "drop" },
  "a gateway's 504": { kind: "answer", status: 504 },
  "the server's 503": serverError(503, "unavailable", { "retry-after": "0" }),
  "a malformed response": { kind: "answer", status: 200, body: '{"messages":[{' },
};

const GATEWAY_400: Fault = { kind: "answer", status: 400, body: "<h1>Bad Request</h1>" };

export interface Loss {
  readonly rule: Rule;
  /** The id of the request whose response was replaced. */
  id: string | null;
}

/** Replaces the first response that has a job with the fault. */
export function loseFirstDelivery(stage: Stage, fault: Fault): Loss {
  const loss: Loss = {
    id: null,
    async rule({ target, body }) {
      if (loss.id !== null || body.requestId === undefined) return PASS;
      const response = (await stage.forward(body, target)) as { messages: unknown[] };
      if (loss.id !== null || response.messages.length === 0) return respondWith(response);
      loss.id = body.requestId;
      return fault;
    },
  };
  return loss;
}

async function sendToIdleWorker(stage: Stage) {
  await stage.request("a poll", isWait);
  return stage.send("jobs");
}

export const LOST_DELIVERY_SCENARIOS: readonly StagedScenario[] = [
  ...Object.entries(LOSSES).flatMap(([name, fault]) =>
    inEachLayout(`lost delivery: a job with one attempt runs once after ${name}`, async (stage, start) => {
      const loss = loseFirstDelivery(stage, fault);
      let isArmed = false;
      await start((request) => (isArmed ? loss.rule(request) : PASS));
      // A malformed response ends a worker that has had no other yet, because its address may be wrong.
      await stage.send("jobs");
      const first = await stage.nextJob();
      const job = await stage.send("jobs");
      isArmed = true;
      first.finish();
      await stage.runJobs(1);
      assert.equal(await stage.outcomeOf(job), "succeeded");
      await stage.stop(MAY_REPORT_OUTAGES);
      assert.equal((await stage.ending()).deliveries, 2);
      assert.deepEqual([...new Set(stage.requests.flatMap(({ body }) => body.lostRequests ?? []))], [loss.id]);
      const ids = stage.requests.flatMap(({ body }) => body.requestId ?? []);
      assert.equal(new Set(ids).size, ids.length, "two requests have the same id");
    }),
  ),
  ...inEachLayout("lost delivery: a worker that stops gives back the job of a response that hangs", async (stage, start) => {
    const loss = loseFirstDelivery(stage, { kind: "hang" });
    await start(loss.rule);
    const job = await sendToIdleWorker(stage);
    await stage.until("the lease", () => loss.id);
    await stage.stop(MAY_REPORT_OUTAGES);
    await stage.until("the job's release", async () => (await job.describe()).state === "ready");
    const [again] = await stage.queue("jobs").receive();
    assert.equal(again?.attempt, 1);
  }),
  {
    name: "lost delivery: a request whose queue could not be reached is named again",
    async play(stage) {
      const loss = loseFirstDelivery(stage, { kind: "drop" });
      let failedCount = 0;
      stage.rule = async (request) => {
        const { lostRequests = [], ...body } = request.body;
        if (lostRequests.length === 0 || ++failedCount > 3) return loss.rule(request);
        return respondWith({ ...(await stage.forward({ ...body, waitMs: 0 })), failed: lostRequests });
      };
      await stage.createQueues(["other", "jobs"], { attemptsMax: 1 });
      await stage.startWorker();
      const job = await sendToIdleWorker(stage);
      await stage.runJobs(1);
      assert.equal(await stage.outcomeOf(job), "succeeded");
      await stage.stop(MAY_REPORT_OUTAGES);
    },
  },
  {
    name: "lost delivery: a gateway's own 400 neither ends the worker nor makes it forget the request",
    async play(stage) {
      const loss = loseFirstDelivery(stage, { kind: "drop" });
      let namingCount = 0;
      stage.rule = (request) => (request.body.lostRequests !== undefined && ++namingCount === 1 ? GATEWAY_400 : loss.rule(request));
      await stage.createQueues(["jobs"], { attemptsMax: 1 });
      await stage.startWorker();
      const job = await sendToIdleWorker(stage);
      await stage.runJobs(1);
      assert.equal(await stage.outcomeOf(job), "succeeded");
      assert.ok(namingCount > 1, "the worker has not named the request again");
      await stage.stop(MAY_REPORT_OUTAGES);
    },
  },
  ...inEachLayout("lost delivery: the server's 400 ends the worker", async (stage, start) => {
    await start(() => serverError(400, "bad_request"));
    assert.equal((await stage.ending()).worker, "throws");
  }),
];
