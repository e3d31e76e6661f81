/** Single jobs with their references and output, schedules, and the limits of a queue. */
import { expect } from "bun:test";
import { DAY_MS, HOUR_MS } from "../fixture/clock.ts";
import { appendBatch, call, type FixtureNode } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import {
  deliveries,
  describeQueue,
  LEASE_MS,
  type Message,
  queueUrl,
  receive,
  receiveAtLeast,
  receiveOne,
  send,
  settle,
  snapshotQueue,
  waitForDeadLetters,
} from "./queues.ts";

/** Sends a job with output, and builds its reference as a sender does. */
async function sendJob(node: FixtureNode, name: string, id: string): Promise<string> {
  const headers = [
    { name: "pico-output", value: "true" },
    { name: "pico-attempts-max", value: "2" },
    { name: "pico-message-id", value: id },
  ];
  await appendBatch(`${node.pico}/${name}`, [{ headers, body: id }]);
  const [record] = await call<{ seq: number; timestamp: number }[]>("GET", `${node.pico}/${name}?last=1`);
  const { refPrefix } = await call<{ refPrefix: string }>("GET", queueUrl(node, name));
  return `${refPrefix}-0-${record?.seq}-${record?.timestamp}`;
}

export const jobs: Feature<{ refs: Record<string, string>; receipt: string; outputStream: string }> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, deduplicationMs: DAY_MS });
    const refs: Record<string, string> = {};
    const start = async (id: string): Promise<Message> => {
      refs[id] = await sendJob(node, name, id);
      const message = await receiveOne(url);
      const { ref, receipt } = message;
      await call("POST", `${url}/messages/${ref}/output`, { receipt });
      await call("POST", `${url}/messages/${ref}/output`, { receipt, seq: 1, progress: [25, { percent: 50 }] });
      return message;
    };

    const running = await start("running");
    const finished = await start("finished");
    await call("POST", `${url}/messages/${finished.ref}/output`, { receipt: finished.receipt, seq: 2, result: { file: "ü.pdf" } });
    await settle(url, { ack: [finished.receipt] });
    refs.duplicate = await sendJob(node, name, "finished");
    await settle(url, { retry: [{ receipt: (await start("retried")).receipt, delayMs: DAY_MS, error: "try again" }] });
    for (const id of ["dead", "discarded"]) await settle(url, { reject: [{ receipt: (await start(id)).receipt, error: "hopeless" }] });
    await waitForDeadLetters(url, 2);
    await start("cancelled");
    for (const id of ["discarded", "cancelled"]) await call("DELETE", `${url}/messages/${refs[id]}`);
    const { stream } = await call<{ stream: string }>("PUT", `${url}/messages/${finished.ref}/output`);
    return { refs, receipt: running.receipt, outputStream: stream };
  },

  condense: snapshotQueue,

  async read(node, name, { refs, outputStream }) {
    const url = queueUrl(node, name);
    const responses: Record<string, unknown> = {
      outputStream: await call("GET", node.pico + outputStream),
      queue: await describeQueue(url),
    };
    for (const [id, ref] of Object.entries(refs)) {
      responses[id] = {
        job: await call("GET", `${url}/messages/${ref}`),
        output: await call("GET", `${url}/messages/${ref}/output?from=0`),
      };
    }
    return responses;
  },

  async resume(node, name, { refs, receipt }) {
    const url = queueUrl(node, name);
    const output = `${url}/messages/${refs.running}/output`;
    // The first report is a retry.
    await call("POST", output, { receipt, seq: 1, progress: [25, { percent: 50 }] });
    await call("POST", output, { receipt, seq: 2, progress: [75], result: "done" });
    const events = [
      { type: "progress", value: 75 },
      { type: "result", value: "done" },
    ];
    expect(await call("GET", `${output}?from=3`)).toMatchObject({ events });

    const duplicate = await sendJob(node, name, "finished");
    expect(await call("GET", `${url}/messages/${duplicate}/output`)).toMatchObject({ end: { type: "result", value: { file: "ü.pdf" } } });

    // The job's own limit makes its second attempt the last.
    await call("POST", `${url}/messages/${refs.retried}/retry`);
    const retried = await receiveOne(url);
    expect(retried).toMatchObject({ ref: refs.retried, attempt: 2 });
    await settle(url, { retry: [{ receipt: retried.receipt }] });
    expect(await call("GET", `${url}/messages/${refs.retried}`)).toMatchObject({ state: "dead" });
  },
};

const TEXT_MESSAGE = { key: "digest", body: "grüße" };
const BINARY_MESSAGE = { key_b64: "/v8=", body_b64: "AP+A" };
const HEADERS = [
  { name: "text", value: "v" },
  { name: "binary", value_b64: "/wA=" },
];
const INTERVAL = { everyMs: DAY_MS, ...BINARY_MESSAGE };

export const schedules: Feature = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS });
    // One schedule has ticked before it gets its final timing.
    await call("PUT", `${url}/schedules/interval`, { ...INTERVAL, everyMs: 500 });
    await receiveAtLeast(url, 1);
    await call("PUT", `${url}/schedules/interval`, INTERVAL);
    await call("POST", `${url}/purge`);
    await call("PUT", `${url}/schedules/cron`, { cron: "0 9 * * MON-FRI", timeZone: "Europe/Berlin", headers: HEADERS, ...TEXT_MESSAGE });
    await call("PUT", `${url}/schedules/removed`, { cron: "@daily", body: "removed" });
    await call("DELETE", `${url}/schedules/removed`);
  },

  condense: snapshotQueue,

  read(node, name) {
    return call("GET", `${queueUrl(node, name)}/schedules`);
  },

  async resume(node, name) {
    const url = queueUrl(node, name);
    // A deploy sets its schedules again, which must not move their next times.
    const stored = await call("GET", `${url}/schedules/interval`);
    expect(await call<unknown>("PUT", `${url}/schedules/interval`, INTERVAL)).toEqual(stored);
    expect(await receive(url)).toEqual([]);
  },

  async afterYears(node, name) {
    const ticks = await receiveAtLeast(queueUrl(node, name), 2);
    expect(ticks).toContainEqual(expect.objectContaining({ ...TEXT_MESSAGE, headers: expect.arrayContaining(HEADERS) }));
    expect(ticks).toContainEqual(expect.objectContaining(BINARY_MESSAGE));
    expect(ticks).toHaveLength(2);
  },
};

export const queueLimits: Feature = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS, concurrencyMax: 9, keyConcurrencyMax: 1, rateMax: 2, ratePeriodMs: HOUR_MS });
    await send(node, name, "running", { "pico-key": "busy" });
    await receiveOne(url);
    await call("PATCH", url, { paused: true });
    await send(node, name, "beyond its key's limit", { "pico-key": "busy" });
    await send(node, name, "within the limits");
    await send(node, name, "beyond the rate");
    // The messages above keep the delay that they were sent with.
    await call("PATCH", url, { delayMs: DAY_MS });
  },

  condense: snapshotQueue,

  async read(node, name) {
    return { queue: await describeQueue(queueUrl(node, name)) };
  },

  async resume(node, name) {
    const url = queueUrl(node, name);
    expect(await receive(url)).toEqual([]);
    await call("PATCH", url, { paused: false });
    expect(deliveries(await receive(url))).toEqual(["within the limits #1"]);
  },
};

const RELATIVE_DAYS = { "last-day": "0 9 L * *", "last-friday": "0 9 * * 5L", "third-monday": "0 9 * * MON#3" };

export const relativeCronDays: Feature = {
  async write(node, name) {
    const url = queueUrl(node, name);
    await call("PUT", url, { leaseMs: LEASE_MS });
    for (const [body, cron] of Object.entries(RELATIVE_DAYS)) await call("PUT", `${url}/schedules/${body}`, { cron, body });
  },

  condense: snapshotQueue,

  read(node, name) {
    return call("GET", `${queueUrl(node, name)}/schedules`);
  },

  async afterYears(node, name) {
    const ticks = await receiveAtLeast(queueUrl(node, name), 3);
    expect(ticks.map(({ body }) => body).sort()).toEqual(Object.keys(RELATIVE_DAYS));
  },
};
