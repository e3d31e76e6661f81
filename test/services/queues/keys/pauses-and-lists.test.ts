import { expect, spyOn, test } from "bun:test";
import { Records } from "../../../../src/services/queues/core/records.ts";
import { Highest } from "../../../../src/services/queues/keys/highest.ts";
import { textOfKey } from "../../../../src/services/queues/keys/key-text.ts";
import { EntryTable } from "../../../../src/services/queues/state/entries/entries.ts";
import { settled } from "../../../support/manual-clock.ts";
import { NodeGroup } from "../../ownership/node-group.ts";
import { ack, offsetsOf, receive, restart, send, start, work } from "../core/keys/stage.ts";

const WITH_KEYS = [{ fair: true }, { keyConcurrencyMax: 5 }, { keyRateMax: 5 }, { ordered: true }];

test.each(WITH_KEYS)("a pause stops one key until its end, also after a crash, with %j", async (settings) => {
  using nodes = new NodeGroup();
  let node = await start(nodes, settings, "ab");
  await settled(node.queues.describe("jobs"));
  using scans = spyOn(EntryTable.prototype, "all");
  const untilMs = await settled(node.queues.pauseKey("jobs", "a", 10_000));
  expect(scans).not.toHaveBeenCalled();
  expect(await settled(node.queues.pauseKey("jobs", "a", 1))).toBe(untilMs);
  expect(await work(node)).toEqual([1]);
  node = await restart(nodes, node);
  const description = await settled(node.queues.describe("jobs"));
  expect(description).toMatchObject({ blocked: 1, pausedKeyCount: 1, pausedKeys: [{ key: "a", untilMs }] });
  expect(await work(node)).toEqual([]);
  const waiting = receive(node, { waitMs: 20_000 });
  await nodes.clock.advance(10_000);
  expect(offsetsOf(await settled(waiting))).toEqual([0]);
  expect(await settled(node.queues.describe("jobs"))).not.toHaveProperty("pausedKeyCount");
});

test.each(WITH_KEYS)("a length of 0 ends a pause permanently, with %j", async (settings) => {
  using nodes = new NodeGroup();
  let node = await start(nodes, settings, "");
  await settled(node.queues.pauseKey("jobs", "a", 3_600_000));
  await send(node, "a");
  const waiting = receive(node, { waitMs: 20_000 });
  await nodes.clock.advance(1000);
  expect(await settled(node.queues.pauseKey("jobs", "a", 0))).toBeNull();
  expect(offsetsOf(await settled(waiting))).toEqual([0]);
  node = await restart(nodes, node);
  expect(await settled(node.queues.keys("jobs", 20))).toMatchObject({ paused: [], pausedCount: 0 });
});

test("a pause overtakes a receive that is reading the key's job", async () => {
  using nodes = new NodeGroup();
  const node = await start(nodes, { keyRateMax: 5 }, "a");
  const { load } = Records.prototype;
  using _load = spyOn(Records.prototype, "load").mockImplementationOnce(async function (...values) {
    await node.queues.pauseKey("jobs", "a", 60_000);
    return load.apply(this, values);
  });
  expect(await work(node)).toEqual([]);
  expect(await settled(node.queues.describe("jobs"))).toMatchObject({ blocked: 1, leased: 0 });
});

test.each([
  [{ fair: true }, { fair: false }],
  [{ keyRateMax: 5 }, { keyRateMax: null }],
  [{ keyConcurrencyMax: 5 }, { keyConcurrencyMax: null }],
])("a queue that goes from %j to %j keeps its pauses, and refuses new ones", async (settings, change) => {
  using nodes = new NodeGroup();
  let node = await start(nodes, settings, "ab");
  await settled(node.queues.describe("jobs"));
  for (const key of ["a", "b"]) await settled(node.queues.pauseKey("jobs", key, 60_000));
  await settled(node.queues.update("jobs", change));
  await send(node, "abc");
  expect(await work(node)).toEqual([4]);
  await expect(settled(node.queues.pauseKey("jobs", "c", 1000))).rejects.toMatchObject({ code: "conflict" });
  await expect(settled(node.queues.keys("jobs", 20))).rejects.toMatchObject({ code: "conflict" });
  node = await restart(nodes, node);
  await send(node, "a");
  expect(await work(node)).toEqual([]);
  expect(await settled(node.queues.describe("jobs"))).toMatchObject({ blocked: 5, pausedKeyCount: 2 });
  expect(await settled(node.queues.pauseKey("jobs", "b", 0))).toBeNull();
  expect(await work(node)).toEqual([1, 3]);
  await nodes.clock.advance(60_000);
  expect(await work(node)).toEqual([0, 2, 5]);
});

test("a jump of the clock neither ends a pause nor reopens a key early", () => {
  const table = new EntryTable();
  table.limitKeyRates(1, 10_000);
  table.pauseKey(7, { untilMs: 5000, text: "a" });
  table.keyWindows.noteLease(8, 0);
  table.keyWindows.noteStored(8, 0);
  table.shiftTimers(60_000);
  const allowancesAt = (nowMs: number): number[] => {
    table.advance(nowMs, () => {});
    return [7, 8].map((key) => table.keyWindows.allowanceOf(key));
  };
  expect([64_999, 65_000, 70_250].map(allowancesAt)).toEqual([
    [0, 0],
    [1, 0],
    [1, 1],
  ]);
});

test.each([{ keyConcurrencyMax: 1 }, { ordered: true }])("the list has the largest backlogs first, with %j", async (settings) => {
  using nodes = new NodeGroup();
  const node = await start(nodes, settings, "abbbbccc---");
  const untilMs = await settled(node.queues.pauseKey("jobs", "c", 60_000));
  expect((await settled(node.queues.keys("jobs", 20))).backlogs.map(({ key }) => key)).toEqual(["b", "c", "a"]);
  await settled(receive(node));
  await send(node, "cc");
  expect(await settled(node.queues.keys("jobs", 2))).toEqual({
    backlogs: [
      { key: "c", waiting: 5, running: 0, pausedUntilMs: untilMs },
      { key: "b", waiting: 3, running: 1, pausedUntilMs: null },
    ],
    paused: [{ key: "c", untilMs }],
    pausedCount: 1,
    isComplete: true,
  });
});

test("the list says if the queue has not read its whole backlog", async () => {
  using nodes = new NodeGroup();
  const node = await start(nodes, { keyRateMax: 1 }, "a".repeat(12_000));
  expect(await settled(node.queues.keys("jobs", 1))).toMatchObject({ backlogs: [{ key: "a", waiting: 10_000 }], isComplete: false });
});

test.each([
  ["is not UTF-8", Buffer.from([0x61, 0xff])],
  ["is very long", Buffer.from("é".repeat(5000))],
  ["ends like a shortened one", Buffer.from("a\uFFFD#00000000000001")],
  ["begins with a byte order mark", Buffer.from("\uFEFFa")],
])("a key that %s can be paused by its listed text", async (_, key) => {
  using nodes = new NodeGroup();
  const node = await start(nodes, { fair: true }, "");
  await settled(node.queues.send("jobs", [{ key, headers: [], body: null }]));
  const [listed] = (await settled(node.queues.keys("jobs", 1))).backlogs;
  expect(listed.key.length).toBeLessThan(100);
  const untilMs = await settled(node.queues.pauseKey("jobs", listed.key, 60_000));
  expect((await settled(node.queues.keys("jobs", 1))).paused).toEqual([{ key: listed.key, untilMs }]);
  expect(await work(node)).toEqual([]);
});

test("a handler's key that looks like the listed text of another key is paused itself", async () => {
  using nodes = new NodeGroup();
  const node = await start(nodes, { fair: true }, "");
  const sendWith = (key: Uint8Array) => settled(node.queues.send("jobs", [{ key, headers: [], body: null }]));
  const binaryKey = Buffer.from([0x61, 0xff]);
  const text = textOfKey(binaryKey);
  await sendWith(Buffer.from(text));
  const running = await settled(receive(node));
  await settled(node.queues.pauseKey("jobs", text, 60_000));
  await ack(node, running);
  await sendWith(Buffer.from(text));
  await sendWith(binaryKey);
  expect(await work(node)).toEqual([2]);
  // Bytes always name their own key, although the text under which it is listed is in use.
  await settled(node.queues.pauseKey("jobs", binaryKey, 60_000));
  await sendWith(binaryKey);
  await settled(node.queues.pauseKey("jobs", text, 0));
  expect(await work(node)).toEqual([1]);
});

test("the highest scores are found in any order", () => {
  const highest = new Highest(3);
  for (let key = 1; key <= 100; key++) highest.offer(key, (key * 37) % 101);
  expect(highest.list().map(({ score }) => score)).toEqual([100, 99, 98]);
});
