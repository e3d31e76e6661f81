import { describe, expect, test } from "bun:test";
import { PRODUCER_ID_BYTES_MAX, PRODUCER_IDLE_MS, PRODUCER_RETRY_MS, PRODUCER_SLOTS_MIN } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { SESSION_IDLE_MS } from "../../../../src/services/streams/sessions/session-table.ts";
import { codeOf } from "../../../support/code-of.ts";
import { gate } from "../../../support/gated-wal.ts";
import { ManualClock, quiet, settled } from "../../../support/manual-clock.ts";
import { TestNode } from "../../../support/test-node.ts";

const stamp = (producerId: string, seq: bigint) => ({ producer: { producerId, producerEpoch: 0n, seq } });

/** The node gives no stream additional slots. */
const NO_ROOM = { budgets: { ...AMPLE_BUDGETS, producersBytesMax: 0 } };

/** Creates a stream that is at its producer limit, with ids from `p0` up. */
async function fullStream(node: TestNode): Promise<void> {
  await settled(node.create("/a"));
  const appends = Array.from({ length: PRODUCER_SLOTS_MIN }, (_, i) => node.append("/a", String(i), stamp(`p${i}`, 0n)));
  await settled(Promise.all(appends));
}

describe("producers of a stream", () => {
  test("a producer over the limit gets capacity_exceeded, even after an upload and a restart, while known ones continue", async () => {
    const clock = new ManualClock();
    let node = await settled(new TestNode({ clock, settings: NO_ROOM }).start(1));
    await fullStream(node);
    for (let restarts = 0; restarts < 3; restarts++) {
      expect(await codeOf(() => settled(node.append("/a", "one too many", stamp("late", 0n))))).toBe("capacity_exceeded");
      expect(await settled(node.append("/a", "again", stamp("p0", 0n)))).toMatchObject({ kind: "duplicate" });
      expect(await settled(node.append("/a", "next", stamp("p1", BigInt(restarts + 1))))).toMatchObject({ kind: "appended" });
      expect(await settled(node.streams.head("/a"))).toMatchObject({ nextOffset: PRODUCER_SLOTS_MIN + restarts + 1 });
      if (restarts === 0) await settled(node.engine.uploadNow());
      node = await settled(node.restart());
    }
  });

  test("at the limit, a new producer replaces one that can no longer be retrying", async () => {
    const clock = new ManualClock();
    const node = await settled(new TestNode({ clock, settings: NO_ROOM }).start(1));
    await fullStream(node);
    clock.stepWall(PRODUCER_RETRY_MS - 1);
    await settled(node.append("/a", "kept busy", stamp("p0", 1n)));
    expect(await codeOf(() => settled(node.append("/a", "too early", stamp("late", 0n))))).toBe("capacity_exceeded");
    clock.stepWall(1);
    expect(await settled(node.append("/a", "in time", stamp("late", 0n)))).toMatchObject({ kind: "appended" });
    expect(await settled(node.append("/a", "kept busy", stamp("p0", 1n)))).toMatchObject({ kind: "duplicate" });
  });

  test("one-off ids are forgotten before a quiet service and an import, also when the WAL is replayed", async () => {
    const clock = new ManualClock();
    let node = await settled(new TestNode({ clock, settings: NO_ROOM }).start(1));
    await settled(node.create("/a"));
    await settled(node.append("/a", "file", stamp("pico-import-1", 0n)));
    for (let seq = 0n; seq < 50n; seq++) await settled(node.append("/a", "event", stamp("service", seq)));
    clock.stepWall(6 * PRODUCER_RETRY_MS);
    await settled(Promise.all(Array.from({ length: PRODUCER_SLOTS_MIN - 2 }, (_, i) => node.append("/a", "x", stamp(`p${i}`, 0n)))));
    clock.stepWall(PRODUCER_RETRY_MS);
    for (const id of ["first", "second"]) await settled(node.append("/a", "new", stamp(id, 0n)));
    node = await settled(node.restart());
    expect(await settled(node.append("/a", "file", stamp("pico-import-1", 0n)))).toMatchObject({ kind: "duplicate" });
    expect(await settled(node.append("/a", "event", stamp("service", 50n)))).toMatchObject({ kind: "appended" });
    expect(await settled(node.append("/a", "new", stamp("first", 0n)))).toMatchObject({ kind: "duplicate" });
    expect(await codeOf(() => settled(node.append("/a", "x", stamp("p1", 1n))))).toBe("bad_request");
    expect(await settled(node.append("/a", "x", stamp("p2", 1n)))).toMatchObject({ kind: "appended" });
  });

  test("long ids reach the limit sooner, so the first append after an upload, which carries all of them, stays below 1 MiB", async () => {
    const clock = new ManualClock();
    const node = await settled(new TestNode({ clock, settings: NO_ROOM }).start(1));
    await settled(node.create("/a"));
    const longId = (i: number) => `${i}`.padEnd(PRODUCER_ID_BYTES_MAX, "x");
    const taken = Math.floor(PRODUCER_SLOTS_MIN / 16);
    await settled(Promise.all(Array.from({ length: taken }, (_, i) => node.append("/a", "x", stamp(longId(i), 0n)))));
    expect(await codeOf(() => settled(node.append("/a", "one too many", stamp(longId(taken), 0n))))).toBe("capacity_exceeded");
    await settled(node.engine.uploadNow());
    expect(await settled(node.append("/a", "again", stamp(longId(0), 0n)))).toMatchObject({ kind: "duplicate" });
    await settled(node.append("/a", "x"));
    expect(node.engine.backlogBytes).toBeGreaterThan(taken * PRODUCER_ID_BYTES_MAX);
    expect(node.engine.backlogBytes).toBeLessThan(MIB);
  });

  test("idle times and record timestamps follow the database's clock, even if the owner's is a year off", async () => {
    const clock = new ManualClock();
    const node = await settled(new TestNode({ clock, settings: NO_ROOM }).start(1));
    await fullStream(node);
    node.clockOffsetMs = PRODUCER_IDLE_MS * 52;
    expect(await codeOf(() => settled(node.append("/a", "too early", stamp("late", 0n))))).toBe("capacity_exceeded");
    expect(await settled(node.append("/a", "next", stamp("p0", 1n)))).toMatchObject({ timestampMs: clock.nowMs() });
  });

  test.each(["trim", "idle session", "upload", "restart", "all of it"])("an idle producer keeps its state after: %s", async (what) => {
    const clock = new ManualClock();
    let node = await settled(new TestNode({ clock }).start(1));
    await settled(node.create("/a"));
    await settled(node.append("/a", "0", stamp("quiet", 0n)));
    await settled(node.append("/a", "1", stamp("quiet", 1n)));
    const isAll = what === "all of it";
    if (isAll || what === "trim") expect(await settled(node.streams.trim("/a", 2n))).toEqual({ startOffset: 2 });
    if (isAll || what === "upload" || what === "idle session") await settled(node.engine.uploadNow());
    if (isAll || what === "idle session") {
      await clock.advance(SESSION_IDLE_MS * 2);
      expect(node.streams.sessionCount).toBe(0);
    }
    if (isAll || what === "restart") node = await settled(node.restart());
    clock.stepWall(PRODUCER_IDLE_MS * 10);
    expect(await settled(node.append("/a", "1", stamp("quiet", 1n)))).toMatchObject({
      kind: "duplicate",
      nextOffset: 2,
      producerSeq: 1n,
    });
    expect(await codeOf(() => settled(node.append("/a", "3", stamp("quiet", 3n))))).toBe("sequence_gap");
    expect(await settled(node.append("/a", "2", stamp("quiet", 2n)))).toMatchObject({ kind: "appended", startOffset: 2 });
  });
});

describe("a duplicate of an append that is not durable yet", () => {
  /** Sequence 0 is durable; 1, its copy and 2 wait for the WAL. */
  async function startHeld() {
    const { wal, gated } = gate();
    const node = await new TestNode({ wal }).start(1);
    await node.create("/a");
    await node.append("/a", "0", stamp("p", 0n));
    gated().hold();
    const results: string[] = [];
    const send = (what: string, seq: bigint) =>
      node.append("/a", what, stamp("p", seq)).then(
        ({ kind, nextOffset }) => results.push(`${what}: ${kind}, ${nextOffset}`),
        (error: { code: string }) => results.push(`${what}: ${error.code}`),
      );
    const sent = [send("original", 1n), send("copy", 1n), send("next", 2n), send("old copy", 0n)];
    for (let turns = 0; turns < 50; turns++) await quiet();
    return { node, gated, results, all: Promise.all(sent) };
  }

  test("is not acknowledged before the original is durable, and later appends are neither acknowledged nor visible", async () => {
    const { node, gated, results, all } = await startHeld();
    expect(results).toEqual([]);
    expect(await node.bodies("/a")).toEqual(["0"]);
    gated().release();
    await all;
    expect(results.toSorted()).toEqual(["copy: duplicate, 3", "next: appended, 3", "old copy: duplicate, 3", "original: appended, 2"]);
    expect(await node.bodies("/a")).toEqual(["0", "original", "next"]);
  });

  test("fails if the original fails, and a retry after a restart is a new append", async () => {
    const { node, gated, results, all } = await startHeld();
    gated().failure = new RangeError("the disk is gone");
    gated().release();
    await all;
    expect(results.toSorted()).toEqual(["copy: durability", "next: durability", "old copy: durability", "original: durability"]);
    const next = await node.restart();
    expect(await next.append("/a", "retry", stamp("p", 1n))).toMatchObject({ kind: "appended", startOffset: 1 });
    expect(await next.bodies("/a")).toEqual(["0", "retry"]);
  });
});
