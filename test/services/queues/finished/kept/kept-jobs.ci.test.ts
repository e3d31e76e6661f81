/** Which finished jobs a queue keeps, and how they are found. */
import { describe, expect, test } from "bun:test";
import { RECORD_HEADERS_MAX } from "../../../../../src/domain/limits.ts";
import { KIB, MIB } from "../../../../../src/lib/units.ts";
import { hashOfId } from "../../../../../src/services/queues/finished/kept/index-page.ts";
import { SQS_ID_HEADER } from "../../../../../src/wire/jobs.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { job, step } from "../stage.ts";
import { bodyOf, DAY_MS, hiddenStreams, keptBodies, keptSteps, runWorkflow, startKeeping, withId } from "./keeping.ts";

describe.each([
  ["without finishedJobs", null],
  ["with finishedJobs", "/finished"],
])("a queue %s", (_, finishedJobs) => {
  test("keeps the jobs that have an id, steps or an output", async () => {
    using stage = await startKeeping({ finishedJobs });
    await stage.run("plain", withId("a"), job("output", { "pico-output": "true" }), job("keyed", {}, "key"));
    await runWorkflow(stage, "flow", step("one"));
    expect(await keptBodies(stage)).toEqual(["a", "output", "flow"]);
  });

  test("keeps a cancelled job, but no duplicate, dead or purged one", async () => {
    using stage = await startKeeping({ finishedJobs });
    await stage.send(withId("dead"), withId("dead"));
    await stage.rejectAll();
    const [cancelled] = await stage.send(withId("cancelled"), withId("purged"));
    await settled(stage.jobs.change(cancelled, "cancel"));
    await stage.purge();
    expect(await keptBodies(stage)).toEqual(["cancelled"]);
    expect(await settled(stage.jobs.findKept(cancelled))).toMatchObject({ outcome: "cancelled", attempts: 0 });
  });

  test("keeps a job's record as it was sent, and its last error only if it was cancelled", async () => {
    using stage = await startKeeping({ finishedJobs });
    const headers = { trace: "t", "pico-kept": "forged", "pico-kept-steps": "forged" };
    const sent = [job(new Uint8Array([255, 0]), { ...headers, "pico-message-id": "a" }, "shop"), withId("b")];
    const refs = await stage.send(...sent);
    await stage.settle({ retry: (await stage.receive()).map(({ receipt }) => ({ receipt, delayMs: 0, error: "busy" })) });
    await settled(stage.jobs.change(refs[1], "cancel"));
    await stage.ackAll();
    const succeeded = await settled(stage.jobs.findKept(refs[0]));
    expect(succeeded).toMatchObject({ outcome: "succeeded", attempts: 2, record: { offset: 0, headers: sent[0].headers } });
    expect([Buffer.from(succeeded.record.key).toString(), [...succeeded.record.body]]).toEqual(["shop", [255, 0]]);
    expect([succeeded.error, succeeded.hasSteps]).toEqual([undefined, undefined]);
    expect(await settled(stage.jobs.findKeptById("b"))).toMatchObject({ outcome: "cancelled", error: "busy" });
  });

  test.each([
    ["inline", "small"],
    ["spilled", "x".repeat(70 * KIB)],
  ])("keeps %s steps with their values after they are deleted, and after a crash", async (_, value) => {
    using stage = await startKeeping({ finishedJobs });
    const ref = await runWorkflow(stage, "flow", step("one", value), step("two", "line\nbreak"));
    await stage.crash();
    await stage.describe();
    for (let round = 0; round < 5; round++) {
      await stage.advance(5000);
      await stage.letAppend();
    }
    expect(await settled(stage.node.queues.hasSteps("jobs"))).toBe(false);
    expect(await keptSteps(stage, ref)).toMatchObject([
      { name: "one", value },
      { name: "two", value: "line\nbreak" },
    ]);
    expect(await keptBodies(stage)).toEqual(["flow"]);
  });
});

test("plain jobs create no stream", async () => {
  using stage = await startKeeping();
  await stage.run("a", "b");
  expect([await keptBodies(stage), hiddenStreams(stage)]).toEqual([[], []]);
  expect((await stage.describe()).keptSinceMs).toBeUndefined();
});

test("a delayed job, and one deep in the backlog, are kept if they are cancelled", async () => {
  using stage = await startKeeping();
  const laterMs = Math.floor(stage.node.metadata.databaseNowMs()) + 3_600_000;
  const [delayed] = await stage.send(job("delayed", { "pico-message-id": "d", "pico-deliver-at": laterMs }));
  await stage.receive();
  const refs = await stage.send(...Array.from({ length: 30_000 }, () => "plain"), withId("deep"));
  for (const ref of [delayed, refs.at(-1)]) await settled(stage.jobs.change(ref, "cancel"));
  expect(await keptBodies(stage)).toEqual(["delayed", "deep"]);
});

test("a redriven job is kept as it was sent", async () => {
  using stage = await startKeeping();
  const [ref] = await stage.send(withId("a"));
  await stage.rejectAll();
  await stage.letAppend();
  await settled(stage.jobs.change(ref, "retry"));
  await stage.ackAll();
  expect(bodyOf(await settled(stage.jobs.findKept(ref)))).toBe("a");
  expect(bodyOf(await settled(stage.jobs.findKeptById("a")))).toBe("a");
});

test("a job that only claims another's reference as its first does not hide that job", async () => {
  using stage = await startKeeping();
  const ref = await runWorkflow(stage, "real", step("charge"));
  await stage.run(job("forged", { "pico-message-id": "moved-1-2-3", "pico-first-ref": ref }));
  expect(await keptBodies(stage)).toEqual(["real", "forged"]);
  expect(bodyOf(await settled(stage.jobs.findKept(ref)))).toBe("real");
});

test("a job is kept with its event time", async () => {
  using stage = await startKeeping();
  await stage.run({ ...withId("a"), eventTimeMs: 1234 });
  expect((await settled(stage.jobs.findKeptById("a"))).record.eventTimeMs).toBe(1234);
});

test("ids with the same hash find their own jobs", async () => {
  const ids = ["order-gsb-845", "order-1a7x-19"];
  expect(hashOfId(ids[0])).toBe(hashOfId(ids[1]));
  using stage = await startKeeping();
  await stage.run(...ids.map(withId));
  for (const id of ids) expect(bodyOf(await settled(stage.jobs.findKeptById(id)))).toBe(id);
});

test("an id finds the job that has ended last", async () => {
  using stage = await startKeeping({ deduplicationMs: 0 });
  for (const body of ["first", "second"]) await stage.run(job(body, { "pico-message-id": "a" }));
  expect(bodyOf(await settled(stage.jobs.findKeptById("a")))).toBe("second");
  expect(await settled(stage.jobs.findKeptById("b"))).toBeNull();
  await stage.run(withId("café 😀"));
  expect(bodyOf(await settled(stage.jobs.findKeptById("café 😀")))).toBe("café 😀");
});

test("values beyond 512 KiB are left out, and steps are listed in pages", async () => {
  using stage = await startKeeping();
  const large = "x".repeat(300 * KIB);
  const ref = await runWorkflow(stage, "flow", step("one", large), step("two", large), step("three", "small"));
  const steps = await keptSteps(stage, ref);
  expect(steps.map(({ name, value, valueOmitted }) => [name, value, valueOmitted])).toEqual([
    ["one", large, undefined],
    ["two", undefined, true],
    ["three", "small", undefined],
  ]);
  expect(await settled(stage.jobs.listKeptSteps(ref, 0, KIB))).toMatchObject({ next: 1, more: true });
  expect(await settled(stage.jobs.listKeptSteps(ref, 1, KIB))).toMatchObject({ next: 3, more: false });
});

test("a job is kept without a large body, and with as many headers as fit", async () => {
  using stage = await startKeeping();
  const many = Object.fromEntries(Array.from({ length: RECORD_HEADERS_MAX - 1 }, (_, at) => [`h${at}`, at]));
  await stage.run(job("many", { ...many, "pico-message-id": "many" }, "key"));
  await stage.run(job("x".repeat(MIB + 1), { "pico-message-id": "large" }));
  expect(await settled(stage.jobs.findKeptById("large"))).toMatchObject({ bodyOmitted: true, record: { body: null } });
  expect(bodyOf(await settled(stage.jobs.findKeptById("many")))).toBe("many");
});

test.each(["oldest", "newest"] as const)("a list has each job once, %s first, also if the jobs are large", async (order) => {
  using stage = await startKeeping();
  const ids = Array.from({ length: 12 }, (_, at) => `id-${at}`);
  for (const id of ids) await stage.run(job(id.padEnd(300 * KIB), { "pico-message-id": id }));
  const listed = await keptBodies(stage, { order, limit: 5 });
  expect(listed.map((body) => body.trim())).toEqual(order === "oldest" ? ids : ids.toReversed());
});

test.each(["oldest", "newest"] as const)("a list of the %s first leaves out the jobs before `sinceMs`", async (order) => {
  using stage = await startKeeping();
  await stage.run(withId("early"));
  await stage.advance(5000);
  const sinceMs = stage.node.metadata.databaseNowMs();
  await stage.run(withId("late"));
  expect(await keptBodies(stage, { order, sinceMs })).toEqual(["late"]);
});

describe("keepFinishedMs", () => {
  test("is a day by default, and bounds the stream together with its size", async () => {
    using stage = await startKeeping();
    await stage.run(withId("a"));
    await keptBodies(stage);
    expect(await stage.describe()).toMatchObject({ settings: { keepFinishedMs: DAY_MS }, keptSinceMs: expect.any(Number) });
    expect(hiddenStreams(stage).map(({ settings }) => settings.retention)).toEqual([{ ms: DAY_MS, bytes: 256 * MIB }]);
  });

  test("hides a job on time, and a change applies to the jobs that are kept already", async () => {
    using stage = await startKeeping();
    await stage.run(withId("a"));
    expect(await keptBodies(stage)).toEqual(["a"]);
    await stage.set({ keepFinishedMs: 3000 });
    expect(hiddenStreams(stage).map(({ settings }) => settings.retention)).toEqual([{ ms: 3000, bytes: 256 * MIB }]);
    await stage.advance(3001);
    expect([await keptBodies(stage), await settled(stage.jobs.findKeptById("a"))]).toEqual([[], null]);
  });

  test("of 0 deletes the kept jobs, and a later value keeps only new ones", async () => {
    using stage = await startKeeping();
    await stage.run(withId("a"));
    await keptBodies(stage);
    await stage.run(withId("waiting"));
    await stage.set({ keepFinishedMs: 0 });
    await stage.run(withId("b"));
    expect([await keptBodies(stage), hiddenStreams(stage)]).toEqual([[], []]);
    await stage.set({ keepFinishedMs: DAY_MS });
    await stage.run(withId("c"));
    expect([await keptBodies(stage), bodyOf(await settled(stage.jobs.findKeptById("c")))]).toEqual([["c"], "c"]);
  });

  test("is 0 in a queue of SQS, which keeps its messages by their ids once it is set", async () => {
    using stage = await startKeeping({ labels: { "sqs:MessageRetentionPeriod": "345600" } });
    expect((await stage.describe()).settings.keepFinishedMs).toBe(0);
    await stage.set({ keepFinishedMs: DAY_MS });
    await stage.run(job("a", { [SQS_ID_HEADER]: "uuid" }));
    expect(bodyOf(await settled(stage.jobs.findKeptById("uuid")))).toBe("a");
  });
});

test("a purge leaves the kept jobs, and a delete of the queue removes them", async () => {
  using stage = await startKeeping();
  await stage.run(withId("a"));
  await stage.purge();
  expect(await keptBodies(stage)).toEqual(["a"]);
  await settled(stage.node.queues.delete("jobs"));
  await stage.advance(5000);
  await stage.letAppend();
  expect(hiddenStreams(stage)).toEqual([]);
});
