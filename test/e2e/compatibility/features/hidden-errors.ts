/** A queue with `hideErrors`. One job is dead, and a worker holds another. */
import { expect } from "bun:test";
import { call, type FixtureNode, readBodies } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { PROGRESS, spill, startWithProgress } from "./outputs.ts";
import { describeQueue, LEASE_MS, queueUrl, settle, snapshotQueue, waitForDeadLetters } from "./queues.ts";
import type { Delivery } from "./steps.ts";
import { sign } from "./tokens.ts";

const ERROR = "the database has refused the password";

/** Reads the output as a page does, with a token that is signed for its stream alone. */
async function checkHidden(node: FixtureNode, name: string, { ref }: Delivery): Promise<void> {
  const url = queueUrl(node, name);
  const stream = await spill(url, ref);
  const token = await sign(node, { streams: [stream] });
  const events = (await readBodies(`${node.pico}${stream}?access_token=${token}`)).map((body) => JSON.parse(body ?? "null"));
  expect(events).toEqual([PROGRESS, { type: "dead", error: "the job has failed" }]);
  expect(await call("GET", `${url}/messages/${ref}`)).toMatchObject({ state: "dead", error: ERROR });
}

export const hiddenErrors: Feature<{ dead: Delivery; running: Delivery }> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, hideErrors: true });
    const dead = await startWithProgress(url);
    await settle(url, { reject: [{ receipt: dead.receipt, error: ERROR }] });
    await waitForDeadLetters(url, 1);
    return { dead, running: await startWithProgress(url) };
  },

  condense: snapshotQueue,

  async read(node, name, { dead }) {
    const url = queueUrl(node, name);
    await checkHidden(node, name, dead);
    return { queue: await describeQueue(url) };
  },

  async resume(node, name, { running }) {
    const url = queueUrl(node, name);
    await settle(url, { reject: [{ receipt: running.receipt, error: ERROR }] });
    await waitForDeadLetters(url, 2);
    await checkHidden(node, name, running);
  },
};
