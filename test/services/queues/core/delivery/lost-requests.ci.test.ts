/** A worker names a receive whose response it has lost, and the jobs of that receive get their attempts back. */
import { describe, expect, test } from "bun:test";
import { Records } from "../../../../../src/services/queues/core/records.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { beginWait, Stage, type TestQueue, WAIT_MS } from "../../service/hosting/stage.ts";

const LEASE_MS = 5000;
const RECEIVE_PATH = "/_sys/queues/jobs/receive";

async function receive(queue: TestQueue, request: object = {}) {
  return (await queue.call("POST", "/receive", { max: 10, ...request })).messages;
}

const attemptsOf = (messages) => messages.map(({ body, attempt }) => `${body}${attempt}`);

async function restart({ node }: Stage): Promise<void> {
  node.crash();
  await node.start();
}

/** Writes a snapshot, after which the earlier records are trimmed. */
async function snapshot(stage: Stage): Promise<void> {
  const { node } = stage;
  const trimPoint = stage.trimPointOf("queue jobs");
  for (const queue of node.core.queues.calls.host.loaded.running.values()) queue.writeSnapshot();
  await node.jump(1000);
  expect(stage.trimPointOf("queue jobs")).toBeGreaterThan(trimPoint);
}

/** Holds up the next read of records. Returns the function that lets it go on. */
function holdNextRead(): () => void {
  const reading = Promise.withResolvers<void>();
  const uninstall = patchMethod(
    Records.prototype,
    "load",
    (load) =>
      function (...values) {
        uninstall();
        return reading.promise.then(() => load.apply(this, values));
      },
  );
  return reading.resolve;
}

/** Holds up all appends. Returns the function that lets them go on. */
function holdWrites({ node }: Stage): () => void {
  const { streams } = node.core;
  const writing = Promise.withResolvers<void>();
  const uninstall = patchMethod(
    streams,
    "append",
    (append) =>
      (...values) =>
        writing.promise.then(() => append.apply(streams, values)),
  );
  return () => {
    uninstall();
    writing.resolve();
  };
}

const INTERRUPTIONS = {
  nothing: async () => {},
  "a restart": restart,
  "an unload": (stage: Stage) => stage.unloadAll(),
  "a snapshot and a restart": (stage: Stage) => snapshot(stage).then(() => restart(stage)),
};

async function queueWith(stage: Stage, settings: object, bodies: string, key?: string): Promise<TestQueue> {
  const queue = await stage.create({ leaseMs: LEASE_MS, ...settings });
  for (const body of bodies) await queue.send({ body, key });
  return queue;
}

describe.each(Object.entries(INTERRUPTIONS))("after %s", (_, interrupt) => {
  test("only the jobs of the lost request are released, and get their one attempt back", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 1 }, "abc");
    await receive(queue, { max: 2, requestId: "lost" });
    await receive(queue, { requestId: "arrived" });
    await interrupt(stage);
    const again = await receive(queue, { requestId: "next", lostRequests: ["unknown", "lost"] });
    expect(attemptsOf(again)).toEqual(["a1", "b1"]);
    expect(again).toMatchObject([{ redelivered: true }, { redelivered: true }]);
    await interrupt(stage);
    expect(await receive(queue, { lostRequests: ["lost"] })).toEqual([]);
  });

  test("a job whose lease has expired gets its attempt back once, and is no suspect", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 2 }, "ab");
    const [{ ref }] = await receive(queue, { requestId: "lost" });
    await stage.node.jump(LEASE_MS);
    expect(JSON.stringify(await queue.call("GET", `/messages/${ref}`))).toContain("the lease expired");
    await interrupt(stage);
    await queue.settle({ lostRequests: ["lost"] });
    await interrupt(stage);
    expect(JSON.stringify(await queue.call("GET", `/messages/${ref}`))).not.toContain("the lease expired");
    expect(attemptsOf(await receive(queue))).toEqual(["a1", "b1"]);
  });

  test("such a job has its earlier error again, and the lost delivery never counts as failed", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 5 }, "a");
    const [{ ref, receipt }] = await receive(queue);
    await queue.settle({ retry: [{ receipt, delayMs: 0, error: "no stock", failedStep: "reserve" }] });
    await receive(queue, { requestId: "lost" });
    await stage.node.jump(LEASE_MS);
    expect(await queue.call("GET", "")).toMatchObject({ failed: 1 });
    await interrupt(stage);
    await queue.settle({ lostRequests: ["lost"] });
    await interrupt(stage);
    expect(await queue.call("GET", `/messages/${ref}`)).toMatchObject({ error: "no stock", failedStep: "reserve" });
    expect(attemptsOf(await receive(queue))).toEqual(["a2"]);
    expect(await queue.call("GET", "")).toMatchObject({ failed: 1 });
  });

  test("an expired lease that is not named counts as failed once, when its job is delivered again or ends", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 5 }, "ab");
    const [first, second] = await receive(queue, { requestId: "crashed" });
    await stage.node.jump(LEASE_MS);
    expect(await queue.call("GET", "")).toMatchObject({ ready: 2, failed: 0 });
    await interrupt(stage);
    await queue.call("DELETE", `/messages/${second.ref}`);
    expect(attemptsOf(await receive(queue, { leaseMs: 600_000 }))).toEqual(["a2"]);
    await interrupt(stage);
    expect(await queue.call("GET", "")).toMatchObject({ failed: 2 });
    expect(await queue.call("GET", `/messages/${first.ref}`)).toMatchObject({ error: "the lease expired" });
  });

  test.each([false, true])(
    "a ready job that gets its attempt back is no longer a retry, and is delivered once (fair: %p)",
    async (fair) => {
      using stage = await Stage.start();
      // Only a job's last attempt makes it a suspect, so these wait among the ordinary retries.
      const queue = await queueWith(stage, { attemptsMax: 3, fair }, "ab");
      await receive(queue, { requestId: "lost" });
      await stage.node.jump(LEASE_MS);
      await queue.settle({ lostRequests: ["lost"] });
      const messages = await receive(queue);
      expect(attemptsOf(messages)).toEqual(["a1", "b1"]);
      await queue.settle({ ack: messages.map(({ receipt }) => receipt) });
      expect(await receive(queue)).toEqual([]);
    },
  );

  test("the attempts of other deliveries stay counted, however often the request is named", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 5 }, "ab");
    await queue.settle({ retry: (await receive(queue)).map(({ receipt }) => ({ receipt, delayMs: 0 })) });
    await receive(queue, { requestId: "lost" });
    await stage.node.jump(LEASE_MS);
    expect(attemptsOf(await receive(queue, { max: 1, requestId: "running" }))).toEqual(["a3"]);
    for (let count = 0; count < 2; count++) {
      await interrupt(stage);
      await queue.settle({ lostRequests: ["lost"] });
    }
    expect(attemptsOf(await receive(queue))).toEqual(["b2"]);
  });

  test("an extension proves that the response has arrived, so its id releases nothing", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 1 }, "ab");
    const [{ receipt }] = await receive(queue, { requestId: "1" });
    await queue.settle({ extend: [{ receipt, leaseMs: LEASE_MS }] });
    await interrupt(stage);
    expect(await receive(queue, { lostRequests: ["1"] })).toEqual([]);
  });

  test.each([{ ordered: true }, { keyConcurrencyMax: 1 }])("a cancelled job of the request frees its key with %j", async (settings) => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { ...settings, leaseMs: 600_000 }, "ab", "k");
    const [{ ref }] = await receive(queue, { requestId: "lost" });
    await queue.call("DELETE", `/messages/${ref}`);
    await interrupt(stage);
    expect(await receive(queue, { lostRequests: ["unknown"] })).toEqual([]);
    expect(attemptsOf(await receive(queue, { lostRequests: ["lost"] }))).toEqual(["b1"]);
    expect(stage.loads.at(-1).deref().entries.requests.size).toBe(0);
  });

  test("a job that its worker has failed keeps that attempt", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "ab");
    const [{ receipt }] = await receive(queue, { requestId: "used" });
    await queue.settle({ retry: [{ receipt, delayMs: 0 }] });
    await interrupt(stage);
    expect(attemptsOf(await receive(queue, { lostRequests: ["used"] }))).toEqual(["a2", "b1"]);
  });
});

test("a worker can still name its request after an outage that was longer than the lease", async () => {
  using stage = await Stage.start();
  const queue = await queueWith(stage, { attemptsMax: 1 }, "a");
  await receive(queue, { requestId: "lost" });
  stage.node.crash();
  stage.node.clock.stall(10 * LEASE_MS);
  await stage.node.start();
  expect(await receive(queue)).toEqual([]);
  await stage.node.jump(2000);
  expect(attemptsOf(await receive(queue, { lostRequests: ["lost"] }))).toEqual(["a1"]);
});

test.each([{ ordered: true }, { keyConcurrencyMax: 1 }, { concurrencyMax: 1 }])("a job keeps its place with %j", async (settings) => {
  using stage = await Stage.start();
  const queue = await queueWith(stage, settings, "ab", "k");
  await receive(queue, { requestId: "lost" });
  expect(attemptsOf(await receive(queue, { lostRequests: ["lost"] }))).toEqual(["a1"]);
});

test("an unknown id causes no write, and a request is forgotten with its last lease", async () => {
  using stage = await Stage.start();
  const queue = await queueWith(stage, {}, "ab");
  const [first, second] = await receive(queue, { requestId: "used" });
  const { requests } = stage.loads[0].deref().entries;
  const { version } = stage.node;
  await queue.settle({ lostRequests: ["unknown"] });
  expect(stage.node.version).toBe(version);
  await queue.settle({ ack: [first.receipt] });
  expect(requests.size).toBe(1);
  await queue.settle({ reject: [{ receipt: second.receipt }] });
  expect(requests.size).toBe(0);
});

test("a node's report of its own failed call loads no queue that has no such lease", async () => {
  using stage = await Stage.start();
  await receive(await queueWith(stage, {}, ""), { requestId: "enables the ids" });
  await stage.unloadAll();
  const { queues, metadata } = stage.node.core;
  const { streamId } = metadata.view.streamByName("queue jobs");
  queues.calls.sharedReceive.abandoned.report(streamId, { lostCalls: [{ requestId: "lost", callId: 1 }] });
  await stage.node.jump(100);
  expect(stage.loads).toHaveLength(1);
});

describe("a request that has been named leases nothing", () => {
  test("if it arrives later, even after an unload, but only in that queue", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "a");
    const other = await stage.create({}, "other");
    await other.send();
    await queue.settle({ lostRequests: ["late"] });
    for (let count = 0; count < 10; count++) {
      await other.settle({ lostRequests: Array.from({ length: 100 }, (_, at) => `${count} ${at}`) });
    }
    await stage.unloadAll();
    expect(await receive(queue, { requestId: "late", waitMs: WAIT_MS })).toEqual([]);
    expect(await receive(other, { requestId: "late" })).toHaveLength(1);
    expect(await receive(queue, { requestId: "next" })).toMatchObject([{ attempt: 1 }]);
  });

  test("if it is waiting", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "");
    const wait = await beginWait(stage.node, "POST", RECEIVE_PATH, { requestId: "lost", waitMs: WAIT_MS });
    await queue.settle({ lostRequests: ["lost"] });
    expect(wait.response.body).toEqual({ messages: [] });
  });

  test("if it is reading its records", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "a");
    const resumeRead = holdNextRead();
    const wait = await beginWait(stage.node, "POST", RECEIVE_PATH, { requestId: "lost" });
    await queue.settle({ lostRequests: ["lost"] });
    resumeRead();
    expect(attemptsOf(await receive(queue, { waitMs: 1000 }))).toEqual(["a1"]);
    expect(wait.response.body).toEqual({ messages: [] });
  });

  test("if it is writing its leases", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "a");
    await queue.call("GET", "");
    const resumeWrites = holdWrites(stage);
    const lost = await beginWait(stage.node, "POST", RECEIVE_PATH, { requestId: "lost" });
    expect(stage.loads[0].deref().entries.counts.leased).toBe(1);
    const next = await beginWait(stage.node, "POST", RECEIVE_PATH, { requestId: "next", lostRequests: ["lost"] });
    resumeWrites();
    await stage.node.jump(100);
    await stage.node.jump(100);
    expect([attemptsOf(lost.response.body.messages), attemptsOf(next.response.body.messages)]).toEqual([[], ["a1"]]);
    expect(await receive(queue)).toEqual([]);
  });
});

describe("a receive from many queues", () => {
  async function receiveFromMany({ node }: Stage, queues: readonly string[], request: object) {
    return (await node.request("POST", "/_sys/receive", { queues, max: 10, ...request })).body;
  }

  test.each(Object.entries(INTERRUPTIONS))("gets the jobs of all its queues back after %s", async (_, interrupt) => {
    using stage = await Stage.start();
    await queueWith(stage, { attemptsMax: 1 }, "a");
    await (await stage.create({ attemptsMax: 1 }, "other")).send({ body: "b" });
    expect((await receiveFromMany(stage, ["jobs", "other"], { requestId: "lost" })).messages).toHaveLength(2);
    await interrupt(stage);
    const { messages, failed } = await receiveFromMany(stage, ["jobs", "other"], { lostRequests: ["lost"] });
    expect([attemptsOf(messages), failed]).toEqual([["a1", "b1"], []]);
  });

  test("loads only the queues that may have leases, and keeps the request from leasing in the others", async () => {
    using stage = await Stage.start();
    await queueWith(stage, {}, "a");
    const other = await stage.create({}, "other");
    await receiveFromMany(stage, ["jobs", "other"], { requestId: "lost", max: 1 });
    await other.send();
    await stage.unloadAll();
    const loadCount = stage.loads.length;
    expect(await receiveFromMany(stage, ["jobs", "other"], { max: 0, lostRequests: ["lost"] })).toMatchObject({ failed: [] });
    expect(stage.loads.length).toBe(loadCount + 1);
    expect((await receiveFromMany(stage, ["other"], { requestId: "lost", waitMs: WAIT_MS })).messages).toEqual([]);
    expect(attemptsOf(await receive(other))).toEqual(["a1"]);
  });

  test("tells a loaded queue at once, however many others must be loaded first", async () => {
    using stage = await Stage.start();
    const others = Array.from({ length: 20 }, (_, at) => `other-${at}`);
    for (const name of others) await stage.create({}, name);
    const queue = await queueWith(stage, { attemptsMax: 1 }, "a");
    await receive(queue, { requestId: "lost" });
    await restart(stage);
    await queue.call("GET", "");
    {
      using _held = stage.holdLoads();
      await receiveFromMany(stage, [...others, "jobs"], { max: 0, lostRequests: ["lost"] });
    }
    await stage.node.jump(LEASE_MS);
    expect(attemptsOf(await receive(queue))).toEqual(["a1"]);
  });

  test("applies its outcomes without waiting for a slow queue", async () => {
    using stage = await Stage.start();
    await stage.create({}, "slow");
    await restart(stage);
    const queue = await queueWith(stage, { leaseMs: 1000, attemptsMax: 1 }, "a");
    const [{ receipt }] = await receive(queue);
    using _held = stage.holdLoads();
    const response = await receiveFromMany(stage, ["jobs", "slow"], { max: 0, ack: [receipt], lostRequests: ["lost"] });
    expect([response.stale ?? [], response.failed]).toEqual([[], ["lost"]]);
  });

  test("lists the id as failed while a queue cannot be loaded", async () => {
    using stage = await Stage.start();
    await queueWith(stage, {}, "a");
    await receiveFromMany(stage, ["jobs"], { requestId: "lost" });
    await restart(stage);
    {
      using _held = stage.holdLoads();
      expect(await receiveFromMany(stage, ["jobs"], { max: 0, lostRequests: ["lost"] })).toMatchObject({ failed: ["lost"] });
    }
    expect(attemptsOf((await receiveFromMany(stage, ["jobs"], { lostRequests: ["lost"] })).messages)).toEqual(["a1"]);
  });
});

describe("SQS's ReceiveRequestAttemptId", () => {
  async function fifoQueue(stage: Stage) {
    const queue = await stage.create({ ordered: true, leaseMs: 600_000 }, "jobs.fifo");
    for (const body of "abc") await queue.send({ body, key: "k" });
    const attempt = { MaxNumberOfMessages: 2, ReceiveRequestAttemptId: "attempt", MessageSystemAttributeNames: ["All"] };
    const repeat = async (input: object = {}) => (await queue.sqs("ReceiveMessage", { ...attempt, ...input })).Messages ?? [];
    const first = await repeat();
    expect(first).toHaveLength(2);
    return { queue, first, repeat };
  }

  test("gets the same messages again, also after a restart, for five minutes", async () => {
    using stage = await Stage.start();
    const { queue, first, repeat } = await fifoQueue(stage);
    expect(await repeat({ ReceiveRequestAttemptId: "another" })).toEqual([]);
    await queue.settle({ lostRequests: ["attempt"] });
    expect(await repeat()).toEqual(first);
    await restart(stage);
    await stage.node.jump(290_000);
    expect(await repeat()).toEqual(first);
    await stage.node.jump(10_000);
    expect(await repeat()).toEqual([]);
  });

  test("gets its messages during a pause, because they were leased before it", async () => {
    using stage = await Stage.start();
    const { queue, first, repeat } = await fifoQueue(stage);
    await queue.call("PUT", "?update=true", { ordered: true, leaseMs: 600_000, paused: true });
    expect(await repeat()).toEqual(first);
  });

  /** Begins a receive of one message. Resolves with the function that returns the receipts of its response. */
  async function beginReceive({ node }: Stage, signal = new AbortController().signal) {
    const receiving = node.core.queues.receive("jobs", { max: 1, waitMs: 0, sqsAttemptId: "attempt" }, signal);
    await node.jump(0);
    return async () => (await node.finish(receiving)).messages.map(({ receipt }) => receipt);
  }

  test.each([
    ["releases its jobs", false, ["a1"]],
    ["keeps the jobs that a repeat has got", true, []],
  ])("a receive whose client leaves during the write %s", async (_, isRepeated, expected) => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, { attemptsMax: 1 }, "");
    await receive(queue, { requestId: "enables the ids" });
    await queue.send();
    const resumeWrites = holdWrites(stage);
    const client = new AbortController();
    const first = await beginReceive(stage, client.signal);
    expect(stage.loads[0].deref().entries.counts.leased).toBe(1);
    client.abort();
    const repeat = isRepeated ? await beginReceive(stage) : async () => [];
    resumeWrites();
    await first();
    expect(await repeat()).toHaveLength(Number(isRepeated));
    expect(attemptsOf(await receive(queue))).toEqual(expected);
  });

  test("a receive that is repeated while it reads its records leases nothing", async () => {
    using stage = await Stage.start();
    const queue = await queueWith(stage, {}, "");
    await receive(queue, { requestId: "enables the ids" });
    for (const body of "ab") await queue.send({ body });
    const resumeRead = holdNextRead();
    const first = await beginReceive(stage);
    const repeated = await (await beginReceive(stage))();
    resumeRead();
    expect([await first(), repeated.length]).toEqual([[], 1]);
    expect(await (await beginReceive(stage))()).toEqual(repeated);
    expect(attemptsOf(await receive(queue))).toEqual(["a1"]);
  });

  test("starts the visibility timeout again", async () => {
    using stage = await Stage.start();
    const { first, repeat } = await fifoQueue(stage);
    for (let count = 0; count < 3; count++) {
      expect(await repeat({ VisibilityTimeout: 10 })).toEqual(first);
      await stage.node.jump(8000);
    }
    await stage.node.jump(3000);
    expect((await repeat()).map(({ Attributes }) => Attributes.ApproximateReceiveCount)).toEqual(["2", "2"]);
  });

  test.each([
    ["DeleteMessage", {}],
    ["ChangeMessageVisibility", { VisibilityTimeout: 100 }],
  ])("is an ordinary receive after %s, also after a restart", async (action, input) => {
    using stage = await Stage.start();
    const { queue, first, repeat } = await fifoQueue(stage);
    await queue.sqs(action, { ReceiptHandle: first[0].ReceiptHandle, ...input });
    expect(await repeat()).toEqual([]);
    await restart(stage);
    expect(await repeat()).toEqual([]);
  });
});
