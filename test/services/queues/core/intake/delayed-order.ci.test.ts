/** Jobs that become due at the same time start in the order in which they were sent. */
import { expect, spyOn, test } from "bun:test";
import { Records } from "../../../../../src/services/queues/core/records.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { receiptsOf } from "../../queue-requests.ts";

const SETTINGS = [
  {},
  { fair: true },
  { keyConcurrencyMax: 7 },
  { fair: true, keyConcurrencyMax: 7, keyRateMax: 1000, keyRatePeriodMs: HOUR_MS },
];

/** Sends jobs of one key, and has the queue read them. */
async function send(queue: JobRequests, count: number): Promise<void> {
  await queue.sendAll(Array.from({ length: count }, () => ({ key: "acme", body: "a" })));
  await queue.describe();
}

async function expectToRunInOrder(queue: JobRequests, count: number): Promise<void> {
  const offsets = [];
  for (let jobs = await queue.receive(); jobs.length > 0; jobs = await queue.receive()) {
    offsets.push(...jobs.map(({ seq }) => seq));
    await queue.settle({ ack: receiptsOf(jobs) });
  }
  expect(offsets).toEqual(Array.from({ length: count }, (_, offset) => offset));
}

for (const delayMs of [500, 5000]) {
  test.each(SETTINGS)(`jobs with a delay of ${delayMs} ms keep their order, with %j`, async (settings) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...settings, delayMs });
    await send(queue, 140);
    await cluster.clock.advance(delayMs + 100);
    await expectToRunInOrder(queue, 140);
  });
}

test("a job that is sent just before the common due time goes behind the earlier ones", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { fair: true });
  const headers = [{ name: "pico-deliver-at", value: String(cluster.clock.nowMs() + 5000) }];
  for (const waitMs of [4500, 600]) {
    await queue.sendAll(Array.from({ length: 40 }, () => ({ key: "acme", body: "a", headers })));
    await queue.describe();
    await cluster.clock.advance(waitMs);
  }
  await expectToRunInOrder(queue, 80);
});

test("the jobs keep their order if the first of them take longest to read", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { fair: true, delayMs: 5000 });
  await send(queue, 64);
  const { loadForEntries } = Records.prototype;
  const secondRead = Promise.withResolvers<void>();
  using _reads = spyOn(Records.prototype, "loadForEntries").mockImplementation(async function (positions) {
    const found = await loadForEntries.call(this, positions);
    if (positions[0].offset === 0) await secondRead.promise;
    else setImmediate(secondRead.resolve);
    return found;
  });
  await cluster.clock.advance(5100);
  await expectToRunInOrder(queue, 64);
});
