/** A fair queue, with priorities on jobs that are ready, running, delayed and dead, and on a schedule. */
import { expect } from "bun:test";
import { DAY_MS } from "../fixture/clock.ts";
import { call } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { LEASE_MS, type Message, queueUrl, receiveOne, settle, snapshotQueue, waitForDeadLetters } from "./queues.ts";

const READY_JOBS = [
  { body: "low", priority: -100 },
  { body: "of the busy key", key: "busy" },
  { body: "of an idle key", key: "idle" },
  { body: "urgent", priority: 100 },
];

async function lease(url: string, job: object): Promise<Message> {
  await call("POST", `${url}/messages`, job);
  return receiveOne(url);
}

export const fairQueues: Feature<Record<"running" | "retried" | "dead", string>> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, fair: true });
    const running = await lease(url, { body: "running", key: "busy", priority: 1 });
    const retried = await lease(url, { body: "retried", priority: -2 });
    await settle(url, { retry: [{ receipt: retried.receipt, delayMs: DAY_MS }] });
    const dead = await lease(url, { body: "dead", priority: 3 });
    await settle(url, { reject: [{ receipt: dead.receipt, error: "hopeless" }] });
    await waitForDeadLetters(url, 1);
    for (const job of READY_JOBS) await call("POST", `${url}/messages`, job);
    await call("PUT", `${url}/schedules/yearly`, { cron: "0 0 1 7 *", body: "tick", headers: [{ name: "pico-priority", value: "4" }] });
    return { running: running.ref, retried: retried.ref, dead: dead.ref };
  },

  condense: snapshotQueue,

  async read(node, name, refs) {
    const url = queueUrl(node, name);
    const jobs = await Promise.all(Object.values(refs).map((ref) => call("GET", `${url}/messages/${ref}`)));
    expect(jobs).toMatchObject([{ priority: 1 }, { priority: -2 }, { priority: 3 }]);
    expect(await call("GET", url)).toMatchObject({ fair: true });
    return { jobs, schedules: await call("GET", `${url}/schedules`) };
  },

  async resume(node, name, { retried }) {
    const url = queueUrl(node, name);
    await call("POST", `${url}/messages/${retried}/retry`);
    await call("POST", `${url}/redrive`);
    for (const body of ["urgent", "dead", "of an idle key", "of the busy key", "retried", "low"]) {
      expect(await call("POST", `${url}/receive`, { max: 1, waitMs: 20_000 })).toMatchObject({ messages: [{ body }] });
    }
  },
};
