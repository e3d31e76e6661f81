/** How a message reaches the job that waits for it with `next`, whatever else the queue has to do. */
import { describe, expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../../src/services/cluster/cluster-streams.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { receiptsOf } from "../../queue-requests.ts";
import { BACKLOG, Taker, TakerRequests } from "./taker-requests.ts";

const SOURCES = [
  ["a stream", undefined],
  ["a partitioned topic", { "pico-partitions": "4" }],
  ["an elastic topic", { "pico-segments": "2" }],
];

async function sleepingTaker(queue: TakerRequests, key?: string) {
  const taker = await queue.start(key);
  await taker.beginWait();
  await taker.sleep();
  return taker;
}

/** Counts the records that reads of the source return. */
function countReads() {
  const read = ClusterStreams.prototype.read;
  const counter = { records: 0, [Symbol.dispose]: () => spy.mockRestore() };
  const spy = spyOn(ClusterStreams.prototype, "read").mockImplementation(async function (...args) {
    const pages = await read.apply(this, args);
    for (const page of pages) counter.records += page.records?.length ?? 0;
    return pages;
  });
  return counter;
}

async function unload({ node, cluster }: TakerRequests) {
  const [coordinator] = node.core.coordinators.all();
  for (let count = 0; count < 10 && !coordinator.ended.aborted; count++) {
    coordinator.tryUnload();
    await cluster.clock.advance(10);
  }
  expect(coordinator.ended.aborted).toBe(true);
}

/** Acknowledges all jobs, and returns the bodies of those with the key `chat`, and the number of the others. */
async function drain(queue: TakerRequests) {
  const jobs = [];
  for (let received = await queue.receive({ max: 1000 }); received.length > 0; ) {
    jobs.push(...received);
    received = await queue.receive({ max: 1000, ack: receiptsOf(received) });
  }
  const chat = jobs.filter(({ key }) => key === "chat").map(({ body }) => body);
  return { chat, otherCount: jobs.length - chat.length };
}

describe.each(SOURCES)("with %s as the source", (_source, headers) => {
  test("a sleeping taker runs before the backlog that its message is behind, which stays unread", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster, {}, headers);
    const taker = await sleepingTaker(queue);
    await queue.flood(5000);
    await queue.message(1);
    await queue.pause(500);
    expect(queue.jobsInMemory).toBeLessThan(2100);
    await taker.resume();
    expect(await taker.take()).toBe(1);
  });

  test("a job takes the messages that were sent before its waits in order, and the rest run once", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster, {}, headers);
    const taker = await queue.start();
    await queue.flood();
    for (const body of [1, 2, 3, 4]) await queue.message(body);
    for (const body of [1, 2]) {
      await taker.beginWait();
      await queue.pause();
      expect(await taker.take()).toBe(body);
    }
    await taker.beginWait();
    await queue.pause();
    await queue.settle({ ack: [taker.job.receipt] });
    expect(await drain(await queue.restart())).toEqual({ chat: ["3", "4"], otherCount: BACKLOG });
  });

  test.each([0, BACKLOG])("behind %d jobs, a message that comes between two waits causes no pause", async (count) => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster, {}, headers);
    const taker = await queue.start();
    await taker.beginWait(0);
    await queue.flood(count);
    await queue.pause(500);
    // This starts a new long poll at the source, which outlasts the wait.
    await queue.post({ key: "another" });
    await queue.pause(1);
    await taker.timeOut();
    await queue.message(1);
    await queue.pause(1);
    await taker.beginWait();
    await queue.pause(1);
    expect(await taker.take()).toBe(1);
  });

  test.each([0, BACKLOG])("a listening taker hears of its message behind %d jobs, while no receive waits", async (count) => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster, {}, headers);
    const taker = await queue.start();
    await taker.beginWait();
    await queue.flood(count);
    let response = null;
    void taker.listen(10_000).then((news) => (response = news));
    await queue.pause(1000);
    expect(response).toBeNull();
    const ref = await queue.message(1);
    await queue.pause(20);
    expect(response).toMatchObject({ offer: { ref } });
  });
});

test("the messages of a key keep their order across the split of a segment", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster, {}, { "pico-segments": "1..4" });
  const taker = await queue.start();
  await queue.flood(5000);
  await queue.message(1);
  const split = await cluster.during(fetch(`${queue.node.url}/_sys/topics/jobs`, { method: "POST", body: '{"split":0}' }));
  expect(split.status).toBe(200);
  await cluster.during(queue.message(2));
  await queue.message(3);
  for (const body of [1, 2, 3]) {
    await taker.beginWait();
    await queue.pause();
    expect(await taker.take()).toBe(body);
  }
});

test("a message reaches its taker although the sleepers have filled the queue", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...cluster.budgets, queueSleepers: 1 };
  const queue = await TakerRequests.create(cluster);
  const taker = await sleepingTaker(queue);
  await queue.pause();
  await unload(queue);
  const receiving = queue.receive({ max: 1, waitMs: 20_000 });
  await queue.pause(1000);
  await queue.message(1);
  const sentAtMs = cluster.clock.nowMs();
  expect(await cluster.during(receiving)).toMatchObject([{ ref: taker.job.ref }]);
  expect(cluster.clock.nowMs() - sentAtMs).toBeLessThan(5000);
});

test.each([
  ["a restart", (queue) => queue.restart()],
  ["an unload", (queue) => unload(queue).then(() => queue)],
])("a message that is behind a backlog is found after %s", async (_event, interrupt) => {
  await using cluster = new PayloadCluster();
  const taker = await sleepingTaker(await TakerRequests.create(cluster));
  await taker.queue.flood();
  await taker.queue.pause();
  const queue = await interrupt(taker.queue);
  taker.queue = queue;
  await queue.message(1);
  await queue.call("GET", "/messages?state=done");
  await queue.pause();
  await taker.resume();
  expect(await taker.take()).toBe(1);
});

describe("a delayed message", () => {
  test.each([0, BACKLOG])("behind %d jobs wakes its taker when it is due, and holds up the later ones", async (count) => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await sleepingTaker(queue);
    await queue.flood(count);
    await queue.message(1, { delayMs: 5000 });
    await queue.message(2);
    await queue.pause(4000);
    expect((await queue.receive({ max: 1 })).map(({ key }) => key)).not.toContain("chat");
    await queue.pause(1100);
    await taker.resume();
    expect(await taker.take()).toBe(1);
  });

  test("wakes its taker once if it has become due while the queue was not in memory", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await sleepingTaker(queue);
    await queue.message("not JSON", { delayMs: 2000 });
    await queue.pause();
    await unload(queue);
    await queue.pause(3000);
    await taker.resume();
    await taker.sleep();
    expect(await (await queue.restart()).receive()).toEqual([]);
  });

  test("that was due before the wait began causes no wake at a load", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await queue.start();
    await queue.message("not JSON", { delayMs: 2000 });
    await queue.describe();
    await queue.pause(3000);
    await taker.beginWait();
    await taker.sleep();
    expect(await (await queue.restart()).receive()).toEqual([]);
  });

  test("does not hold back a timeout that comes first", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await queue.start();
    await taker.beginWait(1000);
    await queue.flood();
    await queue.message(1, { delayMs: 60_000 });
    await queue.pause(1000);
    expect(await taker.timeOut()).toMatchObject({ stored: true });
  });
});

describe("a job that is not taken", () => {
  test("wakes the taker only once, and its cancel lets the next message through", async () => {
    await using cluster = new PayloadCluster();
    let queue = await TakerRequests.create(cluster);
    const taker = await sleepingTaker(queue);
    const blocker = await queue.message("not JSON");
    await queue.pause();
    await taker.resume();
    await taker.sleep();
    await queue.message(2);
    queue = await queue.restart();
    taker.queue = queue;
    await queue.pause(30_000);
    expect(await queue.receive()).toEqual([]);
    await queue.cancel(blocker);
    await taker.resume();
    expect(await taker.take()).toBe(2);
  });

  test("ends no long poll of a worker that has declined it", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await queue.start();
    await taker.beginWait();
    const declined = await queue.message(1);
    await queue.pause();
    expect(await taker.exchange()).toMatchObject({ offer: { ref: declined } });
    expect(await cluster.during(taker.listen(500, { declined }))).toBe("open");
    await taker.sleep();
    expect(await queue.receive()).toEqual([]);
  });
});

test("a job whose worker has missed the response with the offer does not fall asleep", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const taker = await queue.start();
  await taker.beginWait();
  const listening = taker.listen(10_000);
  await queue.message(1);
  await cluster.during(listening);
  await taker.sleep();
  await taker.resume();
  expect(await taker.take()).toBe(1);
});

test("a job that has taken its message can sleep at once", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const taker = await queue.start();
  await taker.beginWait();
  await queue.message(1);
  await queue.pause();
  await taker.take();
  await taker.beginWait();
  await taker.sleep();
  expect(await queue.receive()).toEqual([]);
});

test("duplicates and cancelled jobs are passed over", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const taker = await queue.start();
  await queue.flood(12_000);
  await queue.post({ key: "another", body: "0", id: "first" });
  const duplicate = await queue.message(1, { id: "first" });
  await queue.cancel(await queue.message(2));
  await queue.message(3, { id: "second" });
  await queue.message(4, { id: "second" });
  await queue.message(5);
  for (const body of [3, 5]) {
    await taker.beginWait();
    await queue.pause();
    expect(await taker.take()).toBe(body);
  }
  expect((await queue.job(duplicate)).key).not.toBe("chat");
});

describe("a timeout", () => {
  test("yields to a message that is behind the backlog", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await queue.start();
    await queue.flood();
    const ref = await queue.message(1);
    await taker.beginWait(0);
    expect(await taker.timeOut()).toMatchObject({ stored: false, offer: { ref } });
    await taker.take();
    await taker.beginWait(0);
    expect(await taker.timeOut()).toMatchObject({ stored: true });
  });

  test("waits while the source cannot be read", async () => {
    await using cluster = new PayloadCluster();
    const queue = await TakerRequests.create(cluster);
    const taker = await queue.start();
    await queue.flood();
    const ref = await queue.message(1);
    const sourceId = queue.node.core.metadata.view.streamByName("/jobs").streamId;
    const read = ClusterStreams.prototype.read;
    using failing = spyOn(ClusterStreams.prototype, "read").mockImplementation(async function (parts, ...limits) {
      const isBacklog = parts[0].streamId === sourceId && parts[0].from > 0;
      return isBacklog ? [unavailable("the store is down")] : read.call(this, parts, ...limits);
    });
    await taker.beginWait(0);
    await queue.pause(3000);
    expect(await taker.timeOut()).toMatchObject({ stored: false });
    expect(failing.mock.calls.length).toBeLessThan(100);
    failing.mockRestore();
    await queue.pause(2000);
    expect(await taker.exchange()).toMatchObject({ offer: { ref } });
  });

  test("yields to a message that is beyond the room of the index", async () => {
    await using cluster = new PayloadCluster();
    // The index then has room for 3,200 records.
    cluster.budgets = { ...cluster.budgets, queueEntries: 100 };
    const queue = await TakerRequests.create(cluster, {});
    const taker = await queue.start();
    await sleepingTaker(queue, "another");
    await queue.flood(7000);
    await queue.message(1);
    await queue.message(2);
    await queue.pause(500);
    for (const body of [1, 2]) {
      await taker.beginWait(0);
      expect(await taker.timeOut()).toMatchObject({ stored: false });
      await queue.pause(3000);
      expect(await taker.take()).toBe(body);
    }
    await taker.beginWait(0);
    await queue.pause(3000);
    expect(await taker.timeOut()).toMatchObject({ stored: true });
  });
});

test("one scan serves all takers, also those that begin to wait after it", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const messages = Array.from({ length: 20 }, (_, at) => ({ key: `chat ${at}`, body: "1" }));
  await queue.sendAll(messages);
  const takers = (await queue.receive()).map((job) => new Taker(queue, job));
  await queue.flood(5000);
  await queue.sendAll(messages);
  using reads = countReads();
  for (const taker of takers) {
    await taker.beginWait();
    await queue.pause(20);
    expect(await taker.take()).toBe(1);
  }
  expect(reads.records).toBeLessThan(7000);
});

test("a queue reads nothing ahead while no job waits for a message", async () => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  const taker = await queue.start();
  await taker.beginWait(0);
  await taker.timeOut();
  await taker.exchange({ step: { type: "wait", name: "approval", ms: 60_000 } });
  using reads = countReads();
  await queue.flood();
  await queue.pause(30_000);
  expect(reads.records).toBe(0);
});

test.each([
  ["a purge", (queue) => queue.call("POST", "/purge", {}), { ready: 0, delayed: 0, leased: 0 }],
  ["a description", async () => {}, { ready: 12_002, delayed: 0 }],
])("%s counts a message that was ingested ahead of the cursor once", async (_request, change, counts) => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster);
  await sleepingTaker(queue);
  await queue.flood(12_000);
  await queue.message(1);
  await queue.pause(500);
  await change(queue);
  expect(await queue.describe()).toMatchObject(counts);
});
