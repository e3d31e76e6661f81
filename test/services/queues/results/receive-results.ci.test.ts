/** A receive stores the results that it is given, and acknowledges their jobs. It does both for a job, or neither. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import { StateLog } from "../../../../src/services/coordination/state-log.ts";
import { Coordinator } from "../../../../src/services/queues/coordinator/coordinator.ts";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { InlineRoom } from "../../../../src/services/queues/results/storage/moves/inline-room.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, statusOf } from "../../auth/secure-cluster.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const SETTINGS = { leaseMs: 3_600_000 };
const STARTED = { type: "started", attempt: 1 };

const resultOf = ({ ref, receipt }, json = "7") => ({ ref, receipt, json });
const eventsOf = async (queue, { ref }) => (await queue.call("GET", `/messages/${ref}/output?from=0`)).events;
const report = async (queue, { ref, receipt }, values) =>
  (await queue.call("POST", `/messages/${ref}/output`, { receipt, seq: 0, ...values })).status;

async function lease(queue, job = {}) {
  await queue.post({ output: true, ...job });
  return queue.receiveOne();
}

/** The first report of a queue creates the stream into which its outputs are packed. Until then, none can be inline. */
async function createQueue(cluster, node, name = "jobs", settings = {}) {
  const queue = new JobRequests(cluster, node, name);
  await queue.call("PUT", "", { ...SETTINGS, ...settings });
  const first = await lease(queue);
  await report(queue, first, { result: 0 });
  await queue.settle({ ack: [first.receipt] });
  return queue;
}

const startQueue = async (cluster, settings = {}) => createQueue(cluster, await cluster.start(), "jobs", settings);

async function receiveFromMany(node, body) {
  const response = await fetch(`${node.url}/_sys/receive`, { method: "POST", body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

const ROUTES = {
  "one queue": (queue, body) => queue.call("POST", "/receive", body),
  "many queues": (queue, body) => receiveFromMany(queue.node, { queues: [queue.name], ...body }),
};

describe.each(Object.keys(ROUTES))("a receive from %s", (route) => {
  const receive = ROUTES[route];
  const finish = async (queue, ...results) => (await receive(queue, { results })).finished;

  test("stores a result, its ack and the next lease in one record, which survives a crash", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    const nextRef = await queue.post();
    using write = spyOn(StateLog.prototype, "write");
    const received = await receive(queue, { results: [resultOf(job)] });
    expect(received).toMatchObject({ messages: [{ ref: nextRef }], stale: [], finished: [job.receipt] });
    expect(write).toHaveBeenCalledTimes(1);
    const restarted = await queue.restart();
    expect(await restarted.fates(job.ref, nextRef)).toEqual(["succeeded", "leased"]);
    expect(await eventsOf(restarted, job)).toEqual([STARTED, { type: "result", value: 7 }]);
    expect(await restarted.describe()).toMatchObject({ succeeded: 2, leased: 1 });
  });

  test("does not wait for jobs, even if it can take no result", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    // The cluster's clock stands still, so a wait would never end.
    expect(await receive(queue, { waitMs: 20_000, results: [resultOf(job, "{")] })).toMatchObject({ messages: [], finished: [] });
    expect(await receive(queue, { waitMs: 20_000, results: [resultOf(job)] })).toMatchObject({ messages: [], finished: [job.receipt] });
    expect(await receive(queue, { results: [] })).not.toHaveProperty("finished");
  });

  test("passes a result on to another node as it was written, and wakes its reader", async () => {
    await using cluster = new PayloadCluster();
    const other = new JobRequests(cluster, await cluster.start(2));
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    const page = queue.fetch("GET", `/messages/${job.ref}/output?waitMs=30000`);
    expect(await finish(other, resultOf(job, ' {"record":\n{"headers":9007199254740993}}\n'))).toEqual([job.receipt]);
    expect(await (await page).text()).toEndWith('"end":{"type":"result","value":{"record": {"headers":9007199254740993}}}}');
  });

  test("does nothing for a bad item, and still takes the others", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const foreign = await lease(await createQueue(cluster, queue.node, "other"));
    const job = await lease(queue);
    const good = await lease(queue);
    const plain = await lease(queue, { output: false });
    const badTexts = ["", "{", '1,"type":"dead"', '"\ud800"', JSON.stringify("é".repeat(4096))];
    const badItems = [
      ...badTexts.map((json) => resultOf(job, json)),
      resultOf({ ...job, ref: good.ref }),
      resultOf({ ...job, ref: foreign.ref }),
      resultOf({ ...job, ref: "nonsense" }),
      resultOf({ ...job, receipt: "nonsense" }),
      resultOf({ ...job, receipt: foreign.receipt }),
      resultOf(foreign),
      resultOf(plain),
    ];
    for (const item of badItems) expect(await receive(queue, { results: [item] })).toMatchObject({ stale: [], finished: [] });
    const results = [...badItems, resultOf(good, JSON.stringify("a".repeat(8190))), resultOf(good, "8")];
    expect(await receive(queue, { results })).toMatchObject({ stale: [], finished: [good.receipt] });
    expect(await queue.fates(job.ref, plain.ref, good.ref)).toEqual(["leased", "leased", "succeeded"]);
    expect(await eventsOf(queue, job)).toEqual([]);
    expect(await eventsOf(queue, good)).toEqual([STARTED, { type: "result", value: "a".repeat(8190) }]);
  });

  test("stores no result if the request is rejected", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    const results = [resultOf(job)];
    await expect(receive(queue, { results, release: ["nonsense"] })).rejects.toThrow("nonsense");
    await expect(receive(queue, { results, ack: [job.receipt] })).rejects.toThrow("leave it out of ack");
    await expect(receive(queue, { results: Array(101).fill(results[0]) })).rejects.toThrow("at most 100 items");
    expect(await queue.fates(job.ref)).toEqual(["leased"]);
    expect(await eventsOf(queue, job)).toEqual([]);
  });

  test("does nothing for a job that is cancelled, dead or delivered again", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const cancelled = await lease(queue);
    const dead = await lease(queue);
    const earlier = await lease(queue);
    await queue.cancel(cancelled.ref);
    await queue.settle({ reject: [{ receipt: dead.receipt }], release: [earlier.receipt] });
    await queue.receiveOne();
    const results = [cancelled, dead, earlier].map((job) => resultOf(job));
    expect(await receive(queue, { results })).toMatchObject({ stale: [], finished: [] });
    expect(await queue.fates(cancelled.ref, dead.ref, earlier.ref)).toEqual(["cancelled", "dead", "leased"]);
    expect(await eventsOf(queue, earlier)).toEqual([]);
  });
});

describe("a result", () => {
  const finish = async (queue, job) => (await queue.call("POST", "/receive", { results: [resultOf(job)] })).finished;

  /** Expects that the receive leaves the job as it is, and that the worker's own report and ack then succeed. */
  async function expectFallback(queue, job) {
    const before = await eventsOf(queue, job);
    expect(await finish(queue, job)).toEqual([]);
    expect(await eventsOf(queue, job)).toEqual(before);
    expect(await report(queue, job, { seq: 1, result: 7 })).toBe("finished");
    expect(await queue.settle({ ack: [job.receipt] })).toEqual([]);
  }

  test("follows the events of an earlier attempt", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const first = await lease(queue);
    await report(queue, first, { progress: [50] });
    await queue.settle({ retry: [{ receipt: first.receipt, delayMs: 0 }] });
    const second = await queue.receiveOne();
    expect(await finish(queue, second)).toEqual([second.receipt]);
    expect(await eventsOf(queue, second)).toMatchObject([{ value: 50 }, { type: "started", attempt: 2 }, { type: "result", value: 7 }]);
  });

  test("is stale when it is reported after a lost response", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    await finish(queue, job);
    expect(await finish(queue, job)).toEqual([]);
    expect(await report(queue, job, { result: 8 })).toBe("stale");
    expect(await eventsOf(queue, job)).toEqual([STARTED, { type: "result", value: 7 }]);
  });

  test("does not replace one that is stored", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    await report(queue, job, { result: 1 });
    await expectFallback(await queue.restart(), job);
  });

  test("is left to the worker if the delivery has reported already, or its output is a stream", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const reported = await lease(queue);
    await report(queue, reported, { progress: [50] });
    await expectFallback(queue, reported);
    const followed = await lease(queue);
    const stream = await queue.openOutput(followed.ref);
    await expectFallback(queue, followed);
    expect(await queue.eventsOf(stream)).toEqual([{ type: "result", value: 7 }]);
  });

  test("is left to the worker if the job was redriven", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    await queue.post({ output: true });
    await queue.rejectAll();
    await queue.call("POST", "/redrive", {});
    await expectFallback(queue, await queue.receiveOne());
  });

  test("is left to the worker while the node has no room for inline records", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    {
      using _full = spyOn(InlineRoom.prototype, "has").mockReturnValue(false);
      expect(await finish(queue, job)).toEqual([]);
    }
    expect(await finish(queue, job)).toEqual([job.receipt]);
  });

  test("is copied to the stream of finished jobs", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster, { finishedJobs: "/finished" });
    const job = await lease(queue);
    expect(await finish(queue, job)).toEqual([job.receipt]);
    await queue.fetch("DELETE", "");
    expect(await queue.eventsOf("/finished")).toContainEqual(expect.objectContaining({ ref: job.ref, outcome: "succeeded", result: 7 }));
  });

  test("is read without a search of the backlog while it is in memory", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    await finish(queue, job);
    const end = { type: "result", value: 7 };
    {
      using lookAhead = spyOn(Intake.prototype, "lookAhead");
      expect(await queue.call("GET", `/messages/${job.ref}/output`)).toEqual({ events: [STARTED, end], next: 2, end });
      expect(await queue.call("POST", "/results", { requests: [{ ref: job.ref }] })).toEqual({ responses: [{ status: "ended", end }] });
      expect(lookAhead).not.toHaveBeenCalled();
    }
    expect(await queue.call("GET", `/messages/${job.ref}/output?from=1`)).toEqual({ events: [end], next: 2, end });
  });
});

describe("the results of many queues", () => {
  test.each([0, 1])("go to their queues with a max of %d, whether or not those lease a job", async (max) => {
    await using cluster = new PayloadCluster();
    const first = await startQueue(cluster);
    const second = await createQueue(cluster, await cluster.start(2), "second");
    const jobs = [await lease(first), await lease(second)];
    const plain = await lease(second, { output: false });
    await first.post();
    const results = jobs.map((job) => resultOf(job));
    const received = await receiveFromMany(first.node, { queues: ["jobs", "second"], max, results, ack: [plain.receipt] });
    expect(received.messages).toHaveLength(max);
    expect(received.finished.toSorted()).toEqual(jobs.map(({ receipt }) => receipt).toSorted());
    expect(await second.fates(jobs[1].ref, plain.ref)).toEqual(["succeeded", "succeeded"]);
    expect(await eventsOf(second, jobs[1])).toEqual([STARTED, { type: "result", value: 7 }]);
  });

  test("are listed in failed if their queue cannot be reached", async () => {
    await using cluster = new PayloadCluster();
    const queue = await startQueue(cluster);
    const job = await lease(queue);
    using _settle = spyOn(Coordinator.prototype, "settle").mockImplementation(() => Promise.reject(unavailable("the node is stopping")));
    const received = await receiveFromMany(queue.node, { queues: ["jobs"], max: 0, results: [resultOf(job)] });
    expect(received).toMatchObject({ stale: [], finished: [], failed: [job.receipt] });
  });
});

describe.each(["/_sys/queues/jobs/receive", "/_sys/receive"])("a token at %s", (path) => {
  /** Returns a request with the results of `count` leased jobs. */
  async function requestWithResults(node, count) {
    const queue = new PicoClient({ url: node.pico, token: ROOT }).queue("jobs");
    await queue.create(SETTINGS);
    for (let sent = 0; sent <= count; sent++) await queue.send(1, { output: true });
    const [first, ...jobs] = await queue.receive({ max: count + 1 });
    const firstReport = { method: "POST", body: { receipt: first.receipt, result: 0 } };
    await ok(ROOT, `${node.pico}/_sys/queues/jobs/messages/${first.ref}/output`, firstReport);
    const results = jobs.map((job) => resultOf(job));
    return { method: "POST", body: { ...(path === "/_sys/receive" && { queues: ["jobs"] }), results } };
  }

  test.each(["requestsPerSec", "appendBytesPerSec"])("needs only read on the source, and %s applies to each result", async (limit) => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const post = await requestWithResults(node, 10);
    const tokenFor = (operation, exact) =>
      issue(node, { audiences: ["pico"], ops: [operation], streams: [{ exact }], limits: { [limit]: 1 } });
    expect(await statusOf(await tokenFor("read", "/other"), node.pico + path, post)).toBe(403);
    expect(await statusOf(await tokenFor("append", "/jobs"), node.pico + path, post)).toBe(403);
    const { finished } = await ok(await tokenFor("read", "/jobs"), node.pico + path, post);
    expect(finished[0]).toBe(post.body.results[0].receipt);
    expect(finished.length).toBeLessThan(10);
  });

  test("pays for each stored result as for a report, and for no other", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const post = await requestWithResults(node, 2);
    const { results } = post.body;
    const reportBytes = results.reduce((sum, { receipt }) => sum + JSON.stringify({ receipt, seq: 0, result: 7 }).length, 0);
    results.push({ ...results[0], json: "1234" }, { ...results[0], receipt: "nonsense" });
    const token = await issue(node, { audiences: ["pico"], ops: ["read"], streams: [{ exact: "/jobs" }] }, "metered");
    expect((await ok(token, node.pico + path, post)).finished).toHaveLength(2);
    const { tokens } = await ok(ROOT, `${node.admin}/admin/tokens`);
    expect(tokens.find(({ id }) => id === "metered").usage).toMatchObject({ requests: 3, appendBytes: reportBytes });
  });
});
