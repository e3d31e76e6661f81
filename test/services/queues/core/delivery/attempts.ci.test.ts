/** What keeps a good message from using up its attempts, and what a queue reports about the messages that it cannot deliver. */
import { describe, expect, spyOn, test } from "bun:test";
import { eventually } from "../../../../support/eventually.ts";
import { noted } from "../../../../support/noted-log.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests, receiptsOf } from "../../queue-requests.ts";

describe("the last attempt after an expired lease", () => {
  async function afterCrash(cluster: PayloadCluster): Promise<QueueRequests> {
    const queue = await QueueRequests.create(cluster, { attemptsMax: 2, leaseMs: 1000 });
    await queue.sendAll(["a", "poison", "b"]);
    await queue.receive();
    await cluster.clock.advance(1100);
    return queue;
  }

  test("is given to one message at a time, also after a restart, and holds up no new message", async () => {
    await using cluster = new PayloadCluster();
    const first = await afterCrash(cluster);
    await first.send("new");
    const alone = await first.receive({ leaseMs: 60_000 });
    expect(alone).toMatchObject([{ body: "a", attempt: 2, alone: true }]);
    const queue = await first.restart();
    const others = await queue.receive();
    expect(bodiesOf(others)).toEqual(["new"]);
    expect(bodiesOf(await queue.receive({ ack: receiptsOf([...alone, ...others]) }))).toEqual(["poison"]);
    expect(await queue.receive()).toEqual([]);
    expect(bodiesOf(await cluster.during(queue.receive({ waitMs: 30_000, leaseMs: 3_600_000 })))).toEqual(["b"]);
    expect(bodiesOf(await queue.dead())).toEqual(["poison"]);
  });

  test("stays alone after a release, and stops holding up the others if its handler hangs", async () => {
    await using cluster = new PayloadCluster();
    const queue = await afterCrash(cluster);
    const { receipt, body } = await queue.receiveOne({ release: receiptsOf(await queue.receive()) });
    expect([body, await queue.receive({ extend: [{ receipt, leaseMs: 500_000 }] })]).toEqual(["a", []]);
    expect(bodiesOf(await queue.receive({ extend: [{ receipt, leaseMs: 700_000 }] }))).toEqual(["poison"]);
  });

  test("takes turns with new messages if there is only one worker", async () => {
    await using cluster = new PayloadCluster();
    const queue = await afterCrash(cluster);
    const alone = await queue.receive();
    await queue.sendAll(["c", "d", "e"]);
    const others = await queue.receive({ ack: receiptsOf(alone), max: 2 });
    expect(bodiesOf(others)).toEqual(["c", "d"]);
    expect(bodiesOf(await queue.receive({ ack: receiptsOf(others) }))).toEqual(["poison"]);
  });

  test.each([
    { attemptsMax: 2, sent: 300, together: 268 },
    { attemptsMax: 3, sent: 300, together: 0 },
    { attemptsMax: 3, sent: 1100, together: 100 },
  ])("is shared by $together of $sent messages with $attemptsMax attempts", async ({ attemptsMax, sent, together }) => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { attemptsMax, leaseMs: 1000 });
    await queue.sendAll(Array.from({ length: sent }, (_, at) => String(at)));
    for (let attempt = 1; attempt < attemptsMax; attempt++) {
      for (let received = 0; received < sent; ) received += (await queue.receive({ max: 1000 })).length;
      await cluster.clock.advance(1100);
    }
    expect(await queue.receive({ max: 1000 })).toMatchObject([{ alone: true }]);
    expect(await queue.receive({ max: 1000 })).toHaveLength(together);
  });

  test("has an SQS receive to itself, but does not wait for the others", async () => {
    await using cluster = new PayloadCluster();
    const { queues } = (await afterCrash(cluster)).node.core;
    for (const offset of [0, 1, 2]) {
      const { messages } = await queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, new AbortController().signal);
      expect(messages).toMatchObject([{ record: { offset } }]);
    }
  });
});

test("a lease does not run while its receive or its extension waits for a slow write", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { attemptsMax: 1, leaseMs: 1000 });
  await queue.send("a");
  const withSlowWrite = async <Result>(request: () => Promise<Result>): Promise<Result> => {
    const [started, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    cluster.store.onCreate = () => {
      started.resolve();
      return finished.promise;
    };
    const response = request();
    await started.promise;
    await cluster.clock.advance(1500);
    finished.resolve();
    return response;
  };
  const { receipt } = await withSlowWrite(() => queue.receiveOne());
  await cluster.clock.advance(900);
  expect(await withSlowWrite(() => queue.settle({ extend: [{ receipt, leaseMs: 1000 }] }))).toEqual([]);
  await cluster.clock.advance(900);
  expect(await queue.describe()).toMatchObject({ leased: 1, dead: 0 });
  await cluster.clock.advance(200);
  expect(await queue.describe()).toMatchObject({ leased: 0, dead: 1 });
});

test("by default, a job that keeps failing gets ten attempts in about ten minutes", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, {});
  await queue.send("a");
  const startMs = cluster.clock.nowMs();
  const timesMs: number[] = [];
  while (timesMs.length < 10 && cluster.clock.nowMs() - startMs < 15 * 60_000) {
    for (const { receipt } of await queue.receive()) {
      timesMs.push(cluster.clock.nowMs() - startMs);
      await queue.settle({ retry: [{ receipt }] });
    }
    await cluster.clock.advance(5000);
  }
  expect(timesMs).toHaveLength(10);
  expect(timesMs.at(-1)).toBeWithin(8 * 60_000, 12 * 60_000);
  expect(await queue.describe()).toMatchObject({ delayed: 0, dead: 1 });
});

test("a queue with the former default of five attempts keeps it when a program creates or ensures it again", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { attemptsMax: 5 });
  for (const query of ["", "?update=true"]) {
    await queue.call("PUT", query, {});
    expect(await queue.describe()).toMatchObject({ attemptsMax: 5 });
  }
});

test("a queue that SQS stored without a backoff has the default one for native workers", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { backoffMs: 0, labels: { "sqs:MessageRetentionPeriod": "345600" } });
  await queue.send("a");
  const { receipt } = await queue.receiveOne();
  expect(await queue.receive({ retry: [{ receipt }] })).toEqual([]);
  await cluster.clock.advance(1300);
  expect(bodiesOf(await queue.receive())).toEqual(["a"]);
});

test("a message behind a delayed one of its key counts as ready and as blocked", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster, { ordered: true });
  await queue.send("tomorrow", { "pico-key": "a", "pico-delay-ms": "86400000" });
  for (const key of ["a", "b"]) await queue.send("today", { "pico-key": key });
  expect(await queue.describe()).toMatchObject({ ready: 2, blocked: 1, delayed: 1 });
  expect(await queue.receive()).toMatchObject([{ key: "b", ordered: true }]);
});

test("the receipt of another queue is an error until that queue is deleted, and never settles anything", async () => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  const other = new QueueRequests(cluster, queue.node, "other");
  await other.call("PUT", "", { source: "/jobs" });
  await queue.send("a");
  const ack = receiptsOf(await queue.receive());
  await other.receiveOne();
  expect(await other.errorOf("POST", "/settle", { ack })).toContain("belongs to another queue");
  await queue.fetch("DELETE", "");
  expect(await other.settle({ ack })).toEqual(ack);
  expect(await other.describe()).toMatchObject({ leased: 1 });
});

test("a redriven job that ends with the delete of its queue is not logged as lost", async () => {
  await using cluster = new PayloadCluster();
  const { log, lines } = noted();
  cluster.log = log;
  const queue = await QueueRequests.create(cluster);
  await queue.send("a");
  await queue.settle({ reject: receiptsOf(await queue.receive()).map((receipt) => ({ receipt })) });
  await queue.fetch("POST", "/redrive", {});
  expect(await queue.describe()).toMatchObject({ ready: 1, dead: 0 });
  // The dead letters are deleted before the source. This lets the queue notice that in between.
  const { streams } = queue.node.core;
  const deleteStream = streams.delete.bind(streams);
  using deletes = spyOn(streams, "delete").mockImplementationOnce((...values) => deleteStream(...values).finally(() => queue.describe()));
  await queue.fetch("DELETE", "");
  expect(deletes).toHaveBeenCalled();
  expect(lines.filter(({ text }) => text.startsWith("warn: a queue lost"))).toEqual([]);
});

test("messages that are removed from the source are logged once", async () => {
  await using cluster = new PayloadCluster();
  const { log, lines } = noted();
  cluster.log = log;
  const queue = await QueueRequests.create(cluster);
  await queue.sendAll(["a", "b", "c"]);
  await queue.node.trim("/jobs", 2);
  await queue.describe();
  await (await queue.restart()).receive();
  expect(lines.filter(({ text }) => text.startsWith("warn: a queue lost"))).toMatchObject([{ fields: { queue: "jobs", count: 2 } }]);
});

test.each([
  ["a trim", (queue: QueueRequests) => queue.node.trim("/jobs", 1)],
  ["a delete", (queue: QueueRequests) => queue.node.delete("/jobs")],
])("a message that the queue has already read is not delivered directly after %s has removed it", async (_, remove) => {
  await using cluster = new PayloadCluster();
  const queue = await QueueRequests.create(cluster);
  await queue.send("a");
  await queue.describe();
  await remove(queue);
  expect(await queue.receive({ max: 1 })).toEqual([]);
  expect(await queue.describe()).toMatchObject({ lost: 1 });
});

describe("the step that a worker names with a failure", () => {
  const jobsIn = async (queue: QueueRequests, state: string) =>
    (await queue.call<{ messages: object[] }>("GET", `/messages?state=${state}`)).messages;

  test("survives a restart, stays with the dead letter, and is gone after a redrive", async () => {
    await using cluster = new PayloadCluster();
    let queue = await QueueRequests.create(cluster, { attemptsMax: 2, backoffMs: 0 });
    await queue.sendAll(["a", "b"]);
    const failAll = async (step: string) => {
      const retry = (await queue.receive()).map(({ receipt, body }) => ({ receipt, error: "declined", failedStep: `${step} ${body}` }));
      await queue.settle({ retry });
      queue = await queue.restart();
    };
    await failAll("charge");
    expect(await jobsIn(queue, "ready")).toMatchObject([{ error: "declined", failedStep: "charge a" }, { failedStep: "charge b" }]);
    await failAll("ship");
    const letters = [{ attempts: 2, error: "declined", failedStep: "ship a" }, { failedStep: "ship b" }];
    expect([await queue.dead(), await jobsIn(queue, "dead")]).toMatchObject([letters, letters]);
    await queue.call("POST", "/redrive");
    expect(JSON.stringify([await jobsIn(queue, "ready"), await queue.receive()])).not.toContain("ship");
  });

  test.each([
    [2, "dead"],
    [5, "ready"],
  ])("is not blamed for a later lease that expires, with %d attempts", async (attemptsMax, state) => {
    await using cluster = new PayloadCluster();
    const queue = await QueueRequests.create(cluster, { attemptsMax, backoffMs: 0, leaseMs: 1000 });
    await queue.send("a");
    await queue.receiveOne({ retry: [{ receipt: (await queue.receiveOne()).receipt, failedStep: "charge" }] });
    await cluster.clock.advance(1100);
    const [job] = await jobsIn(queue, state);
    expect(job).toMatchObject({ error: "the lease expired" });
    expect(job).not.toHaveProperty("failedStep");
  });
});

test("a description says when a worker last asked for jobs, since the queue was loaded", async () => {
  await using cluster = new PayloadCluster();
  const { clock } = cluster;
  const queue = await QueueRequests.create(cluster);
  const startMs = clock.nowMs();
  expect(await queue.describe()).toMatchObject({ lastReceiveAtMs: null, coordinatedSinceMs: startMs });
  await queue.receive();
  await clock.advance(1000);
  expect(await queue.describe()).toMatchObject({ lastReceiveAtMs: startMs });

  const waiting = queue.receive({ waitMs: 20_000 });
  await eventually("the receive has arrived", async () => (await queue.describe()).lastReceiveAtMs !== startMs);
  await clock.advance(1000);
  expect(await queue.describe()).toMatchObject({ lastReceiveAtMs: startMs + 2000 });
  await queue.send("a");
  await waiting;
  await clock.advance(1000);
  expect(await queue.describe()).toMatchObject({ lastReceiveAtMs: startMs + 2000, coordinatedSinceMs: startMs });
  expect(await (await queue.restart()).describe()).toMatchObject({ lastReceiveAtMs: null });
});
