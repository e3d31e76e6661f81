/** What a queue stores about jobs that have ended: its stream of finished jobs, losses, held keys, and how long output stays. */
import { expect } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { fetchWithRetry, WAIT_MS_MAX } from "../checkout.ts";
import { DAY_MS } from "../fixture/clock.ts";
import { call, type FixtureNode, readBodies } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import {
  deliveries,
  LEASE_MS,
  queueUrl,
  receiveAtLeast,
  receiveOne,
  send,
  settle,
  snapshotQueue,
  succeed,
  waitForDeadLetters,
} from "./queues.ts";

const OUTPUT_TTL_MS = 3 * DAY_MS;

/** What `endJobs` adds to a stream of finished jobs. */
const ENDINGS = [
  { outcome: "succeeded", bodyText: "good", attempts: 1, result: "done" },
  { outcome: "dead", bodyText: "bad", error: "declined", failedStep: "charge" },
  { outcome: "purged", bodyText: "unwanted" },
];

/** Returns the job's reference. */
export async function runJob(url: string, body: string): Promise<string> {
  await call("POST", `${url}/messages`, { body, output: true });
  const message = await receiveOne(url);
  await succeed(url, message, "done");
  return message.ref;
}

async function endJobs(node: FixtureNode, name: string): Promise<void> {
  const url = queueUrl(node, name);
  await runJob(url, "good");
  await send(node, name, "bad");
  await settle(url, { reject: [{ receipt: (await receiveOne(url)).receipt, error: "declined", failedStep: "charge" }] });
  await waitForDeadLetters(url, 1);
  await send(node, name, "unwanted");
  await call("POST", `${url}/purge`);
}

export async function expectEndings(url: string, expected: readonly object[]): Promise<void> {
  await eventually(`${url} has ${expected.length} endings`, async () => (await readBodies(url)).length >= expected.length, WAIT_MS_MAX);
  expect((await readBodies(url)).map((body) => JSON.parse(body ?? "null"))).toMatchObject(expected);
}

export const finishedJobs: Feature = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS, finishedJobs: `/${name}/finished` });
    await endJobs(node, name);
    await expectEndings(`${node.pico}/${name}/finished`, ENDINGS);
  },

  condense: snapshotQueue,

  async read(node, name) {
    return { finished: await call("GET", `${node.pico}/${name}/finished`), dead: await call("GET", `${queueUrl(node, name)}/dead`) };
  },

  async resume(node, name) {
    await runJob(queueUrl(node, name), "later");
    await expectEndings(`${node.pico}/${name}/finished`, [...ENDINGS, { outcome: "succeeded", bodyText: "later" }]);
  },
};

/** The stream of finished jobs is closed, so the endings are only in the queue's own records. */
export const waitingEndings: Feature = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS, finishedJobs: `/${name}/closed` });
    await call("POST", `${node.pico}/${name}/closed`, undefined, { "pico-closed": "true" });
    await endJobs(node, name);
  },

  condense: snapshotQueue,

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}?seq=0`);
  },

  async resume(node, name) {
    await call("PATCH", queueUrl(node, name), { finishedJobs: `/${name}/finished` });
    await expectEndings(`${node.pico}/${name}/finished`, ENDINGS);
  },
};

/** One job was trimmed before it had finished, one has failed in a step, and one was cancelled while it ran, so that its key is held. */
export const interruptedJobs: Feature<{ refs: string[]; receipt: string }> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, ordered: true });
    await send(node, name, "lost");
    const lost = await receiveOne(url);
    await settle(url, { retry: [{ receipt: lost.receipt, delayMs: DAY_MS }] });
    await call("POST", `${node.pico}/${name}`, undefined, { "pico-trim-seq": "1" });
    await eventually(`${name} has lost a job`, async () => (await call<{ lost: number }>("GET", url)).lost === 1, WAIT_MS_MAX);

    await send(node, name, "failed");
    const failed = await receiveOne(url);
    await settle(url, { retry: [{ receipt: failed.receipt, delayMs: DAY_MS, error: "declined", failedStep: "charge" }] });

    for (const body of ["cancelled", "next"]) await send(node, name, body, { "pico-key": "k" });
    const cancelled = await receiveOne(url);
    await call("DELETE", `${url}/messages/${cancelled.ref}`);
    return { refs: [lost.ref, failed.ref, cancelled.ref], receipt: cancelled.receipt };
  },

  condense: snapshotQueue,

  async read(node, name, { refs }) {
    const jobs = await Promise.all(refs.map((ref) => call("GET", `${queueUrl(node, name)}/messages/${ref}`)));
    expect(jobs).toMatchObject([{ lost: true }, { failedStep: "charge" }, { outcome: "cancelled" }]);
    return jobs;
  },

  /** A key is held for a minute at most, so it may be free already. */
  async resume(node, name, { receipt }) {
    const url = queueUrl(node, name);
    expect(await call("POST", `${url}/settle`, { ack: [receipt] })).toMatchObject({ stale: [receipt] });
    expect(deliveries(await receiveAtLeast(url, 1))).toEqual(["next #1"]);
  },
};

async function outputTtlMsOf(node: FixtureNode, name: string, ref: string): Promise<number> {
  const { stream } = await call<{ stream: string }>("PUT", `${queueUrl(node, name)}/messages/${ref}/output`);
  const { headers } = await fetchWithRetry(node.pico + stream, { method: "HEAD" });
  return 1000 * Number(headers.get("pico-ttl"));
}

export const outputTtl: Feature<string> = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS, outputTtlMs: OUTPUT_TTL_MS });
    return runJob(queueUrl(node, name), "earlier");
  },

  condense: snapshotQueue,

  async read(node, name, ref) {
    return {
      ttlMs: await outputTtlMsOf(node, name, ref),
      output: await call("GET", `${queueUrl(node, name)}/messages/${ref}/output?from=0`),
    };
  },

  async resume(node, name) {
    expect(await outputTtlMsOf(node, name, await runJob(queueUrl(node, name), "later"))).toBe(OUTPUT_TTL_MS);
  },
};
