import { expect, test } from "bun:test";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import { sleep } from "../../src/lib/clock.ts";
import { MIB } from "../../src/lib/units.ts";
import { codeOf } from "../support/code-of.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { TestNode } from "../support/test-node.ts";

/** Data objects take a second for each 10,000 bytes. */
async function startOnSlowStore() {
  const clock = new ManualClock();
  const store = new MemoryObjectStore(clock);
  const create = store.create.bind(store);
  store.create = async (key, bytes) => {
    if (key.includes("/data/")) await sleep(clock, bytes.length / 10);
    return create(key, bytes);
  };
  const node = await settled(new TestNode({ clock, store, settings: { backlogBytesMax: 400_000, uploadBytes: 80_000 } }).start(1));
  await settled(node.create("/a"));
  /** Returns how many appends of 10,000 bytes were accepted. */
  const flood = async (name: string, countMax = 100): Promise<number> => {
    const records = () => [{ key: null, headers: [], body: crypto.getRandomValues(new Uint8Array(10_000)) }];
    let count = 0;
    while (count < countMax && (await settled(codeOf(() => node.append(name, "", { records: records() })))) === null) count += 1;
    return count;
  };
  return { clock, node, flood };
}

test("a full backlog has a bounded reserve for hidden streams, even after a huge append", async () => {
  const { node, flood } = await startOnSlowStore();
  await settled(node.create("queue jobs"));
  await settled(node.append("/a", "x".repeat(800_000)));
  expect(await flood("/a")).toBe(0);
  expect(await flood("queue jobs")).toBeWithin(3, 6);
});

test("a slow upload frees the backlog in parts", async () => {
  const { clock, flood } = await startOnSlowStore();
  await flood("/a", 8);
  await clock.advance(6000);
  await flood("/a");
  for (let part = 0; part < 3; part++) {
    await clock.advance(11_000);
    expect(await flood("/a")).toBeGreaterThan(0);
  }
});

test("a bucket that moves half a MiB a second per request does not stall the WAL", async () => {
  const clock = new ManualClock();
  const store = new MemoryObjectStore(clock);
  const node = await settled(new TestNode({ clock, store }).start(1));
  await settled(node.create("/a"));
  const create = store.create.bind(store);
  store.create = (key, bytes) => sleep(clock, (2000 * bytes.length) / MIB).then(() => create(key, bytes));
  for (const count of [1, 8]) {
    const codes = Promise.all(Array.from({ length: count }, () => codeOf(() => node.append("/a", "x".repeat(MIB)))));
    for (let second = 0; second < 20; second++) await clock.advance(1000);
    expect(await codes).toEqual(Array(count).fill(null));
  }
});
