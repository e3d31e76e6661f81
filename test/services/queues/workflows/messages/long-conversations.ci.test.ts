/** What happens to a taker that lives for long: its record expires or is erased, its messages are forgotten, and other jobs need its slot. */
import { describe, expect, spyOn, test } from "bun:test";
import { DUPLICATE_LINKS_MAX } from "../../../../../src/services/queues/state/deduplication/duplicate-links.ts";
import { ORIGINALS_MAX } from "../../../../../src/services/queues/state/deduplication/originals.ts";
import { TAKING_MS_MAX } from "../../../../../src/services/queues/workflows/messages/taking-times.ts";
import { StepStreams } from "../../../../../src/services/queues/workflows/steps/step-streams.ts";
import { parseRef } from "../../../../../src/wire/jobs.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { ERASED, followErasure, holdRemoval, startErasure, untilUnreadable } from "../../erasure/erasing.ts";
import { startOf, Taker } from "./takers.ts";

async function deliverAgain(taker, path) {
  await taker.die();
  await taker.queue.call("POST", path, {});
  const again = await Taker.receive(taker.queue);
  await again.exchange();
  await again.wait("1");
  return again;
}

test.each([
  ["has never died", (taker) => taker],
  ["has been redriven", (taker) => deliverAgain(taker, "/redrive")],
  ["has been rerun", (taker) => deliverAgain(taker, `/messages/${taker.ref}/rerun`)],
])("a taker that %s takes no job that is sent while it is being erased", async (_history, prepare) => {
  await using cluster = new PayloadCluster();
  const members = { key: ERASED.key };
  const first = await Taker.start(cluster, {}, members);
  await first.send(1, members);
  await first.next("1");
  const taker = await prepare(first);
  const { queue } = taker;
  await taker.send(2, members);
  await taker.next("2");
  using held = holdRemoval();
  await startErasure(queue);
  const ref = await taker.send(3, members);
  expect((await taker.wait("3")).offer).toBeUndefined();
  await followErasure(queue, () => held.mock.calls.length > 0);
  expect((await taker.exchange()).offer).toBeUndefined();
  held.mockRestore();
  await untilUnreadable(queue);
  await taker.ack();
  expect(await queue.refsReceived()).toEqual([ref]);
});

test("a taker of another key, or one that was sent after the erasure began, takes its messages", async () => {
  await using cluster = new PayloadCluster();
  const other = await Taker.start(cluster);
  const { queue } = other;
  using _held = holdRemoval();
  await startErasure(queue);
  await queue.post({ key: ERASED.key, body: "0" });
  const later = await Taker.receive(queue);
  await other.send(1);
  await later.send(2, { key: ERASED.key });
  expect([await other.next("1"), await later.next("1")]).toEqual([1, 2]);
});

test("a taker sleeps until shortly before the retention of its source ends, and dies only then", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const { queue } = taker;
  await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", body: JSON.stringify({ retentionMs: 100_000 }) });
  await taker.wait("1");
  await taker.snooze();
  await cluster.clock.advance(80_000);
  expect(await queue.fates(taker.ref)).toEqual(["delayed"]);

  const ref = await taker.send(1);
  const woken = await Taker.receive(queue);
  await woken.exchange();
  expect(await woken.take("1", ref)).toMatchObject({ stored: true });
  await woken.wait("2");
  await woken.snooze();
  await cluster.clock.advance(11_000);
  await (await Taker.receive(queue)).snooze();
  expect(await queue.job(taker.ref)).toMatchObject({ state: "dead", error: expect.stringMatching(/retention.*its wait "2 \(next\)"/) });
});

describe("a message that later ones have pushed out of the queue's tables", () => {
  async function forgottenMessage(cluster) {
    const taker = await Taker.start(cluster, { historyMax: 0 }, { output: true });
    const ref = await taker.send(1, { output: true, id: "m" });
    await taker.next("1");
    const repeat = await taker.send(1, { output: true, id: "m" });
    const cancelled = await taker.send(2);
    await taker.queue.cancel(cancelled);
    await cluster.clock.advance(11_000);
    const { state } = taker.queue.node.core.coordinators.all()[0].core.context;
    const original = parseRef(taker.ref);
    for (let count = 0; count <= Math.max(ORIGINALS_MAX, DUPLICATE_LINKS_MAX); count++) {
      const message = { segmentId: 0, offset: 1000 + count, timestampMs: 1 };
      state.duplicateLinks.addTaken(message, original);
      state.originals.share(message, original, { isTaken: true });
    }
    expect(state.takerOf(parseRef(ref))).toBeNull();
    return { taker, queue: taker.queue, ref, repeat, cancelled };
  }

  test("still leads to its taker, unlike a job that was not taken", async () => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref, cancelled } = await forgottenMessage(cluster);
    expect(await queue.job(ref)).toMatchObject({ outcome: "taken", takenBy: taker.ref });
    expect((await queue.job(cancelled)).takenBy).toBeUndefined();
  });

  test("can still be corrected once its taker has died, unlike a job that was not taken", async () => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref, cancelled } = await forgottenMessage(cluster);
    await taker.die();
    expect(await queue.errorOf("POST", `/messages/${cancelled}/rerun`, { body: "5" })).toMatch(/^409 the job is not dead/);
    const replacement = await queue.call("POST", `/messages/${ref}/rerun`, { body: "5" });
    expect(await queue.call("POST", `/messages/${ref}/rerun`, { body: "5" })).toEqual(replacement);
    expect(await (await Taker.receive(queue)).messages()).toEqual([5]);
  });

  test("still passes a signal on", async () => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref } = await forgottenMessage(cluster);
    expect(await queue.call("POST", `/messages/${ref}/signals`, { name: "approval" })).toEqual({ accepted: true, takenBy: taker.ref });
  });

  test.each(["ref", "repeat"])("still has its taker's result, by its %s", async (name) => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ...refs } = await forgottenMessage(cluster);
    const path = `/messages/${refs[name]}/output`;
    expect((await queue.call("GET", path)).end).toBeUndefined();
    await queue.call("POST", `/messages/${taker.ref}/output`, { receipt: taker.job.receipt, result: "done" });
    await taker.ack();
    expect((await queue.call("GET", path)).end).toEqual({ type: "result", value: "done" });
  });
});

test("a request that locks the steps of a message delays its take, and does not let the wait time out", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const ref = await taker.send(1);
  using locks = spyOn(StepStreams.prototype, "withLock");
  await taker.exchange();
  const [streams] = locks.mock.contexts;
  const request = Promise.withResolvers();
  const locked = streams.withLock(streams.nameOf(parseRef(ref)), () => request.promise);
  await taker.wait("1", 0);
  await cluster.clock.advance(10);
  expect(await cluster.during(taker.timeOut("1"))).toMatchObject({ stored: false, offer: { ref } });
  expect(await cluster.during(taker.take("1", ref))).toMatchObject({ stored: false, offer: { ref } });
  request.resolve();
  await locked;
  expect(await taker.take("1", ref)).toMatchObject({ stored: true });
});

describe("a taker that has been taking messages for a while", () => {
  const OTHER = { key: "b" };

  async function busyTaker(cluster, settings = {}, members = {}) {
    const taker = await Taker.start(cluster, settings, members);
    await taker.send(1);
    await taker.next("1");
    await cluster.clock.advance(TAKING_MS_MAX);
    return taker;
  }

  test.each([
    ["a fair queue", { fair: true }, {}],
    ["a fair queue, with takesAny", { fair: true }, { takesAny: true }],
    ["a plain queue", {}, {}],
  ])("lets another job of %s run, and then goes on", async (_queue, settings, marks) => {
    await using cluster = new PayloadCluster();
    const taker = await busyTaker(cluster, settings);
    const { queue } = taker;
    await taker.exchange({ step: { ...startOf("2"), ...marks } });
    const other = await taker.send(0, OTHER);
    const ref = await taker.send(2);
    expect(await taker.listen()).toMatchObject({ steps: [], offer: { ref, othersAreReady: true } });
    await taker.snooze();
    expect((await Taker.receive(queue)).ref).toBe(other);

    const again = await Taker.receive(queue);
    const { offer } = await again.exchange();
    if (offer !== undefined) await again.take("2", offer.ref);
    expect(await again.messages()).toEqual([1, 2]);
  });

  test("keeps its slot until that while is over, which begins again with each delivery", async () => {
    await using cluster = new PayloadCluster();
    const taker = await busyTaker(cluster, { fair: true });
    await taker.queue.settle({ release: [taker.job.receipt] });
    const again = await Taker.receive(taker.queue);
    await again.exchange();
    await again.send(0, OTHER);
    const refs = [await again.send(2), await again.send(3), await again.send(4)];
    expect((await again.wait("2")).offer).toEqual({ ref: refs[0], value: 2 });
    await again.take("2", refs[0]);
    await cluster.clock.advance(TAKING_MS_MAX / 2);
    expect((await again.wait("3")).offer).toEqual({ ref: refs[1], value: 3 });
    await again.take("3", refs[1]);
    await cluster.clock.advance(TAKING_MS_MAX / 2);
    expect((await again.wait("4")).offer).toMatchObject({ othersAreReady: true });
  });

  test.each([
    ["no other job is ready", { fair: true }, {}, { ...OTHER, delayMs: 60_000 }],
    ["the other job has a lower priority", { fair: true }, { priority: 5 }, OTHER],
    ["the queue is not fair, and the other job was sent after the message", {}, {}, OTHER],
  ])("keeps its slot if %s", async (_case, settings, members, other) => {
    await using cluster = new PayloadCluster();
    const taker = await busyTaker(cluster, settings, members);
    const ref = await taker.send(2);
    await taker.send(0, other);
    expect((await taker.wait("2")).offer).toEqual({ ref, value: 2 });
  });
});
