import { expect, test } from "bun:test";
import { LARGE_SEGMENT_BYTES } from "../../../src/engine/wal/write-pacer.ts";
import { WalWriter } from "../../../src/engine/wal/writer.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryWal, OWNER, seededRandom } from "./wal-fixtures.ts";

/** A writer on a store whose writes take `store.writeMs`, after ten writes from which it has learned that. */
async function setUp(writeMs, options = {}, kind = "object") {
  const clock = new ManualClock();
  const store = Object.assign(new MemoryWal(16), { kind, writeMs, writes: 0 });
  store.beforeCreate = () => {
    store.writes += 1;
    return new Promise((resolve) => clock.schedule(store.writeMs, resolve));
  };
  const waiting = new Map();
  const fail = (error) => expect.unreachable(error.message);
  const onDurable = ({ number }) => {
    for (const resolve of waiting.get(number) ?? []) resolve();
  };
  const writer = new WalWriter({
    store,
    registration: OWNER,
    clock,
    random: seededRandom(1),
    onDurable,
    onFenced: fail,
    onFailed: fail,
    ...options,
  });
  const latencies = [];
  const append = (bytes = 10) => {
    const startedMs = clock.monotonicMs();
    const { number } = writer.append((out) => out.bytes(new Uint8Array(bytes))).segment;
    return new Promise((resolve) => waiting.set(number, [...(waiting.get(number) ?? []), resolve])).then(() => {
      latencies.push(Math.round(clock.monotonicMs() - startedMs));
    });
  };
  /** Appends at a fixed pace, whether or not earlier appends are acknowledged, and then waits for all of them. */
  const load = async (count, everyMs, bytes = 10) => {
    store.writes = 0;
    latencies.length = 0;
    for (let sent = 0; sent < count; sent++) {
      void append(bytes);
      await clock.advance(everyMs);
    }
    await clock.advance(2000);
    expect(latencies.length).toBe(count);
    return { writes: store.writes, worstMs: Math.max(...latencies) };
  };
  await load(10, 1000);
  return { clock, store, writer, latencies, append, load };
}

test("small appends to a slow bucket share one write per round trip", async () => {
  const { writes, worstMs } = await (await setUp(30)).load(500, 2);
  expect(writes).toBeLessThanOrEqual(1000 / 30 + 1);
  expect(worstMs).toBeLessThanOrEqual(65);
});

test("an append to an idle WAL waits for one write", async () => {
  expect(await (await setUp(30)).load(20, 40)).toEqual({ writes: 20, worstMs: 30 });
});

test.each([
  ["a fast bucket", 4, "object"],
  ["Postgres", 30, "postgres"],
  ["a local disk", 30, "local"],
])("appends to %s do not wait for each other", async (_, writeMs, kind) => {
  expect(await (await setUp(writeMs, {}, kind)).load(50, 3)).toEqual({ writes: 50, worstMs: writeMs });
});

test("large segments are written concurrently", async () => {
  expect(await (await setUp(30)).load(10, 5, 6 * LARGE_SEGMENT_BYTES)).toEqual({ writes: 10, worstMs: 30 });
});

test("each further concurrent write needs a larger segment", async () => {
  // The segments hold one, one, two and three appends.
  expect(await (await setUp(30)).load(7, 2, LARGE_SEGMENT_BYTES)).toMatchObject({ writes: 4 });
});

test("the next write starts once the previous one is overdue", async () => {
  const { clock, store, append } = await setUp(30);
  Object.assign(store, { writeMs: 500, writes: 0 });
  void append();
  await clock.advance(10);
  void append();
  await clock.advance(49);
  expect(store.writes).toBe(1);
  await clock.advance(1);
  expect(store.writes).toBe(2);
});

test("two clients that wait for their acknowledgements come to share each write", async () => {
  const { clock, latencies, append } = await setUp(30);
  const client = async () => {
    for (let count = 0; count < 10; count++) {
      await append();
      await new Promise((resolve) => clock.schedule(1, resolve));
    }
  };
  void client();
  await clock.advance(15);
  void client();
  await clock.advance(300);
  expect(latencies.slice(-6)).toEqual([30, 30, 30, 30, 30, 30]);
});

test("a budget bounds the writes, and with them the wait", async () => {
  const { writes, worstMs } = await (await setUp(30, { writesPerSecond: 4 })).load(1000, 10);
  expect(writes).toBeLessThanOrEqual(4 * 10 + 4);
  expect(worstMs).toBeLessThanOrEqual(250 + 30);
});

test("a budget costs nothing while the node is under it, even in a burst", async () => {
  const { load } = await setUp(30, { writesPerSecond: 4 });
  expect(await load(20, 250)).toEqual({ writes: 20, worstMs: 30 });
  expect(await load(4, 40)).toEqual({ writes: 4, worstMs: 30 });
});

test("full segments exceed the budget, and leave no debt", async () => {
  const { clock, latencies, append } = await setUp(30, { writesPerSecond: 1, segmentBytes: 1000 });
  latencies.length = 0;
  for (let count = 0; count < 10; count++) void append(1000);
  void append();
  await clock.advance(1030);
  expect(latencies).toEqual([...Array(10).fill(30), 1030]);
});

test("a stop writes the segment that waits for the budget, and leaves no timer", async () => {
  const { clock, writer, append } = await setUp(30, { writesPerSecond: 1 });
  void append();
  await clock.advance(40);
  void append();
  await clock.advance(1);
  const stopped = writer.stop();
  await clock.advance(30);
  await stopped;
  expect(clock.timerCount).toBe(0);
});
