/** A death frees a job's id. The model has the common sequences, and these are the races and the cases that it lacks. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import * as lookups from "../../../../src/services/queues/coordinator/stream-lookups.ts";
import { DeadLetterAppender } from "../../../../src/services/queues/dead-letters/appender.ts";
import { queueStreamName } from "../../../../src/services/queues/definitions/queue-service.ts";
import { tickIdOf } from "../../../../src/services/queues/definitions/record-headers.ts";
import { IdTakeovers } from "../../../../src/services/queues/jobs/id-takeovers.ts";
import { SQS_ID_HEADER } from "../../../../src/wire/jobs.ts";
import { TICK_HEADERS } from "../../../../src/wire/queue-settings.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun, step } from "../recovery/dead-jobs.ts";
import { Family } from "../workflows/children/family.ts";

const WINDOW_MS = 60_000;
const SETTINGS = { deduplicationMs: WINDOW_MS, leaseMs: 12 * HOUR_MS };
const INVALID = [{ name: "pico-deliver-at", value: "soon" }];
const CONFLICT = "the job cannot run again while the unfinished job";

/** Sends more jobs than the queue reads ahead. */
async function fillBacklog(queue): Promise<void> {
  for (let page = 0; page < 12; page++) await queue.sendAll(Array(1000).fill("backlog"));
}

test("the id is free before the dead letter is stored, also after a restart", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const ref = await queue.post({ id: "a" });
  using _ = spyOn(DeadLetterAppender.prototype, "append").mockRejectedValue(unavailable("the store is down"));
  await queue.settle({ reject: [{ receipt: (await queue.receiveOne()).receipt, error: "declined" }] });
  queue = await queue.restart();
  expect(await queue.refOf("a")).toBe(ref);
  const again = await queue.post({ id: "a" });
  expect([await queue.refsReceived(), await queue.refOf("a")]).toEqual([[again], again]);
});

test.each(["by the cursor", "deep in the backlog"])("a correction of an unread invalid job runs, if both are read %s", async (where) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  if (where === "deep in the backlog") await fillBacklog(queue);
  await queue.post({ id: "a", headers: INVALID });
  const corrected = await queue.post({ id: "a" });
  await cluster.clock.advance(10);
  expect(await queue.fates(corrected)).toEqual(["ready"]);
});

test("deep in the backlog, the first job that was sent after the death takes the id, and keeps the dead one from running", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  await queue.post({ id: "a" });
  const first = await queue.receiveOne();
  await fillBacklog(queue);
  const before = await queue.post({ id: "a" });
  await cluster.clock.advance(10);
  await kill(queue, first);
  const [after, repeat] = [await queue.post({ id: "a" }), await queue.post({ id: "a" })];
  queue = await queue.restart();
  expect(await queue.errorOf("POST", `/messages/${first.ref}/retry`)).toStartWith(`409 ${CONFLICT} ${after} `);
  await queue.cancel(after);
  expect(await queue.fates(before, repeat)).toEqual(["duplicate", "duplicate"]);
});

test("a rerun is rejected until the newer job has ended", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const dead = await deadJob(queue, [step("first")], { id: "a" });
  const newer = await queue.post({ id: "a" });
  expect(await queue.errorOf("POST", `/messages/${dead.ref}/rerun`, {})).toStartWith(`409 ${CONFLICT} ${newer} `);
  expect(await queue.fates(dead.ref, newer)).toEqual(["dead", "ready"]);
  await queue.ackAll();
  const replacement = await rerun(queue, dead.ref);
  expect([await queue.refsReceived(), await queue.refOf("a")]).toEqual([[replacement], replacement]);
});

test.each(["in place", "by a move"])("of concurrent retries of two letters with one id %s, only one job runs", async (how) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  if (how === "by a move") await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
  const older = await deadJob(queue, [], { id: "a" });
  await cluster.clock.advance(10);
  const newer = await deadJob(queue, [], { id: "a" });
  await cluster.during(Promise.all([older, newer].map(({ ref }) => queue.fetch("POST", `/messages/${ref}/retry`))));
  expect(await queue.refsReceived()).toHaveLength(1);
  expect(await queue.describe()).toMatchObject({ leased: 1, ready: 0, dead: 1 });
});

test.each(["in place", "by a move", "from a private copy"])(
  "a job that is redriven %s dies again if another has taken its id since the redrive looked",
  async (how) => {
    await using cluster = new PayloadCluster();
    const queue = await JobRequests.create(cluster, { ...SETTINGS, trim: how !== "from a private copy" });
    if (how !== "in place") await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead", trim: true });
    await deadJob(queue, [], { id: "a" });
    const newer = await queue.post({ id: "a" });
    using _ = spyOn(IdTakeovers.prototype, "check").mockImplementation(async (ids) => ids.map(() => false));
    await queue.call("POST", "/redrive");
    expect([await queue.refsReceived(), await queue.refOf("a")]).toEqual([[newer], newer]);
    expect((await queue.call("GET", "/dead")).messages).toMatchObject([{ error: expect.stringContaining(`${CONFLICT} ${newer} `) }]);
  },
);

test("a family is not redriven while an unfinished job has the parent's id", async () => {
  await using family = await Family.create();
  const { parents, children } = family;
  await parents.post({ id: "order" });
  const parent = await parents.receiveOne();
  const child = await family.sendChild(parent);
  await family.store(parent, family.callOf([child]));
  await kill(children, await children.receiveOne());
  await family.untilOpen(parent, 0);
  await family.cluster.clock.advance(10);
  await kill(parents, parent);
  const newer = await parents.post({ id: "order" });
  expect(await parents.errorOf("POST", "/family-redrive", { ref: parent.ref })).toStartWith(`409 ${CONFLICT} ${newer} `);
  expect([await parents.fates(parent.ref), await children.fates(child)]).toEqual([["dead"], ["dead"]]);
  await parents.cancel(newer);
  expect(await parents.call("POST", `/messages/${parent.ref}/redrive`)).toMatchObject({ redriven: 2 });
});

test("a child's default id outlasts its death, and a child's window counts from the end", async () => {
  await using family = await Family.create();
  const { children, cluster } = family;
  await children.call("PATCH", "", SETTINGS);
  await family.parents.call("PATCH", "", SETTINGS);
  const parent = await family.startParent();
  const sendBoth = async () => [
    await family.sendChild(parent, { id: `${parent.ref} work 0` }),
    await family.sendChild(parent, { id: "a" }),
  ];
  await sendBoth();
  const [withDefaultId, withChosenId] = [await children.receiveOne(), await children.receiveOne()];
  await cluster.skip(2 * WINDOW_MS);
  await kill(children, withDefaultId);
  await children.settle({ ack: [withChosenId.receipt] });
  expect(await children.fates(...(await sendBoth()))).toEqual(["duplicate", "duplicate"]);
});

test("the repeat of an SQS message or of a schedule's tick is dropped after a death too", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const { streamId } = queue.node.core.metadata.view.streamByName(queueStreamName("jobs"));
  const ofTick = [
    { name: TICK_HEADERS.name, value: "nightly" },
    { name: TICK_HEADERS.time, value: "1000" },
  ];
  const ofSqs = [{ name: SQS_ID_HEADER, value: "m" }];
  for (const job of [
    { id: tickIdOf(streamId, 1000, "nightly"), headers: ofTick },
    { id: "a", headers: ofSqs },
  ]) {
    await deadJob(queue, [], job);
    expect(await queue.fates(await queue.post(job))).toEqual(["duplicate"]);
  }
});

test.each(["in a compacted source", "beyond the limit of unfinished ids"])("a death frees the id %s", async (where) => {
  await using cluster = new PayloadCluster();
  if (where !== "in a compacted source") cluster.budgets = { ...cluster.budgets, queueUnfinishedIds: 1 };
  const queue = new JobRequests(cluster, await cluster.start());
  if (where === "in a compacted source") await queue.node.create("/jobs", { "pico-compact": "true" });
  await queue.call("PUT", "", SETTINGS);
  await queue.post({ id: "other", key: "other", delayMs: HOUR_MS });
  await deadJob(queue, [], { id: "a", key: "k" });
  await queue.describe();
  expect(await queue.fates(await queue.post({ id: "a", key: "k" }))).toEqual(["ready"]);
});

test("jobs that were sent before the last node of release 0.11.0 went keep their ids for a window after their ends", async () => {
  await using cluster = new PayloadCluster();
  let upgradedAtMs = Number.POSITIVE_INFINITY;
  const { streamLookupsOf } = lookups;
  using patch = spyOn(lookups, "streamLookupsOf");
  patch.mockImplementation((...values) => ({ ...streamLookupsOf(...values), deathFreesIdsSinceMs: () => upgradedAtMs }));
  let queue = await JobRequests.create(cluster, SETTINGS);
  const retried = await deadJob(queue, [], { id: "retried" });
  for (const id of ["dies", "succeeds"]) await queue.post({ id });
  const [dies, succeeds] = [await queue.receiveOne(), await queue.receiveOne()];
  await cluster.skip(2 * WINDOW_MS);
  const newer = await queue.post({ id: "retried" });
  await queue.call("POST", `/messages/${retried.ref}/retry`);
  expect((await queue.refsReceived()).sort()).toEqual([retried.ref, newer]);

  await cluster.clock.advance(10);
  upgradedAtMs = cluster.clock.nowMs() - 5;
  await kill(queue, dies);
  await queue.settle({ ack: [succeeds.receipt] });
  await deadJob(queue, [], { id: "later" });
  queue = await queue.restart();
  const repeats = [await queue.post({ id: "dies" }), await queue.post({ id: "succeeds" }), await queue.post({ id: "later" })];
  expect(await queue.fates(...repeats)).toEqual(["duplicate", "duplicate", "ready"]);
});
