/** What a rerun keeps, and how the old reference leads to the new job. */
import { expect, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import { TICK_HEADERS } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { countJobsWithSteps } from "../stored-steps.ts";
import { deadJob, kill, recordsOf, rerun, step, store } from "./dead-jobs.ts";

const SETTINGS = { leaseMs: HOUR_MS };

test("a rerun replaces a dead job with one that has the earlier steps, as its preview says", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, [step("download"), step("parse"), step("charge")]);
  const named = (...names: string[]) => names.map((name) => ({ name, kind: "step" }));
  expect(await queue.call("GET", `/messages/${ref}/rerun?from=parse`)).toEqual({
    kept: named("download"),
    repeated: named("parse", "charge"),
  });
  const second = await rerun(queue, ref, { from: "parse", body: "fixed" });
  queue = await queue.restart();
  expect(await rerun(queue, ref, { from: "parse", body: "fixed" })).toBe(second);
  expect(await queue.job(ref)).toMatchObject({ state: "done", outcome: "cancelled", duplicateOf: second });
  expect((await queue.call("GET", "/messages?state=done")).messages).toMatchObject([{ ref, outcome: "cancelled", replacedBy: second }]);
  expect(await recordsOf(queue, second)).toEqual(["step download"]);
  const delivered = await queue.receiveOne();
  expect(delivered).toMatchObject({ ref: second, body: "fixed" });
  await kill(queue, delivered);
  const third = await rerun(queue, second);
  expect(await recordsOf(queue, third)).toEqual([]);
  expect(await queue.job(third)).toMatchObject({ state: "ready", body: "fixed" });
  expect((await queue.job(ref)).duplicateOf).toBe(third);
  expect(await queue.cancel(ref)).toEqual({ changed: true, previousState: "ready" });
  expect(await queue.call("GET", "")).toMatchObject({ ready: 0, dead: 0 });
});

const wait = (name: string) => ({ type: "wait", name, ms: HOUR_MS });
const signal = (name: string) => ({ type: "signal", name, value: 1 });

test.each([
  [
    "the steps inside the named one run again",
    [step("a"), step("deep", { outer: "inner" }), step("inner", { outer: "from" }), step("from")],
    ["step a"],
  ],
  ["a wait that had ended stays ended", [wait("w"), signal("w"), step("from")], ["wait w", "signal w"]],
  ["a wait that ended later starts again", [wait("w"), step("from"), signal("w")], []],
  ["a wait that is named needs a new signal, even if its signal came early", [signal("from"), step("a"), wait("from")], ["step a"]],
  ["a signal that no wait has reached is kept", [step("from"), signal("later")], ["signal later"]],
])("%s", async (_, records, kept) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, records);
  expect(await recordsOf(queue, await rerun(queue, ref, { from: "from" }))).toEqual(kept);
});

test("the kept steps count only the kept records as seen", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, [wait("timeout"), step("a", { seen: 0 }), step("b", { seen: 2 }), step("c", { seen: 3 })]);
  await rerun(queue, ref, { from: "c" });
  const job = await queue.receiveOne();
  const { steps } = await queue.call("POST", `/messages/${job.ref}/steps`, { receipt: job.receipt, from: 0 });
  expect(steps.map(({ name, seen }) => `${name} ${seen}`)).toEqual(["a 0", "b 1"]);
});

test("a rerun from the step that has failed keeps all stored steps", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await queue.post();
  const job = await queue.receiveOne();
  await store(queue, job, [step("a")]);
  await kill(queue, job, { failedStep: "b" });
  expect(await recordsOf(queue, await rerun(queue, job.ref, { from: "b" }))).toEqual(["step a"]);
});

test.each([
  { failedStep: "charge", records: [step("parse")], from: "charge", repeated: ["charge"] },
  { failedStep: "charge", records: [step("parse")], from: "parse", repeated: ["parse", "charge"] },
  { failedStep: "second", records: [step("first", { outer: "outer" })], from: "outer", repeated: ["first", "outer", "second"] },
  { failedStep: "parse", records: [step("first", { outer: "parse" }), step("parse")], from: "parse", repeated: ["first", "parse"] },
  { failedStep: "w (invalid, record 2)", records: [step("parse"), wait("w"), signal("w")], from: "w", repeated: ["w"] },
])(
  "after a failure in $failedStep, a preview from $from lists each step that runs again",
  async ({ failedStep, records, from, repeated }) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, SETTINGS);
    await queue.post();
    const job = await queue.receiveOne();
    await store(queue, job, records);
    await kill(queue, job, { failedStep });
    const preview = await queue.call("GET", `/messages/${job.ref}/rerun?from=${from}`);
    expect(preview.repeated.map(({ name }) => name)).toEqual(repeated);
  },
);

test("a rerun and its preview are refused for the same reasons, and change nothing", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const { ref } = await deadJob(queue, [step("a")]);
  const ready = await queue.post();
  for (const [job, from, error] of [
    [ref, "b", '400 the job has no step "b"'],
    [ready, "a", "409 the job is not dead"],
    ["nonsense", "a", "400 reference"],
  ]) {
    expect(await queue.errorOf("POST", `/messages/${job}/rerun`, { from })).toStartWith(error);
    expect(await queue.errorOf("GET", `/messages/${job}/rerun?from=${from}`)).toStartWith(error);
  }
  for (const body of [{ body: "a", body_b64: "YQ==" }, { body_b64: "?" }, { from: "" }, { value: 1 }]) {
    expect(await queue.errorOf("POST", `/messages/${ref}/rerun`, body)).toStartWith("400");
  }
  expect(await queue.errorOf("POST", `/messages/${ref}/rerun`, { from: "" })).toContain("from must be the name of a step");
  expect(await queue.describe()).toMatchObject({ ready: 1, dead: 1 });
  const [first, repeat] = await Promise.all([rerun(queue, ref, { from: "a" }), rerun(queue, ref, { from: "a" })]);
  expect(repeat).toBe(first);
  for (const other of [{}, { from: "a", body: "b" }]) {
    expect(await queue.errorOf("POST", `/messages/${ref}/rerun`, other)).toContain(
      `409 the job has already been rerun, and goes on as ${first}`,
    );
  }
  expect(await queue.refsReceived()).toEqual([ready, first]);
});

test("signals and results follow the old reference, and a late worker of the old job does not", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const old = await deadJob(queue, [step("a")], { output: true });
  const oldStream = await queue.openOutput(old.ref);
  const ref = await rerun(queue, old.ref);
  const late = await queue.call("POST", `/messages/${old.ref}/steps`, { receipt: old.receipt, from: 0, step: step("stale") });
  expect(late).toMatchObject({ status: "stale", stored: false });
  await store(queue, old, [signal("approval")]);
  expect(await recordsOf(queue, ref)).toEqual(["signal approval"]);
  const { receipt } = await queue.receiveOne();
  await queue.call("POST", `/messages/${ref}/output`, { receipt, result: 7 });
  expect((await queue.call("GET", `/messages/${old.ref}/output`)).end).toEqual({ type: "result", value: 7 });
  expect((await queue.eventsOf(oldStream)).at(-1)).toMatchObject({ type: "removed" });
});

test("the sender's id stays taken until the replacement is cancelled, and a duplicate leads to the replacement", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const old = await deadJob(queue, [], { id: "order-1", unique: "import" });
  const waiting = await queue.post({ unique: "import" });
  const ref = await rerun(queue, old.ref);
  const duplicate = await queue.post({ id: "order-1" });
  expect(await queue.job(duplicate)).toMatchObject({ outcome: "duplicate", duplicateOf: ref });
  await queue.cancel(duplicate);
  expect(await queue.errorOf("POST", `/messages/${duplicate}/rerun`, {})).toStartWith("409 the job is not dead");
  expect(await queue.fates(waiting, ref)).toEqual(["ready", "ready"]);
  await queue.cancel(old.ref);
  expect(await queue.fates(ref, await queue.post({ id: "order-1" }))).toEqual(["cancelled", "ready"]);
});

test("another queue on the source does not run the replacement", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const other = new JobRequests(cluster, queue.node, "other", queue.source);
  await other.call("PUT", "", { source: queue.source });
  await rerun(queue, (await deadJob(queue)).ref, { body: "fixed" });
  expect((await other.receive()).map(({ body }) => body)).toEqual(["a"]);
});

test("the replacement has its own copy of a payload, and keeps its place behind the waiting jobs of its key", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, ordered: true });
  await queue.node.store(queue.source, "content");
  const old = await queue.receiveOne();
  await kill(queue, old);
  const waiting = await queue.post({ key: "content" });
  const ref = await rerun(queue, old.ref);
  const first = await queue.receiveOne();
  expect([first.ref, await queue.receive()]).toEqual([waiting, []]);
  await queue.settle({ ack: [first.receipt] });
  const job = await queue.receiveOne();
  expect(job.ref).toBe(ref);
  expect(await (await fetch(queue.node.url + job.payload.url)).text()).toBe("content");
});

test.each([
  ["parked", "small", (cluster: PayloadCluster) => cluster.clock.advance(11 * 60_000)],
  ["in a stream of their own", "x".repeat(MIB / 2), async () => {}],
])("steps that are %s are copied, and those of the old job are deleted", async (_, value, prepare) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const old = await deadJob(queue, [step("a", { value }), step("b", { value }), step("c")]);
  await prepare(cluster);
  const ref = await rerun(queue, old.ref, { from: "c" });
  queue = await queue.restart();
  await queue.describe();
  await cluster.clock.advance(11_000);
  await eventually(async () => (await countJobsWithSteps(queue.node)) === 1);
  expect((await queue.call("GET", `/messages/${ref}/steps`)).steps.map((kept) => kept.value)).toEqual([value, value]);
});

test("a rerun removes no later record of its key from a compacted source, and works once that is closed", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create(queue.source, { "pico-compact": "true" });
  await queue.call("PUT", "", SETTINGS);
  const { ref } = await deadJob(queue, [], { key: "k" });
  const later = await queue.post({ key: "k", body: "later" });
  await fetch(queue.node.url + queue.source, { method: "POST", headers: { "pico-closed": "true" } });
  const replacement = await rerun(queue, ref);
  expect([await queue.refsReceived(), (await queue.node.records(queue.source)).at(-1).body]).toEqual([[later, replacement], "later"]);
});

test("a protected source takes a rerun, whose finished job has the sender's id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { ...SETTINGS, protected: true, trim: false, finishedJobs: "/finished" });
  const old = await deadJob(queue, [], { id: "order-1" });
  const ref = await rerun(queue, old.ref);
  await queue.ackAll();
  await cluster.clock.advance(1000);
  await eventually(async () => (await queue.eventsOf("/finished")).length === 2);
  expect(await queue.eventsOf("/finished")).toMatchObject([
    { ref: old.ref, id: "order-1", outcome: "dead" },
    { ref, id: "order-1", outcome: "succeeded" },
  ]);
});

test("a schedule's job is rerun with its tick, although that tick has been sent before", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await queue.call("PUT", "/schedules/report", { everyMs: 60_000, body: "tick" });
  await cluster.clock.advance(60_000);
  await eventually(async () => (await queue.describe()).ready === 1);
  const old = await queue.receiveOne();
  await kill(queue, old);
  const ref = await rerun(queue, old.ref);
  const ofTick = ({ headers }) => headers.filter(({ name }) => Object.values(TICK_HEADERS).includes(name));
  const job = await queue.receiveOne();
  expect([job.ref, ofTick(job).length, ofTick(job)]).toEqual([ref, 2, ofTick(old)]);
  await queue.settle({ ack: [job.receipt] });
  expect((await queue.call("GET", "/schedules/report")).lastRun).toMatchObject({ ref, outcome: "succeeded" });
});

test("a rerun from a signal that was invalid waits for a new one", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await queue.post();
  const job = await queue.receiveOne();
  await store(queue, job, [step("a"), wait("approval"), signal("approval")]);
  const failedStep = "approval (invalid, record 2)";
  await kill(queue, job, { failedStep });
  expect(await recordsOf(queue, await rerun(queue, job.ref, { from: failedStep }))).toEqual(["step a"]);
});

test("the reruns of a topic's jobs without keys run once, also after the queue has been unloaded", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create(queue.source, { "pico-partitions": "4" });
  await queue.call("PUT", "", SETTINGS);
  const dead = [];
  for (let count = 0; count < 4; count++) dead.push(await deadJob(queue, [step("a"), step("b")]));
  const refs = await Promise.all(dead.map(({ ref }) => rerun(queue, ref, { from: "b" })));
  const { coordinators } = queue.node.core;
  await eventually(async () => {
    for (const unloader of coordinators.all()) unloader.tryUnload();
    await cluster.clock.advance(100);
    return coordinators.all().length === 0;
  });
  expect((await cluster.during(queue.refsReceived())).sort()).toEqual(refs.toSorted());
  for (const { ref } of dead) expect(await recordsOf(queue, ref)).toEqual(["step a"]);
});
