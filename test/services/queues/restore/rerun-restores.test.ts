/** Restores of a backup that was made during a rerun. Node 2 was copied before node 1, which has the queue. */
import { expect, test } from "bun:test";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { privateStreamName } from "../../../../src/services/queues/definitions/private-jobs.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import { settled } from "../../../support/manual-clock.ts";
import { create, entryOf, NodeGroup } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const refOf = (origin) => formatRef(refPrefixOf("jobs"), { segmentId: 0, ...origin });

async function startStage(onSecondNode: string) {
  const nodes = new NodeGroup();
  let node = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  for (const name of ["/jobs", "/failed"]) await create(name === onSecondNode ? second : node, name);
  const { queueId } = await settled(node.queues.create("jobs", { deadLetters: "/failed", trim: false, leaseMs: 3_600_000 }));
  if (onSecondNode === "private jobs") await create(second, privateStreamName(queueId));
  const secondWal = async () => (await Array.fromAsync(listAll(nodes.store, "c/wal/2/"))).map(({ key }) => key);
  const ref = refOf(await settled(node.queues.send("jobs", [{ key: null, headers: [], body: Buffer.from("job") }])));
  const jobs = () => node.queues.jobs("jobs");
  const stage = {
    receive: async () => (await settled(node.queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, NEVER))).messages,
    describe: () => settled(node.queues.describe("jobs")),
    async kill(): Promise<void> {
      const [{ receipt }] = await stage.receive();
      for (const [from, name] of ["a", "b"].entries()) {
        await settled(jobs().exchangeSteps(ref, { receipt, from, step: { type: "step", name, value: "1", ms: null } }));
      }
      await settled(node.queues.settle("jobs", { reject: [{ receipt }] }));
      await stage.describe();
    },
    rerun: (edit = null) => settled(jobs().rerun(ref, { from: "b", edit })),
    addDeadLetterQueue: () => settled(node.queues.create("failed", { trim: true })),
    redrive: () => settled(node.queues.redrive("jobs")),
    state: async () => (await settled(jobs().find(ref))).state,
    /** These two follow the first reference. */
    latest: async () => settled(jobs().find(refOf((await settled(jobs().find(ref))).duplicateOf))),
    steps: async () => (await settled(jobs().listSteps(ref, 0))).steps.map((text) => JSON.parse(text).name),
    /** Crashes both nodes, and loses what the second wrote during `work`. */
    async restoreAfter(work: () => Promise<unknown> = async () => {}, { losesPrivateStream = false } = {}): Promise<void> {
      const copied = await secondWal();
      await work();
      for (const each of nodes.nodes) each.abandon();
      await nodes.store.delete((await secondWal()).filter((key) => !copied.includes(key)));
      await nodes.clock.advance(10_000);
      node = await nodes.startReachable(1);
      await nodes.startReachable(2);
      await nodes.clock.advance(2000);
      // The queue has not been loaded yet, so it cannot tell this from a stream that the backup never had.
      if (losesPrivateStream)
        await settled(node.topics.changeStream(entryOf(node, privateStreamName(queueId)).streamId, { kind: "delete" }));
    },
    [Symbol.dispose]: () => nodes[Symbol.dispose](),
  };
  return stage;
}

test.each(["has delivered", "has not read"])("a replacement that the queue %s is made again if the backup lacks it", async (progress) => {
  using stage = await startStage("private jobs");
  await stage.kill();
  await stage.restoreAfter(async () => {
    await stage.rerun();
    if (progress === "has delivered") await stage.receive();
  });
  expect(await stage.describe()).toMatchObject({ ready: 1, leased: 0, dead: 0, lost: 0 });
  await stage.restoreAfter();
  expect([(await stage.latest()).state, await stage.steps(), (await stage.receive()).length]).toEqual(["ready", ["a"], 1]);
});

test("a replacement is made again if the backup lacks the whole stream of private jobs", async () => {
  using stage = await startStage("private jobs");
  await stage.kill();
  await stage.rerun();
  await stage.restoreAfter(undefined, { losesPrivateStream: true });
  expect([(await stage.latest()).state, await stage.steps(), (await stage.receive()).length]).toEqual(["ready", ["a"], 1]);
  expect(await stage.describe()).toMatchObject({ dead: 0, lost: 0 });
});

test.each([false, true])(
  "a redriven job runs from its letter if the backup lacks its copy (whole stream: %p)",
  async (losesPrivateStream) => {
    using stage = await startStage("private jobs");
    await stage.addDeadLetterQueue();
    await stage.kill();
    await stage.restoreAfter(stage.redrive, { losesPrivateStream });
    expect(await stage.describe()).toMatchObject({ ready: 1, dead: 0, lost: 0 });
    await stage.restoreAfter();
    expect([await stage.state(), await stage.steps(), (await stage.receive()).length]).toEqual(["ready", ["a", "b"], 1]);
  },
);

test("a replacement whose new body the backup lacks is dead, and says why", async () => {
  using stage = await startStage("private jobs");
  await stage.kill();
  await stage.restoreAfter(() => stage.rerun({ bodyBase64: btoa("fixed"), subject: null }));
  expect(await stage.receive()).toEqual([]);
  expect(await stage.latest()).toMatchObject({ state: "dead", error: expect.stringContaining("rerun it again with that body") });
  expect(await stage.steps()).toEqual(["a"]);
});

test("a job whose dead letter the backup lacks does not come back beside its replacement", async () => {
  using stage = await startStage("/failed");
  await stage.restoreAfter(async () => {
    await stage.kill();
    await stage.rerun();
  });
  expect(await stage.describe()).toMatchObject({ ready: 1, dead: 0, lost: 0 });
});
