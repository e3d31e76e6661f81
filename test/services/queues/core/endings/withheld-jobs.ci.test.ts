/** Withheld jobs are not delivered, and come back if nobody cancels them. The model's `removals` check the requests that withhold them. */
import { expect, spyOn, test } from "bun:test";
import * as deadLetterCalls from "../../../../../src/services/queues/dead-letters/wiring.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { Family } from "../../workflows/children/family.ts";

const withhold = (queue: JobRequests, refs: readonly string[], options: object = {}) =>
  queue.call("POST", "/withheld", { id: "mine", refs, ...options });

test.each([
  ["no limit", {}, [1, 2], [0]],
  ["ordered keys", { ordered: true }, [2], [0]],
  ["a limit for each key", { keyConcurrencyMax: 2 }, [1, 2], [0]],
])("with %s, a withheld job stays ready, and is delivered once it is released", async (_, settings, before, after) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS, ...settings });
  const refs = [await queue.post({ key: "a" }), await queue.post({ key: "a" }), await queue.post({ key: "b" })];
  expect(await withhold(queue, [refs[0]])).toEqual({ withheld: 1 });
  expect(await queue.fates(refs[0])).toEqual(["ready"]);
  expect(await queue.describe()).toMatchObject({ ready: 3 });
  expect((await queue.refsReceived()).sort()).toEqual(before.map((at) => refs[at]));
  await queue.fetch("DELETE", "/withheld?id=another");
  expect(await queue.refsReceived()).toEqual([]);
  await queue.fetch("DELETE", "/withheld?id=mine");
  expect(await queue.refsReceived()).toEqual(after.map((at) => refs[at]));
});

test("jobs stay withheld while their client cancels some, and are released after it has stopped", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const refs = [await queue.post(), await queue.post()];
  await withhold(queue, refs);
  await cluster.clock.advance(20_000);
  await queue.cancel(refs[0]);
  await cluster.clock.advance(20_000);
  expect(await queue.refsReceived()).toEqual([]);
  await cluster.clock.advance(20_000);
  expect(await queue.refsReceived()).toEqual([refs[1]]);
});

test("with a state, the jobs in other states are not withheld", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const refs = [await queue.post(), await queue.post({ delayMs: HOUR_MS })];
  expect(await withhold(queue, refs, { state: "delayed" })).toEqual({ withheld: 1 });
  expect(await queue.refsReceived()).toEqual([refs[0]]);
});

test("the descendants of a withheld parent wait until it is released, and other jobs do not", async () => {
  await using family = await Family.create();
  const parent = await family.waiting([{}, {}]);
  const others = [await family.children.post(), await family.sendChild(await family.startParent())];
  await withhold(family.parents, [parent.ref]);
  expect(await family.children.refsReceived()).toEqual(others);
  await family.parents.fetch("DELETE", "/withheld?id=mine");
  await family.cluster.clock.advance(1000);
  expect(await family.children.refsReceived()).toEqual(parent.refs);
});

test("the children of a withheld dead letter wait for as long as its client goes on", async () => {
  await using family = await Family.create();
  const parent = await family.calling();
  await family.parents.settle({ reject: [{ receipt: parent.receipt }] });
  await family.parents.dead();
  await withhold(family.parents, [parent.ref]);
  await family.cluster.clock.advance(20_000);
  expect(await family.children.refsReceived()).toEqual([]);
});

test("a withheld dead letter that is redriven after all is delivered at once", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post();
  await queue.rejectAll();
  await queue.dead();
  await withhold(queue, [ref]);
  await queue.call("POST", `/messages/${ref}/retry`, {});
  expect(await queue.refsReceived()).toEqual([ref]);
});

/** The parent has the only slot of its children's queue, and is cancelled before its worker has stored the whole call. */
async function cancelDuringSends(family: Family) {
  family.children = family.parents;
  await family.parents.call("PATCH", "", { concurrencyMax: 1 });
  const parent = await family.startParent();
  await family.store(parent, family.callOf([], "work (partial 0)"));
  const child = await family.sendChild(parent);
  await family.parents.cancel(parent.ref);
  return { parent, child };
}

test("a parent that is cancelled during its sends does not leave its slot to its children", async () => {
  await using family = await Family.create();
  const { parent, child } = await cancelDuringSends(family);
  const refs = [child, await family.sendChild(parent)];
  expect(await family.children.refsReceived()).toEqual([]);
  await family.exchange(parent, 0, family.callOf(refs));
  expect(await family.children.fates(...refs)).toEqual(["cancelled", "cancelled"]);
});

test("children that no call ever names are released, even if more of them arrive", async () => {
  await using family = await Family.create();
  const { parent, child } = await cancelDuringSends(family);
  await family.cluster.clock.advance(20_000);
  await family.sendChild(parent);
  expect(await family.children.refsReceived()).toEqual([]);
  await family.cluster.clock.advance(20_000);
  expect(await family.children.refsReceived()).toEqual([child]);
});

/** Two letters of one key are in an ordered dead-letter queue, where the first is in its backoff. */
async function createLetters(cluster: PayloadCluster) {
  const queue = await JobRequests.create(cluster);
  const letters = new JobRequests(cluster, queue.node, "failed");
  await letters.call("PUT", "", { source: `${queue.source}/dead`, ordered: true, trim: true });
  const refs = [await queue.post({ key: "a" }), await queue.post({ key: "a" })];
  await queue.rejectAll();
  await queue.dead();
  await letters.settle({ retry: [{ receipt: (await letters.receiveOne()).receipt, delayMs: HOUR_MS }] });
  return { queue, letters, refs };
}

test("the discard of one withheld letter does not start the next in an ordered dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue, letters, refs } = await createLetters(cluster);
  await withhold(queue, refs);
  await queue.cancel(refs[0]);
  expect(await letters.refsReceived()).toEqual([]);
});

test("a purge that withdraws its letters in parts starts none in an ordered dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue, letters } = await createLetters(cluster);
  const { discardLetters } = deadLetterCalls;
  const received: string[] = [];
  using _ = spyOn(deadLetterCalls, "discardLetters").mockImplementation(async (queue, intake, streamId, offsets) => {
    for (const offset of offsets) {
      await discardLetters(queue, intake, streamId, [offset]);
      received.push(...(await letters.refsReceived()));
    }
  });
  expect(await queue.call("POST", "/purge", { dead: true })).toEqual({ purged: 2 });
  expect(received).toEqual([]);
});

test("the redrive of one withheld letter does not start the next in an ordered dead-letter queue", async () => {
  await using cluster = new PayloadCluster();
  const { queue, letters, refs } = await createLetters(cluster);
  expect(await withhold(queue, refs, { redrive: true })).toEqual({ withheld: 2 });
  await queue.call("POST", `/messages/${refs[0]}/retry`, {});
  expect(await letters.refsReceived()).toEqual([]);
  expect(await queue.refsReceived()).toHaveLength(1);
});

test("the children of letters that are withheld for a redrive are delivered once that has happened", async () => {
  await using family = await Family.create();
  const parent = await family.calling();
  await family.parents.settle({ reject: [{ receipt: parent.receipt }] });
  expect(await withhold(family.parents, [parent.ref], { redrive: true })).toEqual({ withheld: 1 });
  await family.parents.call("POST", `/messages/${parent.ref}/retry`);
  expect(await family.children.refsReceived()).toEqual(parent.refs);
});
