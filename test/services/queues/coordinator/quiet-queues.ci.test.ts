/** A queue that has finished its jobs frees their rows, even if a waiting worker keeps it in memory and nothing else happens. */
import { expect, test } from "bun:test";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { originOf } from "../../../../src/services/queues/definitions/record-headers.ts";
import { KeyWindows } from "../../../../src/services/queues/state/keys/key-windows.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import { settled } from "../../../support/manual-clock.ts";
import { NodeGroup } from "../../ownership/node-group.ts";
import { receive, restart, send, start, work } from "../core/keys/stage.ts";

const RATE = { keyRateMax: 1, keyRatePeriodMs: 1000 };

function stateOf({ queues }: NodeCore) {
  const [queue] = queues.calls.host.loaded.running.values();
  return queue.state;
}

async function waitForJobs(nodes: NodeGroup, node: NodeCore, totalMs: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < totalMs; waitedMs += 20_000) {
    const waiting = receive(node, { waitMs: 20_000 });
    await nodes.clock.advance(20_000);
    expect(await settled(waiting)).toEqual([]);
  }
}

test("the windows of keys end", async () => {
  using nodes = new NodeGroup();
  const node = await start(nodes, RATE, "abc");
  expect(await work(node)).toHaveLength(3);
  expect(stateOf(node).entries.keyWindows.size).toBe(3);
  await nodes.clock.advance(3000);
  expect(stateOf(node).entries.keyWindows.size).toBe(0);
});

test("so do those that a load brings back", async () => {
  using nodes = new NodeGroup();
  let node = await start(nodes, RATE, "abc");
  await work(node);
  await nodes.clock.advance(3000);
  node = await restart(nodes, node);
  await settled(node.queues.describe("jobs"));
  expect(stateOf(node).entries.keyWindows.size).toBe(0);
});

test("the rows of duplicates and of cancelled jobs' unique names go", async () => {
  using nodes = new NodeGroup();
  const node = await start(nodes, { deduplicationMs: 1000 }, "");
  await send(node, "--", { "pico-message-id": "order-7", "pico-output": "true" });
  await send(node, "-", { "pico-unique": "report", "pico-deliver-at": String(nodes.clock.nowMs() + 3_600_000) });
  expect(await work(node)).toEqual([0]);
  const { uniques, duplicateLinks, originals } = stateOf(node);
  const jobs = node.queues.jobs("jobs");
  const [delayed] = (await settled(jobs.list("delayed", null, 1))).messages;
  await settled(jobs.cancelIf(formatRef(refPrefixOf("jobs"), originOf(delayed)), "delayed"));
  expect([uniques.size, duplicateLinks.size, originals.size]).toEqual([1, 1, 2]);
  await waitForJobs(nodes, node, 800_000);
  // The duplicate's readers still need the row that leads to the output of its original.
  expect([uniques.size, duplicateLinks.size, originals.size]).toEqual([0, 0, 1]);
});

test("as many keys of 64 characters can be paused as there is room for windows", () => {
  const windows = new KeyWindows(100);
  let count = 0;
  while (windows.hasRoomToPause(count + 1)) windows.setPause(++count, { untilMs: 1, text: "k".repeat(64) });
  expect(count).toBe(100);
});
