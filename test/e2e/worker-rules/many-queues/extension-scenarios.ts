/** The rule for an extension of a short lease that gets no response, as from a frozen node behind a load balancer. */
import assert from "node:assert/strict";
import { PASS } from "../../../client/case-stage.ts";
import type { StagedScenario, WorkerRequest } from "./stage.ts";

const SHORT_LEASE_MS = 4000;
/**
 * A request that times out is reported as an outage, so this shows that the worker has not waited for that. A stall of the machine may
 * still cost it the lease, which is therefore allowed.
 */
const NO_OUTAGE = /^((failure|warning)(, )?)*$/;

const ROUTES = [
  { name: "its queue's route", labels: ["a"], to: "a" },
  { name: "the shared route", labels: ["a", "b"], to: "shared" },
];

const isExtension = ({ body }: WorkerRequest): boolean => (body.extend ?? []).length > 0;

export const EXTENSION_SCENARIOS: readonly StagedScenario[] = ROUTES.map(({ name, labels, to }) => ({
  name: `an extension that gets no response at ${name} is sent again before it times out`,
  async play(stage) {
    await stage.createQueues(labels, { leaseMs: SHORT_LEASE_MS });
    await stage.send("a");
    stage.rule = (request) => (request === stage.requests.find(isExtension) ? { kind: "hang" } : PASS);
    await stage.startWorker();
    await stage.nextJob();
    const first = await stage.request("an extension", isExtension);
    const second = await stage.request("its copy", (request) => request !== first && isExtension(request));
    assert.deepEqual([first.to, second.to], [to, to]);
    assert.deepEqual(second.body.extend, first.body.extend);
    await stage.stop(NO_OUTAGE);
  },
}));
