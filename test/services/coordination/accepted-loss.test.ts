/** The first node has a stream, loses its WAL and starts with `--accept-missing`. The readers of that stream are on the second. */
import { expect, test } from "bun:test";
import { listAll } from "../../../src/io/storage/object-store.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";
import { append, create, entryOf, NodeGroup, nameOf, ownerOf } from "../ownership/node-group.ts";

const NEVER = new AbortController().signal;

async function loseWal(nodes: NodeGroup, node: NodeCore): Promise<void> {
  node.abandon();
  await nodes.store.delete((await Array.fromAsync(listAll(nodes.store, "c/wal/1/"))).map(({ key }) => key));
}

async function runJobs({ queues }: NodeCore): Promise<string[]> {
  const { messages } = await settled(queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, NEVER));
  await settled(queues.settle("jobs", { ack: messages.map(({ receipt }) => receipt) }));
  return messages.map(({ record }) => Buffer.from(record.body ?? []).toString());
}

test("a dead letter that is lost after its job was trimmed counts as lost", async () => {
  using nodes = new NodeGroup();
  const first = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  await create(first, "/jobs/dead");
  await settled(second.queues.create("jobs", { trim: true }));
  await append(second, "/jobs", "dies");
  const { messages } = await settled(second.queues.receive("jobs", { max: 1, waitMs: 0, leaseMs: null }, NEVER));
  await settled(second.queues.settle("jobs", { reject: messages.map(({ receipt }) => ({ receipt })) }));
  await nodes.until("the job is trimmed", () => entryOf(second, "/jobs").startOffset === 1);

  await loseWal(nodes, first);
  await nodes.startReachable(1, { acceptsMissing: true });
  await nodes.clock.advance(2000);
  expect(await settled(second.queues.describe("jobs"))).toMatchObject({ dead: 0, lost: 1 });
});

test("a node that is killed right after it has accepted the loss does not hide it", async () => {
  using nodes = new NodeGroup();
  const first = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  await create(first, "/jobs");
  await settled(second.queues.create("jobs", {}));
  await append(first, "/jobs", "lost");
  await runJobs(second);
  await nodes.clock.advance(3000);

  await loseWal(nodes, first);
  const killed = await nodes.open(1, { acceptsMissing: true });
  killed.engine.start = () => new Promise(() => {});
  killed.start(NO_ADDRESSES).catch(() => {});
  await nodes.until("the lost WAL has ended", () => killed.metadata.view.registration(nameOf(first))?.state === "ended");
  killed.abandon();
  const restarted = await nodes.startReachable(1);
  await nodes.clock.advance(2000);
  await append(restarted, "/jobs", "new");
  expect(await runJobs(second)).toEqual(["new"]);
});

test.each([
  ["fewer", ["new 1"]],
  ["more", ["new 1", "new 2", "new 3"]],
])("a queue that kept running delivers the new jobs, if they are %s than the lost ones", async (_, bodies) => {
  using nodes = new NodeGroup();
  const first = await nodes.startReachable(1);
  const second = await nodes.startReachable(2);
  await nodes.clock.advance(2000);
  await create(first, "/jobs");
  await settled(second.queues.create("jobs", {}));
  for (const body of ["lost 1", "lost 2"]) await append(first, "/jobs", body);
  expect(await runJobs(second)).toEqual(["lost 1", "lost 2"]);
  await nodes.clock.advance(3000);

  await loseWal(nodes, first);
  const restarted = await nodes.startReachable(1, { acceptsMissing: true });
  await nodes.clock.advance(2000);
  for (const body of bodies) await append(restarted, "/jobs", body);

  expect([ownerOf(second, "/jobs"), ownerOf(second, "queue jobs")]).toEqual([1, 2]);
  expect(await runJobs(second)).toEqual(bodies);
  expect(await runJobs(second)).toEqual([]);
});
