/** How long a job has its id, and the lookup by id. The model has random sequences of the same rules. */
import { expect, test } from "bun:test";
import { SQS_ID_HEADER } from "../../../../src/wire/jobs.ts";
import { eventually } from "../../../support/eventually.ts";
import { collectedLog } from "../../../support/node-logs.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun } from "../recovery/dead-jobs.ts";
import { Family } from "../workflows/children/family.ts";

const WINDOW_MS = 60_000;
const SETTINGS = { deduplicationMs: WINDOW_MS, leaseMs: 12 * HOUR_MS };
const DAY_MS = 24 * HOUR_MS;

/** Sends a job with the id, and returns the job that it duplicates, or null if it is a new one. */
async function repeat(queue: JobRequests, id: string): Promise<string | null> {
  return (await queue.job(await queue.post({ id }))).duplicateOf ?? null;
}

async function passWindow(cluster: PayloadCluster): Promise<void> {
  await cluster.skip(2 * WINDOW_MS);
  await cluster.clock.advance(25_000);
}

test("an id is taken while its job is unfinished, and leads to the job for the window after its end", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  expect(await queue.refOf("a")).toBeNull();
  const ref = await queue.post({ id: "a" });
  expect(await queue.refOf("a")).toBe(ref);
  const { receipt } = await queue.receiveOne();
  await passWindow(cluster);
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([ref, ref]);
  await queue.settle({ ack: [receipt] });
  await cluster.skip(WINDOW_MS / 2);
  expect(await queue.refOf("a")).toBe(ref);
  await cluster.skip(WINDOW_MS / 2);
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([null, null]);
});

test.each([
  ["within the window from its send", WINDOW_MS / 4, true],
  ["after that window, although within one from its end", (3 * WINDOW_MS) / 4, false],
])("a job that has succeeded is repeated %s", async (_, pauseMs, isDuplicate) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await queue.post({ id: "a" });
  await cluster.skip(WINDOW_MS / 2);
  await queue.ackAll();
  await cluster.skip(pauseMs);
  queue = await queue.restart();
  expect(await repeat(queue, "a")).toBe(isDuplicate ? ref : null);
});

test("a cancel frees the id, and after a purge only the ids of dead letters lead to their jobs", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const dead = await deadJob(queue, [], { id: "dead" });
  await queue.post({ id: "succeeded" });
  await queue.ackAll();
  await queue.cancel(await queue.post({ id: "cancelled", delayMs: HOUR_MS }));
  expect(await queue.refOf("cancelled")).toBeNull();
  await queue.post({ id: "waiting", delayMs: HOUR_MS });
  await queue.call("POST", "/purge");
  const ids = ["dead", "succeeded", "cancelled", "waiting"];
  expect(await Promise.all(ids.map((id) => queue.refOf(id)))).toEqual([dead.ref, null, null, null]);
  expect(await Promise.all(ids.map((id) => repeat(queue, id)))).toEqual([null, null, null, null]);
});

test("an invalid job frees its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await queue.post({ id: "a", headers: [{ name: "pico-deliver-at", value: "soon" }] });
  expect([await queue.fates(ref), await queue.refOf("a"), await repeat(queue, "a")]).toEqual([["dead"], ref, null]);
});

test("a new job takes the id from a dead one at once, and a retry of the dead one must wait for its end", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const dead = await deadJob(queue, [], { id: "a" });
  expect(await queue.refOf("a")).toBe(dead.ref);
  const successor = await queue.post({ id: "a", delayMs: DAY_MS });
  expect(await queue.refOf("a")).toBe(successor);
  const problem = `the job cannot run again while the unfinished job ${successor} has its id "a"`;
  const remedy = "discard this dead letter, or cancel that job or wait for its end, and try again";
  expect(await queue.errorOf("POST", `/messages/${dead.ref}/retry`)).toBe(`409 ${problem}; ${remedy}`);
  expect([await queue.refsReceived(), await queue.fates(dead.ref)]).toEqual([[], ["dead"]]);
  await queue.cancel(successor);
  await queue.call("POST", `/messages/${dead.ref}/retry`);
  expect([await queue.refsReceived(), await queue.refOf("a"), await repeat(queue, "a")]).toEqual([[dead.ref], dead.ref, dead.ref]);
});

test("a retry takes the id back from a successor that has just succeeded, and holds it beyond that job's window", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const dead = await deadJob(queue, [], { id: "a" });
  await queue.post({ id: "a" });
  await queue.ackAll();
  await queue.call("POST", `/messages/${dead.ref}/retry`);
  await passWindow(cluster);
  expect([await queue.refsReceived(), await queue.refOf("a"), await repeat(queue, "a")]).toEqual([[dead.ref], dead.ref, dead.ref]);
  await queue.cancel(dead.ref);
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([null, null]);
});

test("the id of a dead letter that has been trimmed leads to no job after the window", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await deadJob(queue, [], { id: "a" });
  await queue.node.trim("/jobs/dead", 1);
  await passWindow(cluster);
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([null, null]);
});

test("a purge of the dead letters also forgets the id of one that a dead-letter queue has finished", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const letters = new JobRequests(cluster, queue.node, "letters");
  await letters.call("PUT", "", { source: "/jobs/dead", trim: true });
  const dead = await deadJob(queue, [], { id: "a" });
  await letters.ackAll();
  expect(await queue.refOf("a")).toBe(dead.ref);
  await queue.call("POST", "/purge", { dead: true });
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([null, null]);
});

test.each(["redrive", "retry", "move", "rerun"])("the id follows a %s", async (action) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const letters = new JobRequests(cluster, queue.node, "letters");
  if (action === "move") await letters.call("PUT", "", { source: "/jobs/dead", trim: true });
  let job = await deadJob(queue, [], { id: "a" });
  // The second round continues a job that is itself a copy or a replacement.
  for (let round = 0; round < 2; round++) {
    await passWindow(cluster);
    expect(await queue.refOf("a")).toBe(job.ref);
    if (action === "move" && round === 0)
      expect(await letters.refOf("a")).toBe((await letters.call("GET", "/messages?state=ready")).messages[0].ref);
    if (action === "rerun") await rerun(queue, job.ref);
    else await queue.call("POST", action === "retry" ? `/messages/${job.ref}/retry` : "/redrive");
    queue = await queue.restart();
    const found = await queue.refOf("a");
    job = await queue.receiveOne();
    await passWindow(cluster);
    expect([found, await queue.refOf("a"), await repeat(queue, "a")]).toEqual([job.ref, job.ref, job.ref]);
    await kill(queue, job);
  }
  await queue.cancel(job.ref);
  expect([await queue.refOf("a"), await repeat(queue, "a")]).toEqual([null, null]);
});

test("a duplicate gets the result of a job that has waited beyond the window", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await queue.post({ id: "a", output: true });
  const { receipt } = await queue.receiveOne();
  await passWindow(cluster);
  const early = await queue.post({ id: "a", output: true });
  await queue.call("POST", `/messages/${ref}/output`, { receipt, result: 7 });
  const late = await queue.post({ id: "a", output: true });
  await cluster.clock.advance(10);
  await queue.settle({ ack: [receipt] });
  for (const duplicate of [early, late]) {
    expect((await queue.call("GET", `/messages/${duplicate}/output`)).end).toEqual({ type: "result", value: 7 });
  }
});

test("with a window of 0 nothing is dropped, and the id leads to the latest job that is unfinished", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { deduplicationMs: 0 });
  const first = await queue.post({ id: "a", delayMs: HOUR_MS });
  await queue.describe();
  const second = await queue.post({ id: "a" });
  expect([await queue.refOf("a"), await queue.fates(first, second), await queue.refOf("a")]).toEqual([
    second,
    ["delayed", "ready"],
    second,
  ]);
  await queue.ackAll();
  expect(await queue.refOf("a")).toBe(first);
});

test("an SQS message keeps the window from its send, and is found while it is unfinished", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const send = () => queue.post({ id: "a", headers: [{ name: SQS_ID_HEADER, value: "m" }] });
  const [first, duplicate] = [await send(), await send()];
  await queue.describe();
  await passWindow(cluster);
  expect(await queue.refOf("a")).toBe(first);
  expect(await queue.fates(first, duplicate, await send())).toEqual(["ready", "duplicate", "ready"]);
});

async function appendTo(queue, partition, body, otherHeaders = []) {
  const headers = [{ name: "pico-message-id", value: "a" }, ...otherHeaders];
  expect((await queue.node.appendBatch(`/jobs?partition=${partition}`, [{ body, headers }])).ok).toBe(true);
}

async function createPartitioned(cluster) {
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-partitions": "2" });
  await queue.call("PUT", "", SETTINGS);
  return queue;
}

test.each([0, 1])(
  "if the id waits unread in several partitions, a lookup lets the earliest job run, in partition %d",
  async (partition) => {
    await using cluster = new PayloadCluster();
    let queue = await createPartitioned(cluster);
    await appendTo(queue, partition, "first");
    await cluster.clock.advance(10);
    await appendTo(queue, 1 - partition, "repeat");
    const ref = await queue.refOf("a");
    queue = await queue.restart();
    expect(await queue.receive({ max: 10 })).toMatchObject([{ ref, body: "first" }]);
  },
);

test("a lookup fails if unread jobs in several partitions have the id, and none is certain to be a duplicate", async () => {
  await using cluster = new PayloadCluster();
  const queue = await createPartitioned(cluster);
  const ofSqs = [{ name: SQS_ID_HEADER, value: "m" }];
  await appendTo(queue, 0, "first", ofSqs);
  await passWindow(cluster);
  await appendTo(queue, 1, "second", ofSqs);
  expect(await queue.errorOf("GET", "/ref?id=a")).toStartWith("503 jobs with this id wait in several partitions");
});

test.each([
  ["its rerun", 1000],
  ["its rerun, in a queue without a history,", 0],
])("a child of %s takes the id from the dead child of a parent", async (_name, historyMax) => {
  await using family = await Family.create(undefined, 2);
  const { parents, children } = family;
  await parents.call("PATCH", "", { historyMax });
  const parent = await family.calling([{ id: "a" }]);
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  await rerun(parents, parent.ref);
  const child = await family.sendChild(await parents.receiveOne(), { id: "a" });
  expect([await children.refOf("a"), await children.refsReceived()]).toEqual([child, [child]]);
});

test("the rerun's child takes the id even if a worker is waiting for it", async () => {
  await using family = await Family.create();
  const { parents, children } = family;
  const parent = await family.calling([{ id: "a" }]);
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await kill(parents, parent);
  await rerun(parents, parent.ref);
  const waiting = children.receiveOne({ waitMs: 20_000 });
  const child = await family.sendChild(await parents.receiveOne(), { id: "a" });
  expect((await family.cluster.during(waiting)).ref).toBe(child);
});

test("beyond its limit of ids a queue goes on and warns, never denies a job, and catches up once it has room", async () => {
  await using cluster = new PayloadCluster();
  const warnings = [];
  cluster.log = { ...collectedLog, child: () => cluster.log, warn: (message, fields) => warnings.push({ message, ...fields }) };
  cluster.budgets = { ...cluster.budgets, queueUnfinishedIds: 3 };
  let queue = await JobRequests.create(cluster, SETTINGS);
  const refs = [];
  for (const id of "abcd") refs.push(await queue.post({ id, delayMs: DAY_MS }));
  const ready = await queue.post();
  expect([await queue.refsReceived(), await repeat(queue, "d"), await queue.refOf("d")]).toEqual([[ready], refs[3], refs[3]]);
  expect(await queue.describe()).toMatchObject({ stalled: null, forgottenIds: 1 });
  await passWindow(cluster);
  expect(warnings).toContainEqual(expect.objectContaining({ unfinishedIds: 3, unfinishedIdsMax: 3 }));
  queue = await queue.restart();
  expect(await queue.refOf("a")).toBe(refs[0]);
  expect(await queue.errorOf("GET", "/ref?id=d")).toStartWith("503 the queue knows the ids of at most 3 unfinished jobs");
  await queue.cancel(refs[0]);
  await eventually(async () => (await queue.fetch("GET", "/ref?id=a")).ok);
  expect([await queue.refOf("a"), await queue.refOf("d"), await repeat(queue, "d")]).toEqual([null, refs[3], refs[3]]);
});

test("a lookup passes over an unread duplicate, even if the first job with its unique name is a duplicate too", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  for (const job of [{ id: "a" }, { id: "a", unique: "u" }, { id: "c", unique: "u" }, { id: "d", unique: "u" }]) await queue.post(job);
  const live = await queue.post({ id: "d" });
  expect([await queue.refOf("d"), await queue.fates(live)]).toEqual([live, ["ready"]]);
});
