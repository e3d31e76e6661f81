/** What the model of queues leaves out about steps: their stored form, limits, several nodes and deep backlogs. */

import { describe, expect, spyOn, test } from "bun:test";
import { ClusterStreams } from "../../../../../src/services/cluster/cluster-streams.ts";
import { stepStreamName } from "../../../../../src/services/queues/definitions/step-stream-names.ts";
import { fromStepRecord, isSameValue, toStepRecord } from "../../../../../src/services/queues/workflows/steps/step-format.ts";
import { STEP_RECORDS_MAX } from "../../../../../src/wire/jobs.ts";
import { QUEUE_LOOKAHEAD } from "../../../../../src/wire/queue-settings.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { countJobsWithSteps } from "../../stored-steps.ts";
import { fillSteps } from "./failing-jobs.ts";

const DAY_MS = 86_400_000;
const UPKEEP_MS = 11_000;
const CHARGE = { type: "step", name: "charge", value: 7 };
/** Large enough to get the job a stream of its own. */
const LARGE = { type: "step", name: "large", value: "x".repeat(70_000) };
const WAIT = { type: "wait", name: "approval", ms: DAY_MS };

const exchange = (queue, { ref, receipt }, from, step = undefined) => queue.call("POST", `/messages/${ref}/steps`, { receipt, from, step });
const signal = async (queue, ref, name, value) => (await queue.call("POST", `/messages/${ref}/signals`, { name, value })).accepted;
const namesOf = async (queue, ref) => (await queue.call("GET", `/messages/${ref}/steps`)).steps.map(({ name }) => name);
const nested = (depth) => JSON.parse("[".repeat(depth) + "]".repeat(depth));
const postText = async (queue, path, body) => (await fetch(`${queue.node.url}/_sys/queues/jobs${path}`, { method: "POST", body })).text();

async function leasedJob(cluster, settings = {}) {
  const queue = await JobRequests.create(cluster, { leaseMs: 3_600_000, ...settings });
  await queue.post();
  return { queue, message: await queue.receiveOne() };
}

describe("the stored form", () => {
  test.each([
    [{ type: "step", name: 'a "b"', value: '{"id": 1}', ms: null }, '{"type":"step","name":"a \\"b\\"","value":{"id": 1}}'],
    [{ type: "step", name: "a", value: null, ms: null }, '{"type":"step","name":"a"}'],
    [{ type: "sleep", name: "a", value: null, ms: 0 }, '{"type":"sleep","name":"a","ms":0}'],
    [{ type: "signal", name: "a", value: "null", ms: null }, '{"type":"signal","name":"a","value":null}'],
    [{ type: "wait", name: "a", value: null, ms: 5, seen: 0 }, '{"type":"wait","name":"a","ms":5,"seen":0}'],
    [
      { type: "step", name: "a", value: "1", ms: null, seen: 0, outer: '"b"' },
      '{"type":"step","name":"a","value":1,"seen":0,"outer":"\\"b\\""}',
    ],
  ])("of %j is pinned", (step, text) => {
    const withTime = `${text.slice(0, -1)},"atMs":7}`;
    expect(toStepRecord({ ...step, atMs: 7 })).toBe(withTime);
    expect(fromStepRecord({ text: withTime, timestampMs: 5 })).toEqual({ ...step, atMs: 7 });
    // Releases up to 0.7.0 have stored no time.
    expect(fromStepRecord({ text, timestampMs: 5 })).toEqual({ ...step, atMs: 5 });
  });

  test("of a stream's name is pinned", () => {
    expect(stepStreamName(36 ** 8, { segmentId: 2, offset: 17, timestampMs: 5 })).toBe("steps 100000000-2-17-5");
  });
});

test("values keep their digits, and a repeated signal is compared by all of them", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  const step = '{"type":"step","name":"a","value":9007199254740993}';
  await postText(queue, "/steps", `{"requests":[{"ref":"${message.ref}","receipt":"${message.receipt}","from":0,"step":${step}}]}`);
  const send = (value) => postText(queue, `/messages/${message.ref}/signals`, `{"name":"b","value":${value}}`);
  const values = ['{"id":9007199254740993,"n":1}', '{ "n": 1.0,\n "id": 9007199254740993 }', '{"id":9007199254740992,"n":1}'];
  const responses = [];
  for (const value of values) responses.push(JSON.parse(await send(value)).accepted);
  expect(responses).toEqual([true, true, false]);
  expect((await (await queue.fetch("GET", `/messages/${message.ref}/steps`)).text()).match(/9007199254740993/g)).toHaveLength(2);
});

test("each value of a batch is stored as it is written, whether or not JavaScript would print it so", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  const values = ['{"a":[1,"é",null]}', "null", "1.0", "-0", '"\\u00e9"', '{"b":1,"2":2}', '{"a":1,"a":2}', "[1, 2]"];
  for (const [from, value] of values.entries()) {
    const step = `{"type":"step","name":"${from}","value":${value}}`;
    await postText(queue, "/steps", `{"requests":[{"ref":"${message.ref}","receipt":"${message.receipt}","from":${from},"step":${step}}]}`);
  }
  const listed = await (await queue.fetch("GET", `/messages/${message.ref}/steps`)).text();
  expect([...listed.matchAll(/"value":(.*?),"atMs"/g)].map(([, value]) => value)).toEqual(values);
});

test.each([
  [{ type: "wait", name: "a" }, '400 the wait record "a" has no ms'],
  [{ type: "elapsed", name: "a", value: 1 }, '400 the elapsed record "a" has a value'],
  [{ type: "step", name: "a", ms: 1 }, '400 the step record "a" has ms'],
  [{ type: "signal", name: "a" }, "400"],
  [{ type: "step", name: "a", value: nested(257) }, '400 the value of "a" is nested 257 levels deep, and the limit is 256; flatten it'],
  [{ type: "step", name: "a", value: "x".repeat(1 << 20) }, '413 the value of "a" has 1048578 bytes, and the limit is 1048576'],
])("an invalid record is refused, and nothing is stored (%#)", async (step, error) => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  expect(await queue.errorOf("POST", `/messages/${message.ref}/steps`, { receipt: message.receipt, from: 0, step })).toStartWith(error);
  expect(await namesOf(queue, message.ref)).toEqual([]);
});

test("workers get the marks of records back, alone and in a batch, and the list of steps leaves them out", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  const { ref, receipt } = message;
  const batch = async (from, step) => (await queue.call("POST", "/steps", { requests: [{ ref, receipt, from, step }] })).responses[0];
  const withTimes = (steps) => steps.map((step) => ({ ...step, atMs: expect.any(Number) }));
  const marked = [
    { ...CHARGE, seen: 0, outer: "pay" },
    { ...WAIT, seen: 0 },
  ];
  expect(await batch(0, marked[0])).toMatchObject({ stored: true });
  expect(await exchange(queue, message, 1, marked[1])).toMatchObject({ stored: true });
  expect((await exchange(queue, message, 0)).steps).toEqual(withTimes(marked));
  expect((await batch(0)).steps).toEqual(withTimes(marked));
  expect((await queue.call("GET", `/messages/${ref}/steps`)).steps).toEqual(withTimes([CHARGE, WAIT]));
});

test("a job shows its newest open wait, rather than a later sleep or a wait that started after its signal", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  await signal(queue, message.ref, "early", 1);
  const starts = [{ ...WAIT, name: "cancel" }, WAIT, { type: "sleep", name: "rest", ms: DAY_MS }, { ...WAIT, name: "early" }];
  for (const [at, start] of starts.entries()) expect((await exchange(queue, message, at + 1, start)).stored).toBe(true);
  await queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  const job = await queue.call("GET", `/messages/${message.ref}`);
  expect([job.wait.name, job.waits.map(({ name }) => name)]).toEqual(["approval", ["cancel", "approval", "rest"]]);
  expect((await (await queue.restart()).job(message.ref)).waits).toEqual(job.waits);
});

test("the receipt of another job stores nothing", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  const ref = await queue.post();
  expect(await exchange(queue, { ref, receipt: message.receipt }, 0, CHARGE)).toMatchObject({ status: "stale", stored: false });
  expect([await namesOf(queue, ref), await namesOf(queue, message.ref)]).toEqual([[], []]);
});

test("at the limit of records, only the waits that have begun can end", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  await exchange(queue, message, 0, WAIT);
  await exchange(queue, message, 1, { type: "sleep", name: "rest", ms: 0 });
  await fillSteps(queue, message, 2, STEP_RECORDS_MAX);
  const { ref, receipt } = message;
  const full = "409 the job has 10000 records of steps, waits and signals, which is the limit";
  expect(await queue.errorOf("POST", `/messages/${ref}/steps`, { receipt, from: STEP_RECORDS_MAX, step: CHARGE })).toStartWith(full);
  expect(await queue.errorOf("POST", `/messages/${ref}/signals`, { name: "other" })).toStartWith(full);
  const batch = await queue.call("POST", "/steps", {
    requests: [
      { ref, receipt, from: STEP_RECORDS_MAX, step: CHARGE },
      { ref, receipt, from: STEP_RECORDS_MAX },
    ],
  });
  expect(batch.responses.map(({ status }) => status)).toEqual(["alone", "running"]);
  expect((await exchange(queue, message, STEP_RECORDS_MAX, { type: "elapsed", name: "rest" })).stored).toBe(true);
  expect(await signal(queue, ref, "approval", 1)).toBe(true);
});

test("a wait that would outlast the retention makes a dead letter that names it, and a redrive goes on after the steps", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", body: JSON.stringify({ retentionMs: DAY_MS / 2 }) });
  await exchange(queue, message, 0, CHARGE);
  await exchange(queue, message, 1, WAIT);
  await queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  expect((await queue.dead())[0].error).toMatch(/would outlast the retention.*redrive.*the job reached its wait "approval"$/);
  await queue.call("POST", "/redrive");
  expect((await exchange(queue, await queue.receiveOne(), 0)).steps).toMatchObject([CHARGE, WAIT]);
});

test("a start, the upkeep and the list of sleeping jobs open none of their streams", async () => {
  await using cluster = new PayloadCluster();
  const { queue: before, message } = await leasedJob(cluster);
  await exchange(before, message, 0, LARGE);
  await exchange(before, message, 1, WAIT);
  await before.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  const queue = await before.restart();
  expect((await queue.call("GET", "/messages?state=delayed")).messages).toMatchObject([{ snoozed: true, wait: { name: "approval" } }]);
  await cluster.clock.advance(UPKEEP_MS);
  const [{ streamId }] = queue.node.core.metadata.view.listStreams("steps ", null, 1);
  expect(queue.node.core.streams.inspect(streamId)).toBeNull();
});

test("a job still counts as snoozed after a step of the clock, so its signal wakes it", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  await exchange(queue, message, 0, WAIT);
  await queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  await cluster.skip(3_600_000);
  await signal(queue, message.ref, "approval", 1);
  expect(await queue.refsReceived()).toEqual([message.ref]);
});

test("the steps of a moved job stay while its copy waits behind a long backlog", async () => {
  await using cluster = new PayloadCluster();
  const { queue: before, message } = await leasedJob(cluster);
  await new JobRequests(cluster, before.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
  await exchange(before, message, 0, CHARGE);
  await before.settle({ reject: [{ receipt: message.receipt }] });
  for (let sent = 0; sent < 3 * QUEUE_LOOKAHEAD; sent += 5000) await before.sendAll(Array(5000).fill("x"));
  expect(await before.call("POST", "/redrive")).toEqual({ redriven: 1 });
  const queue = await before.restart();
  await queue.describe();
  await cluster.clock.advance(UPKEEP_MS);
  expect([await signal(queue, message.ref, "approval", 1), await namesOf(queue, message.ref)]).toEqual([true, ["charge", "approval"]]);
  await queue.call("POST", "/purge");
  await cluster.clock.advance(UPKEEP_MS);
  expect([await countJobsWithSteps(queue.node), await signal(queue, message.ref, "approval", 1)]).toEqual([0, false]);
});

test("the steps of a deleted queue go even if the node crashes directly after the delete", async () => {
  await using cluster = new PayloadCluster();
  const { queue: before, message } = await leasedJob(cluster);
  const other = new JobRequests(cluster, before.node, "other");
  await other.call("PUT", "", {});
  await signal(other, await other.post(), "early", 1);
  await exchange(before, message, 0, LARGE);
  await before.fetch("DELETE", "");
  expect(await countJobsWithSteps(before.node)).toBe(2);
  expect(await countJobsWithSteps((await before.restart()).node)).toBe(1);
});

test("the duplicate that a repeated move leaves does not take the steps of the copy that runs", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
  await exchange(queue, message, 0, CHARGE);
  await queue.settle({ reject: [{ receipt: message.receipt }] });
  await queue.call("POST", "/redrive");
  const { body, headers } = await queue.receiveOne();
  expect(await queue.fates(await queue.post({ body, headers }))).toEqual(["duplicate"]);
  await cluster.clock.advance(UPKEEP_MS);
  expect(await namesOf(queue, message.ref)).toEqual(["charge"]);
});

test("a signal may be nested 256 levels deep, and brackets in its strings do not count", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  expect(await queue.errorOf("POST", `/messages/${message.ref}/signals`, { name: "a", value: nested(257) })).toStartWith("400");
  expect(await signal(queue, message.ref, "a", [nested(255), "[".repeat(300)])).toBe(true);
});

test("a signal can be compared with a very deep one that 0.6.0 has stored", () => {
  expect(isSameValue("[".repeat(200_000) + "]".repeat(200_000), "[]")).toBe(false);
});

test("each bad request of a batch gets alone, and the others are served", async () => {
  await using cluster = new PayloadCluster();
  const { queue, message } = await leasedJob(cluster);
  const good = { ref: message.ref, receipt: message.receipt, from: 0, step: CHARGE };
  const badSteps = [
    { type: "wait", name: "a" },
    { ...CHARGE, name: "" },
    { ...CHARGE, value: nested(257) },
  ];
  const bad = [
    null,
    { ...good, ref: "x" },
    { ...good, receipt: "x" },
    { ...good, from: -1 },
    ...badSteps.map((step) => ({ ...good, step })),
  ];
  const { responses } = await queue.call("POST", "/steps", { requests: [...bad, good, null] });
  expect(responses.map(({ status }) => status)).toEqual([...bad.map(() => "alone"), "running", "alone"]);
  expect(await namesOf(queue, message.ref)).toEqual(["charge"]);
  const tooMany = await queue.errorOf("POST", "/steps", { requests: Array(101).fill(good) });
  expect(tooMany).toBe("400 requests must be a list of at most 100 items; it is a list of 101 items");
});

test("polls, waits, signals and lookups read no step again", async () => {
  await using cluster = new PayloadCluster();
  const { queue: before, message } = await leasedJob(cluster);
  await exchange(before, message, 0, LARGE);
  const queue = await before.restart();
  const [{ streamId }] = queue.node.core.metadata.view.listStreams("steps ", null, 1);
  using reads = spyOn(ClusterStreams.prototype, "readRange");
  const offsetsRead = () => reads.mock.calls.filter(([id]) => id === streamId).map(([, from]) => from);
  await exchange(queue, message, 1);
  expect(offsetsRead()).toEqual([]);
  await exchange(queue, message, 0);
  await exchange(queue, message, 1, { ...CHARGE, name: "ship" });
  await exchange(queue, message, 2, WAIT);
  await exchange(queue, message, 3);
  await signal(queue, message.ref, "other", 1);
  await queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  await queue.job(message.ref);
  expect(offsetsRead()).toEqual([0]);
});

test("a signal for a duplicate deep in the backlog reaches the earlier job, whether or not the queue has taken that", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const taken = [
    { id: "a", output: true },
    { unique: "b", output: true },
  ];
  const unread = [
    { id: "c", output: true },
    { unique: "d", output: true },
  ];
  const originals = [];
  for (const job of taken) originals.push(await queue.post(job));
  for (let sent = 0; sent < 2 * QUEUE_LOOKAHEAD; sent += 5000) await queue.sendAll(Array(5000).fill("x"));
  for (const job of unread) originals.push(await queue.post(job));
  for (const [at, job] of [...taken, ...unread].entries()) {
    const duplicate = await queue.post(job);
    expect(await queue.history()).not.toContain(duplicate);
    expect([await signal(queue, duplicate, "go", 1), await namesOf(queue, originals[at])]).toEqual([true, ["go"]]);
    expect(await queue.openOutput(await queue.post(job))).toBe(await queue.openOutput(originals[at]));
  }
  await queue.cancel(originals[0]);
  const successor = await queue.post(taken[0]);
  expect([await signal(queue, successor, "go", 2), await queue.fates(successor)]).toEqual([true, ["ready"]]);
});

test("a signal wakes a job whose wait began before a restart, and which has stored a step since", async () => {
  await using cluster = new PayloadCluster();
  const { queue: before, message } = await leasedJob(cluster);
  await exchange(before, message, 0, WAIT);
  const queue = await before.restart();
  await exchange(queue, message, 1, CHARGE);
  await queue.settle({ snooze: [{ receipt: message.receipt, delayMs: DAY_MS }] });
  await signal(queue, message.ref, "approval", 1);
  expect(await queue.refsReceived()).toEqual([message.ref]);
});
