/** The record of a finished job has the summary of its steps, however it ends, and wherever those were kept. */
import { describe, expect, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import type { NewStep } from "../../../../src/services/queues/definitions/queue-service.ts";
import { FinishedSteps } from "../../../../src/services/queues/finished/finished-steps.ts";
import { JobStreams } from "../../../../src/services/queues/results/storage/job-streams.ts";
import { FinishedRows } from "../../../../src/services/queues/state/ended/finished-rows.ts";
import { KeptSummaries } from "../../../../src/services/queues/state/ended/kept-summaries.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { settled } from "../../../support/manual-clock.ts";
import { create } from "../../ownership/node-group.ts";
import { call, job, RETRY_MS, Stage, step, TARGET, wait } from "./stage.ts";

/** Steps are deleted within this time of their job's end. */
const CLEANUP_MS = 25_000;
/** Steps wait for this long for a stream that is down. */
const OUTAGE_MS = 60_000;
const SPILLED_VALUE = "x".repeat(70 * KIB);

/** Receives the job, stores the steps after its earlier ones, and returns its receipt. */
async function work(stage: Stage, ref: string, ...steps: NewStep[]): Promise<string> {
  const [{ receipt }] = await stage.receive(1);
  const { next } = await settled(stage.jobs.listSteps(ref, 0));
  for (const [at, each] of steps.entries()) {
    expect(await settled(stage.jobs.exchangeSteps(ref, { receipt, from: next + at, step: each }))).toMatchObject({ stored: true });
  }
  return receipt;
}

async function runWorkflow(stage: Stage, ...steps: NewStep[]): Promise<void> {
  const [ref] = await stage.send("flow");
  await stage.settle({ ack: [await work(stage, ref, ...steps)] });
}

/** The job dies after the step "a". Returns its reference. */
async function dieAndRedrive(stage: Stage): Promise<string> {
  const [ref] = await stage.send("flow");
  await stage.settle({ reject: [{ receipt: await work(stage, ref, step("a")), error: "bad" }] });
  await stage.letAppend();
  await settled(stage.jobs.change(ref, "retry"));
  return ref;
}

/** Returns texts such as "succeeded a b", which end with "…" if steps are omitted. */
async function summaries(stage: Stage): Promise<string[]> {
  await stage.advance(RETRY_MS);
  return (await stage.documents()).map(({ outcome, steps = [], stepsOmitted }) =>
    [outcome, ...steps.map(({ name }) => name), ...(stepsOmitted ? ["…"] : [])].join(" "),
  );
}

async function letPass(stage: Stage, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 5000) {
    await stage.advance(5000);
    await stage.letAppend();
  }
}

async function untilStepsAreDeleted(stage: Stage, outageMs = 0): Promise<void> {
  await letPass(stage, outageMs + CLEANUP_MS);
  expect(await settled(stage.node.queues.hasSteps("jobs"))).toBe(false);
}

async function trimSource(stage: Stage, offset: number): Promise<void> {
  await settled(stage.node.cluster.trim(stage.entryOf("/jobs").streamId, offset));
}

const ENDINGS: Record<string, (stage: Stage, ref: string, receipt: string) => Promise<unknown>> = {
  succeeded: (stage, _, receipt) => stage.settle({ ack: [receipt] }),
  cancelled: (stage, ref) => settled(stage.jobs.change(ref, "cancel")),
  purged: (stage) => stage.purge(),
  async dead(stage, ref, receipt) {
    await stage.settle({ reject: [{ receipt, error: "bad" }] });
    await stage.letAppend();
    await settled(stage.jobs.change(ref, "cancel"));
  },
  async lost(stage, _, receipt) {
    await stage.settle({ release: [receipt] });
    await trimSource(stage, 1);
    await stage.receive();
  },
};

describe.each([
  ["inline", "small"],
  ["spilled", SPILLED_VALUE],
])("with %s steps", (_, value) => {
  test.each(Object.keys(ENDINGS))("the summary of a job that is %s outlasts a short outage and a crash", async (outcome) => {
    using stage = await Stage.start();
    stage.failAppends();
    const [ref] = await stage.send("flow");
    await ENDINGS[outcome](stage, ref, await work(stage, ref, step("a", value), step("b")));
    await letPass(stage, CLEANUP_MS);
    await stage.crash();
    expect(await summaries(stage)).toEqual([`${outcome} a b`]);
    await stage.describe();
    await untilStepsAreDeleted(stage);
  });

  test("a crash right after the end leaves the summary", async () => {
    using stage = await Stage.start();
    await runWorkflow(stage, step("a", value));
    await stage.crash();
    expect(await summaries(stage)).toEqual(["succeeded a"]);
  });
});

test("a summary has times and children but no values, and the children are cancelled while the stream is down", async () => {
  using stage = await Stage.start();
  const resume = stage.failAppends();
  const [ref] = await stage.send("flow");
  const [child] = await stage.send(job("child", { "pico-parent": ref, "pico-output": "true" }));
  const receipt = await work(stage, ref, step("charge"), wait("approval"), call("bill", [child], "jobs"));
  await stage.advance(700);
  await settled(stage.jobs.signal(ref, "approval", '"secret"'));
  await stage.settle({ ack: [receipt] });
  await stage.letAppend();
  expect(await stage.describe()).toMatchObject({ ready: 0 });
  resume();
  await stage.advance(RETRY_MS);
  const [{ steps, startedAtMs: atMs }, ofChild] = await stage.documents();
  expect(steps).toEqual([
    { type: "step", name: "charge", atMs, fromMs: atMs },
    { type: "wait", name: "approval", atMs, ms: 60_000, endedAtMs: atMs + 700 },
    { type: "call", name: "bill", atMs, queue: "jobs", count: 1, refs: [child], children: { succeeded: 0, dead: 0, removed: 0, open: 1 } },
    { type: "signal", name: "approval", atMs: atMs + 700 },
  ]);
  expect(ofChild.outcome).toBe("cancelled");
});

test("a job without steps costs no read, and a record that is on time no row in the queue's state", async () => {
  using stage = await Stage.start();
  using changes = spyOn(QueueState.prototype, "takeChange");
  await runWorkflow(stage, step("a"));
  await stage.letAppend();
  using opens = spyOn(JobStreams.prototype, "open");
  const resume = stage.failAppends();
  await stage.run("plain");
  await untilStepsAreDeleted(stage);
  resume();
  expect(await summaries(stage)).toEqual(["succeeded a", "succeeded"]);
  expect(opens).not.toHaveBeenCalled();
  expect(changes.mock.results.filter(({ value }) => value?.summaries !== undefined)).toEqual([]);
});

test("a late record of a death lacks the steps after the redrive", async () => {
  using stage = await Stage.start();
  stage.failAppends();
  const ref = await dieAndRedrive(stage);
  await stage.settle({ ack: [await work(stage, ref, step("b"))] });
  await stage.crash();
  expect(await summaries(stage)).toEqual(["dead a", "succeeded a b"]);
});

test("a summary that release 0.11.0 has stored in place of the steps is used, and the kept job says that it lacks them", async () => {
  using stage = await Stage.start();
  const saved = JSON.stringify({ steps: [{ type: "step", name: "saved", atMs: 0 }] });
  const { add } = KeptSummaries.prototype;
  using _add = spyOn(KeptSummaries.prototype, "add").mockImplementation(function (this: KeptSummaries, row) {
    return add.call(this, { ...row, text: saved });
  });
  stage.failAppends();
  await stage.run("in the failing batch");
  await stage.letAppend();
  await runWorkflow(stage, step("a"));
  await untilStepsAreDeleted(stage, OUTAGE_MS);
  await stage.crash();
  expect(await summaries(stage)).toEqual(["succeeded", "succeeded saved"]);
  expect((await settled(stage.jobs.listKept({ cursor: null, limit: 10, order: "oldest" }))).jobs).toMatchObject([{ stepsOmitted: true }]);
});

test.each(["succeeded", "purged", "lost"])("a job that a redrive has moved, and that is %s, has its first steps", async (outcome) => {
  using stage = await Stage.start({ deadLetters: "/letters" });
  await settled(stage.node.queues.create("letters", {}));
  stage.failAppends();
  const ref = await dieAndRedrive(stage);
  if (outcome === "succeeded") await stage.ackAll();
  if (outcome === "purged") await stage.purge();
  if (outcome === "lost") {
    await stage.settle({ release: [await work(stage, ref)] });
    await trimSource(stage, 2);
    await stage.receive();
  }
  await stage.crash();
  expect(await summaries(stage)).toEqual(["dead a", `${outcome} a`]);
  expect((await stage.documents())[1].ref).not.toBe(ref);
});

describe("with room for few entries", () => {
  const budgets = { ...AMPLE_BUDGETS, queueEntries: 12 };

  test("a stream that is down for long leaves no steps, keeps the summaries, and at last stalls the queue", async () => {
    using stage = await Stage.start({}, undefined, { budgets });
    // The second outage needs the room that the first has used.
    for (const recovery of ["resume", "crash"]) {
      const resume = stage.failAppends();
      await stage.run("in the failing batch");
      await stage.letAppend();
      for (let count = 0; count < 6; count++) await runWorkflow(stage, step("a", SPILLED_VALUE));
      await untilStepsAreDeleted(stage, OUTAGE_MS);
      await stage.send("plain");
      expect(await stage.receive()).toEqual([]);
      if (recovery === "resume") resume();
      else await stage.crash();
      expect((await summaries(stage)).slice(-6)).toEqual(Array(6).fill("succeeded a"));
      await stage.ackAll();
      await stage.letAppend();
    }
  });

  test("dead letters that have their records take no room if they are discarded while the stream is down", async () => {
    using stage = await Stage.start({}, undefined, { budgets });
    const letters: string[] = [];
    for (let count = 0; count < 12; count++) {
      const [ref] = await stage.send("flow");
      await stage.settle({ reject: [{ receipt: await work(stage, ref, step("a")), error: "bad" }] });
      await stage.letAppend();
      letters.push(ref);
    }
    const resume = stage.failAppends();
    await stage.run("in the failing batch");
    await stage.letAppend();
    for (const ref of letters) await settled(stage.jobs.change(ref, "cancel"));
    await runWorkflow(stage, step("b"));
    await untilStepsAreDeleted(stage, OUTAGE_MS);
    await stage.send("plain");
    expect(await stage.receive()).toHaveLength(1);
    resume();
    expect((await summaries(stage)).at(-1)).toBe("succeeded b");
  });

  test("a stream that is only slow gets every summary", async () => {
    using stage = await Stage.start({}, undefined, { budgets });
    const { cluster } = stage.node;
    const append = cluster.append.bind(cluster);
    const { promise, resolve } = Promise.withResolvers<void>();
    cluster.append = (name, ...rest) => (name === TARGET ? promise.then(() => append(name, ...rest)) : append(name, ...rest));
    await stage.run("plain");
    await stage.letAppend();
    for (let count = 0; count < 4; count++) await runWorkflow(stage, step("a"));
    await letPass(stage, OUTAGE_MS + CLEANUP_MS);
    resolve();
    expect(await summaries(stage)).toEqual(["succeeded", ...Array(4).fill("succeeded a")]);
    await untilStepsAreDeleted(stage);
  });
});

test.each([
  ["storage_failed", "succeeded a"],
  ["corrupt", "succeeded …"],
])("a read of the steps that fails with %s gives the record %s", async (code, expected) => {
  using stage = await Stage.start();
  await runWorkflow(stage, step("a"));
  {
    using _reads = spyOn(JobStreams.prototype, "read").mockImplementation(() => Promise.reject(new PicoError(code, "injected")));
    await stage.advance(CLEANUP_MS);
  }
  expect(await summaries(stage)).toEqual([expected]);
  await untilStepsAreDeleted(stage);
});

test("spilled steps take one read for both streams, and stay during it", async () => {
  using stage = await Stage.start();
  await runWorkflow(stage, step("a", SPILLED_VALUE), step("b"));
  const { promise, resolve } = Promise.withResolvers<void>();
  const { read } = JobStreams.prototype;
  using reads = spyOn(JobStreams.prototype, "read").mockImplementation(function (this: JobStreams, ...values) {
    return promise.then(() => read.apply(this, values));
  });
  await letPass(stage, CLEANUP_MS);
  resolve();
  expect(await summaries(stage)).toEqual(["succeeded a b"]);
  await untilStepsAreDeleted(stage);
  expect(reads).toHaveBeenCalledTimes(1);
});

test("spilled steps stay until the state durably says that the job had some", async () => {
  using stage = await Stage.start();
  stage.failAppends();
  await runWorkflow(stage, step("a", SPILLED_VALUE));
  await letPass(stage, OUTAGE_MS - 5000);
  {
    using _writes = spyOn(stage.nodes.store, "create").mockImplementation(() => new Promise(() => {}));
    await stage.advance(14_000);
    await stage.letAppend();
  }
  await stage.crash();
  expect(await summaries(stage)).toEqual(["succeeded a"]);
});

test("reading stops after 4 MiB, and a summary gives way to the body", async () => {
  using stage = await Stage.start();
  await runWorkflow(stage, ...[..."abcde"].map((name) => step(name, "x".repeat(MIB - 2))));
  const [ref] = await stage.send("x".repeat(MIB - 400));
  await stage.settle({ ack: [await work(stage, ref, step("n".repeat(255)))] });
  expect(await summaries(stage)).toEqual(["succeeded a b c d …", "succeeded …"]);
  expect((await stage.documents())[1].bodyText).toHaveLength(MIB - 400);
});

test.each(["cancelled", "dead"])("the record of a %s job that a restore has lost gets its summary again", async (outcome) => {
  using stage = await Stage.start({ trim: false }, async ({ nodes }) => {
    const second = await nodes.startReachable(2);
    await nodes.clock.advance(2000);
    await create(second, TARGET);
  });
  await stage.run("plain");
  await stage.letAppend();
  const [ref, child] = await stage.send("flow", "child");
  // The steps of a parent are deleted at once.
  const receipt = await work(stage, ref, step("a", "small"), call("c", [child], "jobs"));
  await stage.restoreAfter(2, async () => {
    await ENDINGS[outcome](stage, ref, receipt);
    expect(await stage.endings()).toHaveLength(2);
    expect(await settled(stage.node.queues.hasSteps("jobs"))).toBe(false);
  });
  expect(await summaries(stage)).toEqual(["succeeded", `${outcome} a c`]);
});

test("the steps of a moved job are found by its record if its row has no first reference, like a row that 0.7.0 has stored", async () => {
  using stage = await Stage.start({ deadLetters: "/letters" });
  const { add } = FinishedRows.prototype;
  using _add = spyOn(FinishedRows.prototype, "add").mockImplementation(function (this: FinishedRows, { firstOrigin: _, ...row }) {
    return add.call(this, row);
  });
  await settled(stage.node.queues.create("letters", {}));
  await dieAndRedrive(stage);
  await stage.ackAll();
  expect(await summaries(stage)).toEqual(["dead a", "succeeded a"]);
});

test("a batch that an older node has begun omits its summaries if they would not fit a request", async () => {
  using stage = await Stage.start();
  stage.failAppends();
  await stage.run(...Array(300).fill("flow"));
  await stage.letAppend();
  using _exists = spyOn(FinishedSteps.prototype, "existFor").mockReturnValue(true);
  using _reads = spyOn(FinishedSteps.prototype, "read").mockResolvedValue({
    copy: undefined,
    summary: { steps: [{ type: "step", name: "n".repeat(16_000), atMs: 0 }] },
  });
  await stage.crash();
  expect(await summaries(stage)).toEqual(Array(300).fill("succeeded …"));
});
