/** What the routes of a job say about it while it is kept, and to whom. */
import { describe, expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../../../src/client/index.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { COMMAND_VERSION } from "../../../../../src/metadata/commands/features.ts";
import { KeptJobs } from "../../../../../src/services/queues/finished/kept/kept-jobs.ts";
import { QueueState } from "../../../../../src/services/queues/state/state.ts";
import { eventually } from "../../../../support/eventually.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, send } from "../../../auth/secure-cluster.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { Taker } from "../../workflows/messages/takers.ts";
import { NEW_WORKER } from "../../workflows/steps/failing-jobs.ts";
import { DAY_MS } from "./keeping.ts";

/** The queue's state remembers nothing about a job that has ended. */
const FORGETFUL = { historyMax: 0, deduplicationMs: 0 };

const endOf = async (queue, ref) => (await queue.call("GET", `/messages/${ref}/output`)).end;
const stepsOf = async (queue, ref) => (await queue.call("GET", `/messages/${ref}/steps`)).steps;
const keptRefOf = async (queue, id) => (await queue.call("GET", `/ref?id=${id}&finishedJobs=true`)).ref;

async function runWithResult(queue: JobRequests): Promise<string> {
  const ref = await queue.post({ output: true });
  const { receipt } = await queue.receiveOne();
  await queue.call("POST", `/messages/${ref}/output`, { receipt, result: "paid" });
  await queue.settle({ ack: [receipt] });
  return ref;
}

test("a workflow that has succeeded has its record and its failed attempts, but no error", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, FORGETFUL);
  const ref = await queue.post({ id: "order-7", key: "shop", body: "seven" });
  const first = await queue.receiveOne(NEW_WORKER);
  const failure = { attempt: 1, error: { name: "Error", message: "declined" } };
  const retry = { type: "retry", name: "charge", value: failure, ms: 0 };
  await queue.call("POST", `/messages/${ref}/steps`, { receipt: first.receipt, from: 0, step: retry });
  await queue.settle({ retry: [{ receipt: first.receipt, delayMs: 0, error: "declined" }] });
  const { receipt } = await queue.receiveOne(NEW_WORKER);
  await queue.call("POST", `/messages/${ref}/steps`, { receipt, from: 1, step: { type: "step", name: "charge", value: 7 } });
  const [running, steps] = [await queue.job(ref), await stepsOf(queue, ref)];
  await queue.settle({ ack: [receipt] });

  const { seq, timestamp, key, headers, body } = running;
  const ending = { attempts: expect.any(Number), startedAt: expect.any(Number), endedAt: expect.any(Number) };
  expect(await queue.job(ref)).toEqual({ ref, state: "done", outcome: "succeeded", ...ending, seq, timestamp, key, headers, body });
  expect(steps).toMatchObject([{ type: "retry", value: failure }, { value: 7 }]);
  expect(await stepsOf(queue, ref)).toEqual(steps);
});

test("only a read finds a kept job by its id, and an unfinished or dead job comes first", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, FORGETFUL);
  const kept = await queue.post({ id: "a" });
  await queue.ackAll();
  expect([await queue.refOf("a"), await keptRefOf(queue, "a")]).toEqual([null, kept]);
  expect(await queue.cancel(kept)).toMatchObject({ changed: false, previousState: "done" });
  const later = await queue.post({ id: "a" });
  expect(await keptRefOf(queue, "a")).toBe(later);
  await queue.rejectAll();
  expect(await keptRefOf(queue, "a")).toBe(later);
});

test("a payload is not kept", async () => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("jobs");
  await queue.create();
  const ref = await queue.send("x".repeat(20_000_000), { id: "a" });
  await queue.work(() => {}, { untilEmpty: true });
  expect(await ok(null, `${node.pico}/_sys/queues/jobs/messages/${ref}`)).toMatchObject({ outcome: "succeeded", bodyOmitted: true });
}, 60_000);

test("the history tells the outcome while the kept jobs cannot be read", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ id: "a" });
  await queue.ackAll();
  using _lookups = spyOn(KeptJobs.prototype, "findByOrigin").mockRejectedValue(unavailable("the owner is down"));
  expect(await queue.fates(ref)).toEqual(["succeeded"]);
});

test("the steps of an unfinished job are listed while the kept jobs cannot be read", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ id: "a" });
  using _lookups = spyOn(KeptJobs.prototype, "listSteps").mockRejectedValue(unavailable("the owner is down"));
  expect(await queue.call("GET", `/messages/${ref}/steps`)).toEqual({ steps: [], next: 0, more: false });
});

describe("the result of a kept job", () => {
  const WITHOUT_RESULT = { type: "removed", outcome: "succeeded" };

  test("goes with a discard", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, FORGETFUL);
    const ref = await runWithResult(queue);
    expect(await endOf(queue, ref)).toEqual({ type: "result", value: "paid" });
    await queue.call("POST", "/discard-results", { before: cluster.clock.nowMs() + 1 });
    expect(await endOf(queue, ref)).toMatchObject(WITHOUT_RESULT);
    expect(JSON.stringify(await queue.job(ref))).not.toContain("paid");
  });

  test("expires with its output", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...FORGETFUL, outputTtlMs: 300_000 });
    const ref = await runWithResult(queue);
    for (let passedMs = 0; passedMs < HOUR_MS / 2; passedMs += 20_000) await cluster.clock.advance(20_000);
    expect(await endOf(queue, ref)).toMatchObject(WITHOUT_RESULT);
  }, 60_000);

  test("is not renewed by a search", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...FORGETFUL, outputTtlMs: 300_000 });
    await runWithResult(queue);
    const search = async () => (await queue.call("GET", "/finished")).messages;
    expect(await search()).toMatchObject([{ result: "paid" }]);
    for (let passedMs = 0; passedMs < HOUR_MS / 2; passedMs += 20_000) {
      await cluster.clock.advance(20_000);
      await search();
    }
    expect(await search()).toMatchObject([{ resultOmitted: true }]);
  }, 60_000);
});

test.each([
  ["kept jobs", {}, ["c", "a"]],
  ["a stream", { finishedJobs: "/ends" }, ["a", "c"]],
])("a search of %s takes an outcome and a list of values", async (_source, settings, ids) => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("jobs");
  await queue.create(settings);
  for (const id of ["a", "b", "c"]) await queue.job(await queue.send({ id }, { id })).cancel();
  await queue.send({ id: "d" }, { id: "d" });
  await queue.work(() => {}, { untilEmpty: true });
  const query = new URLSearchParams({ order: "newest", outcome: "cancelled", where: '.id in (a, "c", d)' });
  const search = async () => (await fetch(`${node.pico}/_sys/queues/jobs/finished?${query}`)).json();
  await eventually("all jobs are searched", async () => (await search()).scanned === 4);
  expect((await search()).messages.map(({ id }) => id)).toEqual(ids);
});

test("a kept message leads to the steps and the result of its taker, after the queue has forgotten that link", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster, FORGETFUL, { output: true });
  const { queue } = taker;
  const ref = await taker.send(1, { id: "m", output: true });
  await taker.next("reply");
  await queue.call("POST", `/messages/${taker.ref}/output`, { receipt: taker.job.receipt, result: "done" });
  await taker.ack();
  await cluster.clock.advance(25_000);
  using _originals = spyOn(QueueState.prototype, "originalOf").mockReturnValue(null);
  using _takers = spyOn(QueueState.prototype, "takerOf").mockReturnValue(null);
  using _links = spyOn(QueueState.prototype, "linkOf").mockReturnValue(null);
  expect(await queue.job(ref)).toMatchObject({ outcome: "taken", takenBy: taker.ref, body: "1" });
  expect(await stepsOf(queue, ref)).toMatchObject([{ forNext: true }, { took: ref, value: 1 }]);
  expect(await endOf(queue, ref)).toEqual({ type: "result", value: "done" });
});

test("neither a signed URL nor a token that may not view the queue sees a kept job", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const client = new PicoClient({ url: node.pico, token: ROOT });
  const queue = client.queue("jobs");
  await queue.create();
  const ref = await queue.send("secret", { id: "a", output: true });
  const { token: signed } = await client.signedUrl(await queue.job(ref).outputStream());
  await queue.work((job) => job.step("look", () => "secret").then(() => "result"), { untilEmpty: true });
  const tokenWith = (ops) => issue(node, { ops, audiences: ["pico"], streams: [{ prefix: "/" }] });
  const routes = [`/messages/${ref}`, `/messages/${ref}/steps`, "/ref?id=a&finishedJobs=true"];
  const statusesOf = (token) =>
    Promise.all(routes.map(async (route) => (await send(token, `${node.pico}/_sys/queues/jobs${route}`)).status));
  expect(await statusesOf(await tokenWith(["view"]))).toEqual([200, 200, 200]);
  for (const token of [signed, await tokenWith(["append"]), await tokenWith(["head", "list"])]) {
    expect(await statusesOf(token)).toEqual([403, 403, 403]);
  }
  const searchWith = async (streams) =>
    (await ok(await issue(node, { ops: ["view"], audiences: ["pico"], streams }), `${node.pico}/_sys/queues/jobs/finished`)).messages;
  expect(await searchWith([{ prefix: "/jobs" }])).toMatchObject([{ result: "result" }]);
  expect(await searchWith([{ exact: "/jobs" }])).toMatchObject([{ resultOmitted: true }]);
});

describe("a shorter keepFinishedMs removes jobs, so it", () => {
  test("needs the right to trim", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const queueWith = async (ops) => {
      const token = await issue(node, { ops, audiences: ["pico"], streams: [{ prefix: "/" }] });
      return new PicoClient({ url: node.pico, token }).queue("jobs");
    };
    const queue = await queueWith(["read", "create"]);
    await queue.ensure({ keepFinishedMs: HOUR_MS });
    await queue.ensure({ keepFinishedMs: DAY_MS });
    await expect(queue.ensure({ keepFinishedMs: HOUR_MS })).rejects.toMatchObject({ code: "permission_denied" });
    await (await queueWith(["read", "create", "trim"])).ensure({ keepFinishedMs: 0 });
  });

  test("is refused while the queue is protected", async () => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { protected: true, keepFinishedMs: HOUR_MS });
    await queue.call("PATCH", "", { keepFinishedMs: DAY_MS });
    expect(await queue.errorOf("PATCH", "", { keepFinishedMs: 0 })).toContain("is protected");
    expect(await queue.call("PATCH", "", { keepFinishedMs: 0, protected: false })).toMatchObject({ keepFinishedMs: 0 });
  });
});

describe("while a node of the previous release is live", () => {
  async function start(cluster: PayloadCluster): Promise<JobRequests> {
    await cluster.start(2, COMMAND_VERSION - 1);
    return JobRequests.create(cluster);
  }

  test("a new queue keeps nothing, and lookups work as before", async () => {
    await using cluster = new PayloadCluster();
    const queue = await start(cluster);
    expect(await queue.describe()).toMatchObject({ keepFinishedMs: 0 });
    const ref = await queue.post({ id: "a" });
    await queue.ackAll();
    expect(await queue.job(ref)).toEqual({ ref, state: "done", outcome: "succeeded", attempts: 1, endedAt: expect.any(Number) });
    expect([await stepsOf(queue, ref), await keptRefOf(queue, "b")]).toEqual([[], null]);
  });

  test("only 0 can be set", async () => {
    await using cluster = new PayloadCluster();
    const queue = await start(cluster);
    const other = new JobRequests(cluster, queue.node, "other");
    const refusal = "keepFinishedMs cannot be used yet: node 2 runs an older version";
    expect(await queue.errorOf("PATCH", "", { keepFinishedMs: DAY_MS })).toContain(refusal);
    expect(await other.errorOf("PUT", "", { keepFinishedMs: DAY_MS })).toContain(refusal);
    expect(await other.call("PUT", "", { keepFinishedMs: 0 })).toMatchObject({ keepFinishedMs: 0 });
  });
});
