/** Thinning removes nothing that another feature still needs. */
import { describe, expect, test } from "bun:test";
import { listAll } from "../../../../../src/io/storage/object-store.ts";
import { SWEEP_INTERVAL_MS } from "../../../../../src/services/payloads/sweeper.ts";
import { advanceUntil } from "../../../../support/manual-clock.ts";
import { TransactionWriter } from "../../../../support/transaction-writer.ts";
import { append, create, propose } from "../../../ownership/node-group.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { put, setOptions } from "../../../streams/cleaning/compacted-stream.ts";
import { JobRequests } from "../../job-requests.ts";
import { bodiesOf, receiptsOf } from "../../queue-requests.ts";
import { commit, STORE_MS, TRIM_MS, trimPoints, waitDays } from "../../reader-steps.ts";
import {
  addQueue,
  beforeCommand,
  duringPass,
  entriesOf,
  FINISHED,
  nextPass,
  PASS_WAIT,
  passesAfterUpkeep,
  runJobs,
  SLEEP_MS,
  sendSleeper,
  startWithSleeper,
  statsOf,
  storedOffsets,
  upload,
} from "./stage.ts";

type Change = (queue: JobRequests) => Promise<unknown>;

const scopeOf = (queue: JobRequests): number => entriesOf(queue)[0]?.streamId ?? 0;
const startExport: Change = (queue) =>
  propose(queue.node.core, { type: "set_files", scopeId: scopeOf(queue), change: { format: "jsonl", intervalMs: HOUR_MS } });

async function sendDeadLetterTo({ cluster, node, source }: JobRequests): Promise<JobRequests> {
  const sender = new JobRequests(cluster, node, "sender");
  await sender.call("PUT", "", { deadLetters: source });
  await sender.post({ body: "letter" });
  await sender.rejectAll();
  await cluster.clock.advance(TRIM_MS);
  return sender;
}

describe("a pass is given up", () => {
  test.each<[string, typeof duringPass, Change]>([
    ["a second queue is created", beforeCommand, (queue) => addQueue(queue, "second")],
    ["the source is forked", beforeCommand, ({ node }) => node.fork("/fork", "/jobs", 50)],
    ["an export starts", beforeCommand, startExport],
    ["compaction is turned on", beforeCommand, ({ node }) => setOptions(node.core, { compact: true }, "/jobs")],
    ["the source gets a dead letter", beforeCommand, sendDeadLetterTo],
    ["the queue is deleted without its source", beforeCommand, (queue) => queue.fetch("DELETE", "?keepSource=true")],
    ["a group is created", duringPass, ({ node }) => commit(node.core, 5)],
    ["trim is turned off", duringPass, (queue) => queue.call("PATCH", "", { trim: false })],
  ])("if %s meanwhile", async (_, interrupt, change) => {
    await using cluster = new PayloadCluster();
    const { queue } = await startWithSleeper(cluster);
    await interrupt(queue, () => change(queue));
    expect(await passesAfterUpkeep(queue)).toBe(0);
    expect((await storedOffsets(queue))[FINISHED]).toBe(FINISHED);
    expect([statsOf(queue).failureCount, [...queue.node.core.metadata.view.preparedObjects()]]).toEqual([0, []]);
  });

  test("if the source is deleted and created again meanwhile", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await startWithSleeper(cluster);
    await beforeCommand(queue, async () => {
      await queue.node.delete("/jobs");
      await create(queue.node.core, "/jobs", ["a", "b", "c"]);
    });
    expect([statsOf(queue).passCount, bodiesOf(await queue.receive())]).toEqual([0, ["a", "b", "c"]]);
  });

  test("if a purge trims all of its records meanwhile", async () => {
    await using cluster = new PayloadCluster();
    const { queue } = await startWithSleeper(cluster);
    await beforeCommand(queue, async () => {
      await queue.call("POST", "/purge");
      await cluster.clock.advance(TRIM_MS);
    });
    expect([statsOf(queue).passCount, trimPoints(queue)]).toEqual([0, [FINISHED + 1]]);
  });
});

test("a trim during a pass stays in force", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await sendSleeper(queue);
  await runJobs(queue, 1);
  await beforeCommand(queue, () => queue.node.trim("/jobs", 10));
  expect(await storedOffsets(queue)).toEqual([FINISHED + 1, FINISHED + 2]);
  expect(await queue.describe()).toMatchObject({ lost: 1, delayed: 1 });
});

test("the unfinished jobs and the backlog of another queue are kept, and its sleeper is reason enough", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const second = await addQueue(queue, "second");
  await runJobs(queue);
  const messages = await second.receive({ max: 1000 });
  const retry = messages.filter(({ seq }) => seq === 0 || seq === 7).map(({ receipt }) => ({ receipt, delayMs: HOUR_MS }));
  await second.settle({ retry, ack: receiptsOf(messages.filter(({ seq }) => seq !== 0 && seq !== 7)) });
  await runJobs(queue, 2);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, 7, FINISHED - 1, FINISHED, FINISHED + 1]);
});

test("a queue that is created on a thinned source gets the records that remain", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await nextPass(queue);
  const second = await addQueue(queue, "second");
  expect(await second.describe()).toMatchObject({ ready: 1, delayed: 1, lost: 0 });
  await cluster.skip(SLEEP_MS);
  expect(bodiesOf(await second.receive()).sort()).toEqual(["finished", "sleeper"]);
});

test("thinning stops at a group, names it, and stops waiting for it after 7 days", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await runJobs(queue);
  await commit(queue.node.core, FINISHED);
  await nextPass(queue);
  expect((await storedOffsets(queue)).slice(0, 4)).toEqual([0, FINISHED - 1, FINISHED, FINISHED + 1]);
  expect(await queue.describe()).toMatchObject({ slowestReader: { name: "audit", messages: FINISHED + 2 } });
  await cluster.clock.advance(STORE_MS);
  await waitDays(cluster, 7);
  await advanceUntil(cluster.clock, () => statsOf(queue).passCount === 2, { ...PASS_WAIT, what: "the rest is thinned" });
  expect(await storedOffsets(queue)).toEqual([0, 2 * FINISHED]);
});

test("a group that is created on a thinned source holds the next pass back until it catches up", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await nextPass(queue);
  await commit(queue.node.core, 1);
  await runJobs(queue);
  expect(await passesAfterUpkeep(queue)).toBe(1);
  await commit(queue.node.core, 2 * FINISHED + 1);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, 2 * FINISHED]);
});

test("only exported records are thinned", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await startExport(queue);
  expect(await passesAfterUpkeep(queue)).toBe(0);
  await propose(queue.node.core, { type: "flush_files", scopeId: scopeOf(queue) });
  await advanceUntil(cluster.clock, () => entriesOf(queue)[0]?.files?.exportedOffset === FINISHED + 1, {
    ...PASS_WAIT,
    what: "the file is written",
  });
  await runJobs(queue, 2);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED, FINISHED + 1, FINISHED + 2]);
});

test("a fork of a thinned source starts after the base, and stops thinning until it is deleted", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await nextPass(queue);
  await runJobs(queue);
  await expect(queue.node.fork("/fork", "/jobs", 50)).rejects.toMatchObject({ code: "bad_request" });
  await queue.node.fork("/fork", "/jobs", FINISHED + 3);
  expect(await passesAfterUpkeep(queue)).toBe(1);
  expect(await storedOffsets(queue, "/fork")).toEqual([FINISHED + 1, FINISHED + 2]);
  await queue.node.delete("/fork");
  await nextPass(queue);
});

test("compaction of a thinned source also compacts the base", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  for (const body of ["old", "new"]) await sendSleeper(queue, { key: "k", body });
  await runJobs(queue);
  await nextPass(queue);
  await setOptions(queue.node.core, { compact: true, compactMaxLagMs: 1 }, "/jobs");
  await put(queue.node.core, "other=1", "/jobs");
  await advanceUntil(cluster.clock, () => entriesOf(queue)[0]?.thinned === undefined, { ...PASS_WAIT, what: "the source is compacted" });
  expect(await storedOffsets(queue)).toEqual([1, FINISHED + 1, FINISHED + 2]);
});

test("dead letters can be found and redriven after their records in the source are gone", async () => {
  await using cluster = new PayloadCluster();
  const { queue, ref: sleeper } = await startWithSleeper(cluster);
  const ref = await queue.post({ body: "failing" });
  await queue.rejectAll();
  await runJobs(queue, 1);
  await nextPass(queue);
  expect([await storedOffsets(queue), await queue.fates(ref)]).toEqual([[0, FINISHED + 2], ["dead"]]);
  await cluster.skip(SLEEP_MS);
  await queue.rejectAll();
  expect(bodiesOf(await queue.dead())).toEqual(["failing", "sleeper"]);
  await queue.call("POST", "/redrive");
  expect(await queue.refsReceived()).toEqual([ref, sleeper]);
});

test("a dead job keeps its record while its letter cannot be stored", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await create(queue.node.core, "/jobs/dead");
  await append(queue.node.core, "/jobs/dead", "", { records: [], close: true });
  await queue.post();
  await queue.rejectAll();
  await runJobs(queue, 2);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED + 1, FINISHED + 3]);
});

test("a thinned source can receive dead letters", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  await nextPass(queue);
  const sender = await sendDeadLetterTo(queue);
  expect(await sender.describe()).toMatchObject({ dead: 1 });
  await sender.call("POST", "/redrive");
  expect(bodiesOf(await sender.receive())).toEqual(["letter"]);
});

test("a thinned job is still done and still a duplicate's original, and is never taken for the next record", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster, { historyMax: 0, keepFinishedMs: 0 });
  const finished = await queue.post({ id: "once" });
  const next = await sendSleeper(queue);
  await queue.ackAll();
  await nextPass(queue);
  await queue.post({ id: "once" });
  expect(await queue.receive()).toEqual([]);
  await queue.cancel(finished);
  expect(await queue.fates(finished, next)).toEqual(["done", "delayed"]);
});

test("a cancelled job locks its key without its record", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster, { ordered: true });
  const ref = await queue.post({ key: "k" });
  const { receipt } = await queue.receiveOne({ leaseMs: HOUR_MS });
  await queue.post({ key: "k", body: "next" });
  await queue.cancel(ref);
  await nextPass(queue);
  const restarted = await queue.restart();
  expect([await storedOffsets(restarted), await restarted.receive()]).toEqual([[0, FINISHED + 2], []]);
  await restarted.settle({ ack: [receipt] });
  expect(bodiesOf(await restarted.receive())).toEqual(["next"]);
});

test("a producer's repeat of a thinned record is not stored again", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  const send = () => append(queue.node.core, "/jobs", "once", { producer: { producerId: "p", producerEpoch: 0n, seq: 0n } });
  await send();
  await runJobs(queue, 1);
  await nextPass(queue);
  await send();
  expect(await storedOffsets(queue)).toEqual([0, FINISHED + 2]);
});

test("a sealed segment of an elastic topic is thinned, and its sleeper still runs", async () => {
  await using cluster = new PayloadCluster();
  const queue = new JobRequests(cluster, await cluster.start());
  await queue.node.create("/jobs", { "pico-segments": "1..4" });
  await queue.call("PUT", "", { trim: true });
  const ref = await sendSleeper(queue);
  await runJobs(queue);
  await duringPass(queue, () => cluster.during(queue.node.core.topics.reshape("/jobs", [0])));
  await queue.post({ body: "in a child" });
  expect((await queue.node.records("/jobs")).map(({ body }) => body)).toEqual(["sleeper", "finished", "in a child"]);
  await queue.ackAll();
  await cluster.skip(SLEEP_MS);
  expect(await (await queue.restart()).refsReceived()).toEqual([ref]);
});

test("a sleeper keeps its payload, and the payloads of finished jobs count and are deleted", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { node } = queue;
  await node.store("/jobs", "kept");
  await queue.settle({ retry: [{ receipt: (await queue.receiveOne()).receipt, delayMs: 10 * HOUR_MS }] });
  await node.append("/jobs", await node.prepare("/jobs", "x".repeat(1_100_000)));
  await runJobs(queue, 1);
  await nextPass(queue);
  await cluster.skip(2 * HOUR_MS);
  await cluster.clock.advance(SWEEP_INTERVAL_MS);
  expect([(await cluster.payloadKeys()).length, await node.contents("/jobs")]).toEqual([1, ["kept"]]);
});

test("an aborted transaction stays hidden, and an open one is left alone", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await startWithSleeper(cluster);
  // No coordinator knows these transactions, so the node would abort one that stays open for long.
  await cluster.clock.advance(8000);
  const writer = new TransactionWriter(queue.node.core.streams, "/jobs");
  await cluster.during(writer.send("aborted").then(() => writer.abort()));
  await cluster.during(writer.send("first second"));
  expect(await queue.receive()).toEqual([]);
  await nextPass(queue);
  await cluster.during(writer.commit());
  expect(bodiesOf(await queue.receive())).toEqual(["first", "second"]);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED + 2, FINISHED + 3]);
});

test("a queue that loses its acknowledgements with the WAL counts the thinned jobs as lost, and keeps its sleeper", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await sendSleeper(queue);
  await queue.sendAll(Array(FINISHED).fill("finished"));
  const messages = await queue.receive({ max: 1000 });
  await upload(queue);
  const walKeys = async () => (await Array.fromAsync(listAll(cluster.store, "c/wal/"))).map(({ key }) => key);
  const before = await walKeys();
  await queue.settle({ ack: receiptsOf(messages) });
  await advanceUntil(cluster.clock, () => statsOf(queue).passCount === 1, { ...PASS_WAIT, what: "a pass has ended" });
  queue.node.core.abandon();
  await cluster.store.delete((await walKeys()).filter((key) => !before.includes(key)));

  cluster.acceptsMissing = true;
  await cluster.skip(HOUR_MS);
  const restarted = await queue.restart();
  await restarted.describe();
  await cluster.clock.advance(TRIM_MS);
  await restarted.ackAll();
  expect(await restarted.describe()).toMatchObject({ lost: FINISHED - 1, ready: 0, leased: 0 });
  expect(await restarted.fates(ref)).toEqual(["delayed"]);
});
