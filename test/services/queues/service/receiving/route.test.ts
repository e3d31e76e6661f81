/** The request and the response of `POST /_sys/receive`. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { Coordinator } from "../../../../../src/services/queues/coordinator/coordinator.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { QueueRequests } from "../../queue-requests.ts";

async function start(cluster: PayloadCluster) {
  const jobs = await QueueRequests.create(cluster);
  const mail = new QueueRequests(cluster, jobs.node, "mail");
  await mail.call("PUT", "");
  const post = async (body: object) => {
    const response = await fetch(`${jobs.node.url}/_sys/receive`, { method: "POST", body: JSON.stringify(body) });
    return { status: response.status, ...(await response.json()) };
  };
  return { jobs, mail, post };
}

test("each message names its queue, and has the reference by which that queue finds it", async () => {
  await using cluster = new PayloadCluster();
  const { jobs, mail, post } = await start(cluster);
  await jobs.send("first");
  await mail.send("second");
  const { messages, ...others } = await post({ queues: ["mail", "jobs"], max: 5 });
  expect(others).toEqual({ status: 200, stale: [], failed: [] });
  expect(messages).toMatchObject([
    { queue: "mail", body: "second", attempt: 1 },
    { queue: "jobs", body: "first", attempt: 1 },
  ]);
  expect(await jobs.call("GET", `/messages/${messages[1].ref}`)).toMatchObject({ state: "leased", body: "first" });
});

test("a response names the queue that has failed", async () => {
  await using cluster = new PayloadCluster();
  const { jobs, post } = await start(cluster);
  await jobs.send("first");
  const { countReady } = Coordinator.prototype;
  using _failing = spyOn(Coordinator.prototype, "countReady").mockImplementation(function (...values) {
    return this.log.name === "queue mail" ? Promise.reject(unavailable("the store is down")) : countReady.apply(this, values);
  });
  expect(await post({ queues: ["jobs", "mail"], max: 5 })).toMatchObject({ messages: [{ body: "first" }], unreachable: ["mail"] });
});

test("with missing, a queue that does not exist is skipped and named, and its receipts are stale", async () => {
  await using cluster = new PayloadCluster();
  const { jobs, mail, post } = await start(cluster);
  await mail.send("gone");
  const { receipt } = await mail.receiveOne();
  await mail.fetch("DELETE", "");
  await jobs.send("first");
  const request = { queues: ["mail", "jobs"], running: [0, 3], ack: [receipt] };
  expect(await post(request)).toMatchObject({ status: 404 });
  expect(await post({ ...request, missing: [] })).toMatchObject({
    messages: [{ queue: "jobs", body: "first" }],
    stale: [receipt],
    missing: ["mail"],
  });
  expect(await post({ queues: ["mail"], missing: ["mail"] })).toMatchObject({ messages: [], missing: ["mail"] });

  await mail.call("PUT", "");
  await mail.send("back");
  expect(await post({ queues: ["mail", "jobs"], missing: ["mail"] })).toMatchObject({ messages: [{ body: "back" }], missing: [] });
});

test("retriesMax limits the retries of all queues together", async () => {
  await using cluster = new PayloadCluster();
  const { jobs, mail, post } = await start(cluster);
  for (const queue of [jobs, mail]) {
    await queue.sendAll(["a", "b"]);
    await queue.settle({ retry: (await queue.receive()).map(({ receipt }) => ({ receipt, delayMs: 0 })) });
  }
  const { messages } = await post({ queues: ["jobs", "mail"], max: 10, retriesMax: 1 });
  expect(messages).toMatchObject([{ queue: "jobs", attempt: 2 }]);
});

test.each([
  [{ queues: [] }, 400, "a list of 1 to 1000 queue names"],
  [{ queues: Array.from({ length: 1001 }, (_, at) => `q${at}`) }, 400, "a list of 1 to 1000 queue names"],
  [{ queues: ["jobs", "mail", "jobs"] }, 400, 'queues has "jobs" twice'],
  [{ queues: ["jobs", "mail"], running: [1] }, 400, "running has 1 counts for 2 queues"],
  [{ queues: ["jobs"], fair: true }, 400, "fair"],
  [{ queues: ["jobs", "absent"] }, 404, 'there is no queue "absent"'],
])("an invalid request leases nothing: %#", async (body, status, text) => {
  await using cluster = new PayloadCluster();
  const { jobs, post } = await start(cluster);
  await jobs.send("first");
  expect(await post(body)).toMatchObject({ status, message: expect.stringContaining(text) });
  expect(await jobs.describe()).toMatchObject({ ready: 1, leased: 0 });
});

test("a worker that is busy in one queue shows in its others, until it stops extending its lease", async () => {
  await using cluster = new PayloadCluster();
  const { jobs, mail, post } = await start(cluster);
  await jobs.send("long");
  await mail.send("waiting");
  const queues = ["jobs", "mail"];
  const [{ receipt }] = (await post({ queues, max: 1, leaseMs: 60_000 })).messages;
  for (let round = 0; round < 2; round++) {
    await cluster.clock.advance(55_000);
    expect(await mail.describe()).toMatchObject({ lastReceiveAtMs: null, workerBusyUntilMs: expect.any(Number) });
    await post({ queues, max: 0, extend: [{ receipt, leaseMs: 60_000 }] });
  }
  await cluster.clock.advance(100_000);
  expect(await mail.describe()).not.toHaveProperty("workerBusyUntilMs");
});
