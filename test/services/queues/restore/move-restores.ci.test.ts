/** Restores of a backup that was made during a redrive out of a dead-letter queue. Node 2 was copied before node 1, which has the queues. */
import { expect, spyOn, test } from "bun:test";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import * as deadLetterCalls from "../../../../src/services/queues/dead-letters/wiring.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { settled } from "../../../support/manual-clock.ts";
import { create, entryOf, NodeGroup, ownerOf } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const SETTINGS = { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" }, trim: true };
const PAST_RETRY_MS = 2100;

function bodiesOf(messages: readonly { record: { body: Uint8Array | null } }[]): string[] {
  return messages.map(({ record }) => Buffer.from(record.body ?? []).toString());
}

async function startStage(onSecondNode: readonly string[]) {
  const nodes = new NodeGroup();
  let node = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  for (const name of ["/jobs", "/failed"]) await create(onSecondNode.includes(name) ? second : node, name);
  await settled(node.queues.create("jobs", SETTINGS));
  await settled(node.queues.create("failed", { trim: false }));
  expect([ownerOf(node, "queue jobs"), ownerOf(node, "queue failed")]).toEqual([1, 1]);
  const secondWal = async () => (await Array.fromAsync(listAll(nodes.store, "c/wal/2/"))).map(({ key }) => key);
  const receive = async (queue: string) =>
    (await settled(node.queues.receive(queue, { max: 10, waitMs: 0, leaseMs: null }, NEVER))).messages;
  const stage = {
    send: (body: string) => settled(node.queues.send("jobs", [{ key: null, headers: [], body: Buffer.from(body) }])),
    async rejectAll(): Promise<void> {
      await settled(node.queues.settle("jobs", { reject: (await receive("jobs")).map(({ receipt }) => ({ receipt })) }));
      await stage.describe();
    },
    async kill(...bodies: string[]): Promise<void> {
      for (const body of bodies) await stage.send(body);
      await stage.rejectAll();
    },
    /** Makes dead letters of this many jobs of one key, and then pauses that key. */
    async killAndPause(count: number): Promise<void> {
      await settled(
        node.queues.send(
          "jobs",
          Array.from({ length: count }, () => ({ key: Buffer.from("a"), headers: [], body: null })),
        ),
      );
      while ((await stage.describe()).ready > 0) await stage.rejectAll();
      await settled(node.queues.update("jobs", { keyRateMax: 1 }));
      await settled(node.queues.pauseKey("jobs", "a", 3_600_000));
    },
    entryCount: () => node.queues.loadedMemory().find(({ name }) => name === "jobs").jobs,
    receive: async (queue: string) => bodiesOf(await receive(queue)),
    redrive: () => settled(node.queues.redrive("jobs")),
    async redriveAndRead(): Promise<void> {
      await stage.redrive();
      await stage.describe();
    },
    /** The queue does not get to read the copies, as if they were behind a long backlog. */
    async redriveUnread(): Promise<void> {
      const { streamId } = entryOf(node, "/jobs");
      const { read } = ClusterStreams.prototype;
      using _reads = spyOn(ClusterStreams.prototype, "read").mockImplementation(async function (parts, ...rest) {
        return parts[0]?.streamId === streamId ? [unavailable("the source is slow")] : read.call(this, parts, ...rest);
      });
      await stage.redrive();
      node.abandon();
    },
    describe: () => settled(node.queues.describe("jobs")),
    deadLetters: async () => bodiesOf((await settled(node.queues.deadLetters("jobs", null, 10))).messages),
    advance: (ms: number) => nodes.clock.advance(ms),
    /** Crashes both nodes, and loses what the second wrote during `work`. */
    async restoreAfter(work: () => Promise<unknown> = async () => {}): Promise<void> {
      const copied = await secondWal();
      await work();
      for (const each of nodes.nodes) each.abandon();
      await nodes.store.delete((await secondWal()).filter((key) => !copied.includes(key)));
      await nodes.clock.advance(10_000);
      node = await nodes.startReachable(1);
      await nodes.startReachable(2);
      await nodes.clock.advance(2000);
    },
    [Symbol.dispose]: () => nodes[Symbol.dispose](),
  };
  return stage;
}

const REDRIVES = [
  ["has read", "redriveAndRead"],
  ["has not read", "redriveUnread"],
] as const;

test.each(REDRIVES)("copies that the queue %s are appended again if the backup lacks them, and no others", async (_, redrive) => {
  using stage = await startStage(["/jobs"]);
  await stage.kill("before");
  await stage.redrive();
  expect(await stage.receive("jobs")).toEqual(["before"]);
  await stage.kill("a", "b");
  await stage.restoreAfter(stage[redrive]);
  expect(await stage.describe()).toMatchObject({ ready: 2, leased: 1, dead: 0, lost: 0 });
  await stage.restoreAfter();
  expect([await stage.receive("jobs"), await stage.receive("failed")]).toEqual([["a", "b"], []]);
});

test.each(REDRIVES)("copies that the queue %s count as lost once if the backup lacks their letters too", async (_, redrive) => {
  using stage = await startStage(["/jobs", "/failed"]);
  await stage.send("a");
  await stage.restoreAfter(async () => {
    await stage.rejectAll();
    await stage[redrive]();
  });
  expect(await stage.describe()).toMatchObject({ ready: 0, dead: 0, lost: 1 });
  await stage.kill("later");
  await stage.restoreAfter();
  expect([await stage.deadLetters(), await stage.describe()]).toMatchObject([["later"], { ready: 0, lost: 1 }]);
});

test("deferred copies are appended again if the backup lacks them, and do not count as lost", async () => {
  using stage = await startStage(["/jobs"]);
  await stage.killAndPause(1010);
  await stage.restoreAfter(async () => {
    await stage.redriveAndRead();
    expect(stage.entryCount()).toBe(1000);
  });
  expect(await stage.describe()).toMatchObject({ ready: 1010, dead: 0, lost: 0 });
});

test("moved jobs count as lost if the restored source rejects their copies", async () => {
  using stage = await startStage(["/jobs"]);
  await stage.kill("a", "b");
  using appends = spyOn(ClusterStreams.prototype, "appendCopies");
  await stage.restoreAfter(async () => {
    await stage.redriveUnread();
    appends.mockRejectedValue(new PicoError("closed", "the stream is closed"));
  });
  expect(await stage.describe()).toMatchObject({ ready: 0, lost: 2 });
});

test.each([
  ["its append", () => spyOn(ClusterStreams.prototype, "appendCopies").mockRejectedValue(new PicoError("unknown_outcome", "no response"))],
  ["its withdrawal", () => spyOn(deadLetterCalls, "discardLetters").mockRejectedValue(unavailable("the queue is moving"))],
])("a move that has failed in %s does not take the letters that reuse the offsets of its lost ones", async (_, inject) => {
  using stage = await startStage(["/jobs", "/failed"]);
  await stage.restoreAfter(async () => {
    await stage.kill("a", "b");
    using _failure = inject();
    expect(await stage.redrive().catch((error: unknown) => error)).toBeInstanceOf(PicoError);
  });
  await stage.describe();
  await stage.advance(PAST_RETRY_MS);
  await stage.kill("c", "d");
  await stage.advance(PAST_RETRY_MS);
  expect(await stage.deadLetters()).toEqual(["c", "d"]);
  expect([await stage.receive("jobs"), await stage.receive("failed")]).toEqual([[], ["c", "d"]]);
});
