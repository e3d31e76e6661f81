/** What becomes of a job that has been taken as a message, and of the requests that name it. */
import { expect, test } from "bun:test";
import { eventually } from "../../../../support/eventually.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { erase, WITH_DEAD_LETTER_QUEUE } from "../../erasure/erasing.ts";
import { countJobsWithSteps } from "../../stored-steps.ts";
import { LARGE_VALUE, Taker } from "./takers.ts";

/** The first job has taken the message 1. */
async function afterTake(cluster, { settings = {}, taker: takerMembers = {}, message = {} } = {}) {
  const taker = await Taker.start(cluster, settings, takerMembers);
  const ref = await taker.send(1, { key: takerMembers.key ?? "a", ...message });
  await taker.next("1");
  return { taker, queue: taker.queue, ref };
}

const endOf = async (queue, ref) => (await queue.call("GET", `/messages/${ref}/output`)).end;

function succeed(taker, result) {
  return taker.queue.call("POST", `/messages/${taker.ref}/output`, { receipt: taker.job.receipt, result }).then(() => taker.ack());
}

test("it is counted, listed with its taker, and recorded among the finished jobs", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster, { settings: { finishedJobs: "/finished" } });
  await taker.ack();
  expect(await queue.describe()).toMatchObject({ succeeded: 1, taken: 1, ready: 0 });
  const taken = { ref, outcome: "taken", takenBy: taker.ref };
  expect((await queue.call("GET", "/messages?state=done")).messages).toMatchObject([{ ref: taker.ref }, taken]);
  await cluster.clock.advance(1000);
  const records = (await queue.node.records("/finished")).map(({ body }) => JSON.parse(body));
  expect(records).toMatchObject([{ ...taken, body: 1 }, { steps: [{ forNext: true }, { took: ref }] }]);
  expect(records[0].duplicateOf).toBeUndefined();
});

test("it leads to its taker after a restart, even if the queue keeps no history", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster, { settings: { historyMax: 0 } });
  expect(await (await queue.restart()).job(ref)).toEqual({ ref, state: "done", outcome: "taken", takenBy: taker.ref });
});

test("it keeps its id, and frees its unique name", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster, { message: { id: "m", unique: "u" } });
  expect(await queue.refOf("m")).toBe(ref);
  const [repeat, sameName] = [await taker.send(1, { id: "m" }), await taker.send(2, { unique: "u" })];
  expect(await queue.job(repeat)).toMatchObject({ outcome: "duplicate", duplicateOf: ref });
  expect(await queue.fates(sameName)).toEqual(["ready"]);
});

test("its result is its taker's, also for a duplicate of it, and once the history has forgotten it", async () => {
  await using cluster = new PayloadCluster();
  const members = { settings: { historyMax: 0 }, taker: { output: true }, message: { output: true, id: "m" } };
  const { taker, queue, ref } = await afterTake(cluster, members);
  const repeat = await taker.send(1, { output: true, id: "m" });
  await succeed(taker, "done");
  await cluster.clock.advance(11_000);
  for (const each of [ref, repeat]) expect(await endOf(queue, each)).toEqual({ type: "result", value: "done" });
  expect(await queue.job(ref)).toMatchObject({ outcome: "taken", takenBy: taker.ref });
});

test("a reader that was waiting before the take gets the taker's result", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster, {}, { output: true });
  const ref = await taker.send(1, { output: true });
  const reading = taker.queue.call("GET", `/messages/${ref}/output?waitMs=20000`);
  await taker.queue.job(ref);
  await taker.next("1");
  await succeed(taker, "done");
  expect((await reading).end).toEqual({ type: "result", value: "done" });
});

test("its output says that it was taken if its taker has none, even once the history has forgotten it", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster, { settings: { historyMax: 0 }, message: { output: true } });
  await taker.ack();
  await cluster.clock.advance(11_000);
  expect(await endOf(queue, ref)).toEqual({
    type: "removed",
    outcome: "taken",
    error: expect.stringContaining("took the job as a message"),
  });
});

test("a signal goes to its taker, a cancel leaves that alone, and both say so", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster);
  expect(await queue.call("POST", `/messages/${ref}/signals`, { name: "approval" })).toEqual({ accepted: true, takenBy: taker.ref });
  expect((await taker.exchange()).steps).toMatchObject([{ type: "signal", name: "approval" }]);
  expect(await queue.cancel(ref)).toEqual({ changed: false, previousState: "done", takenBy: taker.ref });
  expect(await queue.fates(taker.ref, ref)).toEqual(["leased", "taken"]);
});

test("no signal replaces it", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue } = await afterTake(cluster);
  await queue.settle({ reject: [{ receipt: taker.job.receipt, error: "bad", failedStep: "1 (next) (invalid, record 1)" }] });
  await queue.dead();
  expect(await queue.call("POST", `/messages/${taker.ref}/signals`, { name: "1 (next)", value: 2 })).toEqual({ accepted: false });
});

test.each([
  ["in place", {}],
  ["out of a dead-letter queue", WITH_DEAD_LETTER_QUEUE],
])("a redrive %s keeps it, and the job takes further messages", async (_way, settings) => {
  await using cluster = new PayloadCluster();
  const { taker, queue } = await afterTake(cluster, { settings });
  if (settings.deadLetters !== undefined) await fetch(`${queue.node.url}/_sys/queues/failed`, { method: "PUT", body: "{}" });
  await taker.die();
  await queue.call("POST", "/redrive", {});
  const again = await Taker.receive(queue);
  const ref = await again.send(2);
  await again.exchange();
  await again.next("2");
  expect(await again.messages()).toEqual([1, 2]);
  expect(await queue.job(ref)).toMatchObject({ takenBy: again.ref });
});

test.each([{}, { from: "0" }, { from: "1" }, { from: "reply 1" }])(
  "a rerun with %j keeps it, and no newer one overtakes it",
  async (request) => {
    await using cluster = new PayloadCluster();
    const taker = await Taker.start(cluster);
    const { queue } = taker;
    await taker.step("greet");
    await taker.wait("0");
    await cluster.during(taker.timeOut("0"));
    await taker.step("remind");
    const ref = await taker.send(1);
    await taker.next("1");
    await taker.step("reply 1");
    await taker.wait("2");
    await taker.die();
    await queue.call("POST", `/messages/${taker.ref}/rerun`, request);

    const again = await Taker.receive(queue);
    await again.send(2);
    const { steps } = await again.exchange();
    expect(steps.filter(({ type }) => type === "elapsed" || type === "signal")).toMatchObject([
      { name: "0 (next)" },
      { took: ref, value: 1 },
    ]);
    for (const name of ["0", "1"]) expect((await again.wait(name)).offer).toBeUndefined();
    expect(await again.next("2")).toBe(2);
    expect(await queue.job(ref)).toMatchObject({ outcome: "taken", takenBy: again.ref });
  },
);

test.each([
  ["waits", (taker) => taker.wait("2").then(() => taker.snooze())],
  ["has its steps in a stream", (taker) => taker.step("large", LARGE_VALUE)],
  ["is dead", (taker) => taker.die()],
  ["has been rerun", (taker) => taker.die().then(() => taker.queue.call("POST", `/messages/${taker.ref}/rerun`, {}))],
])("an erasure of its key removes it from the steps of a taker that %s", async (_state, prepare) => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await afterTake(cluster, { taker: { key: "ann" } });
  await prepare(taker);
  const { takenBy } = await queue.job(ref);
  await erase(queue);
  for (const each of [ref, taker.ref, takenBy]) expect((await queue.call("GET", `/messages/${each}/steps`)).steps).toEqual([]);
  await eventually("no steps are stored", async () => {
    await cluster.clock.advance(10_000);
    return (await countJobsWithSteps(queue.node)) === 0;
  });
});
