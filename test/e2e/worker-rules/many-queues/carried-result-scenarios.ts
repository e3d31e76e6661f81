/** A small result travels with the worker's next receive. If that does not finish the job, the worker reports the result as usual. */
import assert from "node:assert/strict";
import { type Fault, PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { inEachLayout, respondWith } from "./layouts.ts";
import { MAY_REPORT_OUTAGES, type Stage, type StagedScenario, type WorkerRequest } from "./stage.ts";

export const hasResults = ({ body }: WorkerRequest): boolean => (body.results ?? []).length > 0;

/**
 * Sends jobs with output until a receive has carried the result of one, and checks that each has its result. A handler that lasts 100 ms
 * reports its start, and then its result is not carried, so on a slow machine this takes several jobs. Returns their number.
 */
export async function runUntilCarried(stage: Stage, label = "jobs"): Promise<number> {
  // The server leaves a queue's first result to a report, because it must create the storage for outputs.
  await (await stage.send(label, { output: true }, [{ do: "report" }])).result();
  for (let count = 2; ; count++) {
    const job = await stage.send(label, { output: true }, []);
    assert.equal(await stage.outcomeOf(job), "succeeded");
    assert.equal(await job.result(), "done");
    if (stage.requests.some(hasResults)) return count;
  }
}

const MISHAPS: Readonly<Record<string, (stage: Stage, request: WorkerRequest) => Fault | Promise<Fault>>> = {
  "its response is lost": () => ({ kind: "lose-answer" }),
  "it never reaches the server": () => ({ kind: "drop" }),
  "a proxy finds it too large": () => ({ kind: "answer", status: 413 }),
  "the node rejects the request": () => serverError(400, "bad_request"),
  "the coordinator does not store it": async (stage, { target, body: { results: _, ...body } }) =>
    respondWith(await stage.forward(body, target)),
};

export const CARRIED_RESULT_SCENARIOS: readonly StagedScenario[] = [
  ...inEachLayout("carried result: it needs no report and no acknowledgement", async (stage, start) => {
    await start(() => PASS);
    await runUntilCarried(stage);
    await stage.stop();
    const [carried] = stage.requests.find(hasResults)?.body.results ?? [];
    assert.equal(carried?.json, '"done"');
    // A worker checks the leases of its jobs with output at intervals, so a check may name any job that has not ended yet.
    const writes = stage.requests.map(({ body: { check: _, ...body } }) => body);
    assert.equal(writes.filter((body) => JSON.stringify(body).includes(`"${carried.receipt}"`)).length, 1);
  }),
  ...Object.entries(MISHAPS).flatMap(([name, mishap]) =>
    inEachLayout(`carried result: the job runs once, has its result and causes no warning if ${name}`, async (stage, start) => {
      await start((request) => (hasResults(request) ? mishap(stage, request) : PASS));
      const count = await runUntilCarried(stage);
      await stage.stop(MAY_REPORT_OUTAGES);
      assert.equal((await stage.ending()).deliveries, count);
    }),
  ),
  ...inEachLayout("carried result: a job that is cancelled meanwhile causes a warning", async (stage, start) => {
    await start(async (request) => {
      for (const { ref } of request.body.results ?? []) await stage.queue("jobs").job(ref).cancel();
      return PASS;
    });
    while (!stage.requests.some(hasResults)) await stage.outcomeOf(await stage.send("jobs", { output: true }, []));
    await stage.stop(/^warning$/);
  }),
  ...inEachLayout("carried result: it causes that warning also if the receive is refused", async (stage, start) => {
    await start(async (request) => {
      for (const { ref } of request.body.results ?? []) await stage.queue("jobs").job(ref).cancel();
      return hasResults(request) ? serverError(429, "rate_limited", { "retry-after": "0" }) : PASS;
    });
    while (!stage.requests.some(hasResults)) await stage.outcomeOf(await stage.send("jobs", { output: true }, []));
    await stage.stop(/warning/);
  }),
  ...inEachLayout("carried result: one that is large or follows a report is not carried", async (stage, start) => {
    await start(() => PASS);
    const reporting = await stage.send("jobs", { output: true }, [{ do: "report" }]);
    assert.equal(await reporting.result(), "done");
    const large = await stage.send("jobs", { output: true }, [{ do: "set the result", value: { kind: "text", bytes: 8193 } }]);
    assert.equal(await large.result(), "x".repeat(8191));
    await stage.stop();
    assert.deepEqual(stage.requests.filter(hasResults), []);
  }),
];
