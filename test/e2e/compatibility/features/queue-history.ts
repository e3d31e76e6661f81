/** What a queue remembers besides its open jobs: how jobs have ended, unique names, snoozes, the times of ids, and the last run of a schedule. */
import { expect } from "bun:test";
import { DAY_MS, HOUR_MS } from "../fixture/clock.ts";
import { call } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { deliveries, describeQueue, LEASE_MS, queueUrl, receive, receiveAtLeast, receiveOne, settle, snapshotQueue } from "./queues.ts";

/** Returns the job's reference. */
async function sendJob(url: string, body: string, options: object = {}): Promise<string> {
  return (await call<{ ref: string }>("POST", `${url}/messages`, { body, ...options })).ref;
}

async function sendCreatedAt(url: string, body: string, createdAtMs: number): Promise<void> {
  const headers = [
    { name: "pico-message-id", value: "once" },
    { name: "pico-created-at", value: String(createdAtMs) },
  ];
  await sendJob(url, body, { headers });
}

/** Senders hold the references of their jobs. */
export const queueHistory: Feature<Record<string, string>> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, deduplicationMs: DAY_MS, historyMax: 500 });
    const refs: Record<string, string> = {};

    refs.purged = await sendJob(url, "purged");
    await call("POST", `${url}/purge`);
    refs.succeeded = await sendJob(url, "succeeded", { id: "once" });
    await settle(url, { ack: [(await receiveOne(url)).receipt] });
    refs.duplicate = await sendJob(url, "duplicate", { id: "once" });
    refs.cancelled = await sendJob(url, "cancelled");
    await call("DELETE", `${url}/messages/${refs.cancelled}`);
    refs.snoozed = await sendJob(url, "snoozed");
    await settle(url, { snooze: [{ receipt: (await receiveOne(url)).receipt, delayMs: DAY_MS }] });
    refs.unique = await sendJob(url, "unique", { unique: "nämé", delayMs: DAY_MS });
    refs.notUnique = await sendJob(url, "not unique", { unique: "nämé" });
    expect(await receive(url)).toEqual([]);
    return refs;
  },

  condense: snapshotQueue,

  async read(node, name, refs) {
    const url = queueUrl(node, name);
    const responses: Record<string, unknown> = {
      queue: await describeQueue(url),
      history: await call("GET", `${url}/messages?state=done`),
    };
    for (const [label, ref] of Object.entries(refs)) responses[label] = await call("GET", `${url}/messages/${ref}`);
    return responses;
  },

  async resume(node, name, refs) {
    const url = queueUrl(node, name);
    const late = await sendJob(url, "still not unique", { unique: "nämé" });
    expect(await receive(url)).toEqual([]);
    expect(await call("GET", `${url}/messages/${late}`)).toMatchObject({ outcome: "duplicate", duplicateOf: refs.unique });

    // The attempt that ended with a snooze does not count.
    await call("POST", `${url}/messages/${refs.snoozed}/retry`);
    const snoozed = await receiveOne(url);
    expect(snoozed).toMatchObject({ ref: refs.snoozed, attempt: 1 });
    await settle(url, { ack: [snoozed.receipt] });
    const { messages } = await call<{ messages: { ref: string }[] }>("GET", `${url}/messages?state=done`);
    expect(messages.map(({ ref }) => ref)).toEqual([refs.snoozed, late, refs.notUnique, refs.cancelled, refs.duplicate, refs.succeeded]);
  },

  async afterYears(node, name) {
    expect(deliveries(await receiveAtLeast(queueUrl(node, name), 2))).toEqual(["snoozed #1", "unique #1"]);
  },
};

export const lastRuns: Feature = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS });
    await call("PUT", `${url}/schedules/report`, { everyMs: 500, body: "tick" });
    const ticks = await receiveAtLeast(url, 1);
    await call("PUT", `${url}/schedules/report`, { everyMs: DAY_MS, body: "tick" });
    ticks.push(...(await receive(url)));
    await settle(url, { ack: ticks.map(({ receipt }) => receipt) });
  },

  condense: snapshotQueue,

  async read(node, name) {
    const schedule = await call<object>("GET", `${queueUrl(node, name)}/schedules/report`);
    expect(schedule).toMatchObject({ lastRun: { outcome: "succeeded" } });
    return schedule;
  },
};

/** An id whose window counts from the creation of its job, as the outbox sends it. The job was created a day before its append. */
export const creationTimes: Feature<number> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    const createdAtMs = node.clock.nowMs() - DAY_MS;
    await call("PUT", url, { leaseMs: LEASE_MS, deduplicationMs: HOUR_MS });
    await sendCreatedAt(url, "first", createdAtMs);
    await settle(url, { ack: [(await receiveOne(url)).receipt] });
    return createdAtMs;
  },

  condense: snapshotQueue,

  async read(node, name) {
    return { history: await call("GET", `${queueUrl(node, name)}/messages?state=done`) };
  },

  /** Both jobs are appended within an hour of the first, so only the stored time of creation tells them apart. */
  async resume(node, name, createdAtMs) {
    const url = queueUrl(node, name);
    await sendCreatedAt(url, "within the window", createdAtMs + HOUR_MS - 1);
    await sendCreatedAt(url, "before the window", createdAtMs - HOUR_MS - 1);
    expect(deliveries(await receive(url))).toEqual(["before the window #1"]);
  },
};
