/** The priorities and the summaries of steps of finished jobs, in their stream and while they wait for it. */
import { eventually } from "../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../checkout.ts";
import { DAY_MS } from "../fixture/clock.ts";
import { call, type FixtureNode } from "../fixture/node.ts";
import { expectEndings } from "./endings.ts";
import type { Feature } from "./feature.ts";
import { LEASE_MS, queueUrl, receiveAtLeast, receiveOne, settle, snapshotQueue, waitForDeadLetters } from "./queues.ts";

const CHARGE = { type: "step", name: "chärge" };
const APPROVAL = { type: "wait", name: "approval", ms: DAY_MS };
const APPROVED = { type: "signal", name: "approval" };

function endingsOf(firstRef: string): object[] {
  return [
    { outcome: "dead", ref: firstRef, priority: 7, steps: [CHARGE] },
    { outcome: "succeeded", firstRef, priority: 7, steps: [CHARGE, APPROVAL, APPROVED] },
  ];
}

/** A job dies, is moved by a redrive out of a dead-letter queue, and succeeds. Returns its first reference once its steps are deleted. */
async function runMovedJob(node: FixtureNode, name: string): Promise<string> {
  const url = queueUrl(node, name);
  await call("PUT", queueUrl(node, `${name}-dead`), { source: `/${name}/dead`, trim: true });
  await call("POST", `${url}/messages`, { body: "order", priority: 7 });
  const first = await receiveOne(url);
  const stepsUrl = `${url}/messages/${first.ref}/steps`;
  await call("POST", stepsUrl, { receipt: first.receipt, from: 0, step: { ...CHARGE, value: 1 } });
  await settle(url, { reject: [{ receipt: first.receipt, error: "declined" }] });
  await waitForDeadLetters(url, 1);
  await call("POST", `${url}/redrive`);
  for (const { ref, receipt } of await receiveAtLeast(url, 1)) {
    await call("POST", `${url}/messages/${ref}/steps`, { receipt, from: 1, step: APPROVAL });
    await call("POST", `${url}/messages/${ref}/signals`, { name: APPROVED.name, value: true });
    await settle(url, { ack: [receipt] });
  }
  await eventually("the steps are gone", async () => (await call<{ steps: [] }>("GET", stepsUrl)).steps.length === 0, WAIT_MS_MAX);
  return first.ref;
}

export const stepSummaries: Feature = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS, fair: true, finishedJobs: `/${name}/finished` });
    await expectEndings(`${node.pico}/${name}/finished`, endingsOf(await runMovedJob(node, name)));
  },

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}/finished`);
  },
};

/** The stream of finished jobs is closed, so the summary and the job's first origin are only in the queue's own records. */
export const waitingSummaries: Feature<string> = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS, fair: true, finishedJobs: `/${name}/closed` });
    await call("POST", `${node.pico}/${name}/closed`, undefined, { "pico-closed": "true" });
    return runMovedJob(node, name);
  },

  condense: snapshotQueue,

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}?seq=0`);
  },

  async resume(node, name, firstRef) {
    await call("PATCH", queueUrl(node, name), { finishedJobs: `/${name}/finished` });
    await expectEndings(`${node.pico}/${name}/finished`, endingsOf(firstRef));
  },
};
