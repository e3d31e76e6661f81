/** The budgets reach the components of a whole node. `bench/memory-limit` shows that they are small enough. */

import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { PAGE_BYTES_MAX } from "../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../src/domain/memory/memory-budgets.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import type { NodeCore } from "../../src/node/core/node-core.ts";
import { append, create, NodeGroup } from "../services/ownership/node-group.ts";
import { PayloadCluster } from "../services/payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests } from "../services/queues/queue-requests.ts";
import { settled } from "../support/manual-clock.ts";
import { ManualMemory } from "../support/manual-memory.ts";
import { MemoryNode } from "../support/memory-node.ts";

const OBJECT_BYTES = 200 * KIB;

async function appendOneMebibyte(node: NodeCore): Promise<void> {
  await create(node, "/a");
  for (let count = 0; count < 32; count++) await append(node, "/a", randomBytes(24 * KIB).toString("base64"));
}

function objectSizesOf(node: NodeCore): number[] {
  return [...node.metadata.view.objects()].flatMap(({ state, summary }) => (state === "live" ? [summary?.sizeBytes ?? 0] : []));
}

test("an upload builds objects of the budget's size", async () => {
  using group = new NodeGroup();
  const node = await group.start(1, { budgets: { ...AMPLE_BUDGETS, objectBytes: OBJECT_BYTES } });
  await appendOneMebibyte(node);
  await settled(node.engine.uploadNow());
  expect(objectSizesOf(node).length).toBeGreaterThan(3);
  expect(Math.max(...objectSizesOf(node))).toBeLessThanOrEqual(OBJECT_BYTES);
});

test("a small node recovers the WAL of a larger one in batches of its own budget", async () => {
  using group = new NodeGroup();
  const larger = await group.start(1);
  await appendOneMebibyte(larger);
  larger.abandon();
  const budgets = { ...AMPLE_BUDGETS, recoveryBatchBytes: 128 * KIB, takeoverBytes: 64 * KIB };
  const small = await group.start(1, { budgets, backlogBytesMax: 256 * KIB });
  expect(small.engine.stats.uploads.uploadCount).toBe(8);
});

test("a queue keeps to its budgets of ids and of leased jobs", async () => {
  await using cluster = new PayloadCluster();
  cluster.budgets = { ...AMPLE_BUDGETS, queueIds: 2, queueEntries: 5 };
  const queue = await QueueRequests.create(cluster);
  const send = (ids: string) => queue.sendAll([...ids].map((id) => ({ body: id, headers: [{ name: "pico-message-id", value: id }] })));
  await send("abc");
  await queue.settle({ ack: (await queue.receive()).map(({ receipt }) => receipt) });
  await send("cadefgh");
  // The second "c" is a duplicate, but the first "a" has been forgotten.
  expect(bodiesOf(await queue.receive({ max: 5 }))).toEqual([..."adefg"]);
  expect((await queue.call("GET", "")).stalled).toStartWith("5 messages are leased");
});

test("with little memory, a listener's pages shrink after a few requests", async () => {
  // The node would otherwise measure this whole process, with all the tests before this one.
  await using node = await MemoryNode.startWithPressure(new ManualMemory(), { memoryLimit: { bytes: 256 * MIB, source: "flag" } });
  const url = `${node.pico}/a`;
  const body = new Uint8Array(MIB / 2);
  for (let count = 0; count < 8; count++) await fetch(url, { method: "POST", headers: { "Pico-Create": "true" }, body });
  const pageBytes = async () => (await (await fetch(`${url}?format=raw&bytes=${PAGE_BYTES_MAX}`)).bytes()).length;
  expect(await pageBytes()).toBe(PAGE_BYTES_MAX);

  const readers = await Promise.all(Array.from({ length: 7 }, () => fetch(`${url}?seq=now&live=sse`)));
  expect(await pageBytes()).toBeLessThanOrEqual(MIB);
  for (const reader of readers) await reader.body?.cancel();
});
