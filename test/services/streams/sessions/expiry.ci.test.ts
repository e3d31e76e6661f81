import { describe, expect, spyOn, test } from "bun:test";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock, quiet, settled } from "../../../support/manual-clock.ts";
import { TestNode } from "../../../support/test-node.ts";

const TTL = { ttlSeconds: 10n };

async function startNode(): Promise<{ node: TestNode; clock: ManualClock }> {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock }).start(1));
  return { node, clock };
}

test("the background loops report their rounds, and a round that throws is counted and retried", async () => {
  const { node, clock } = await startNode();
  const loop = (name: string) => node.streams.loops.find((one) => one.name === name);
  await settled(node.create("/a", TTL));
  await clock.advance(10_000);
  expect(loop("session_sweep")).toMatchObject({ lastSuccessMs: 10_000, failures: 0 });
  expect(loop("expiry")).toMatchObject({ lastSuccessMs: 10_000, failures: 0, lastError: null });
  const read = spyOn(node.metadata, "databaseNowMs").mockImplementation(() => {
    throw new Error("no time");
  });
  await clock.advance(250);
  expect(loop("expiry")).toMatchObject({ lastSuccessMs: 10_000, lastFailureMs: 10_250, failures: 1, lastError: "no time" });
  read.mockRestore();
  await clock.advance(250);
  expect(loop("expiry")).toMatchObject({ lastSuccessMs: 10_500, failures: 1 });
  expect(node.metadata.view.streamByName("/a")).toBeNull();
});

describe("expiry of owned streams", () => {
  test("an untouched stream is deleted at its deadline, and a read extends the deadline", async () => {
    const { node, clock } = await startNode();
    await settled(node.create("/quiet", TTL));
    await settled(node.create("/read", TTL));
    await clock.advance(6_000);
    await node.streams.read({ name: "/read", from: "start", recordsMax: 0, bytesMax: 1 });
    await clock.advance(5_000);
    expect(node.metadata.view.streamByName("/quiet")).toBeNull();
    expect(node.metadata.view.streamByName("/read")).not.toBeNull();
    await clock.advance(6_000);
    expect(node.metadata.view.streamByName("/read")).toBeNull();
  });

  test("a live reader keeps its stream alive, even between the deadline and the next check of the heap", async () => {
    const { node, clock } = await startNode();
    const { info } = await settled(node.create("/a", TTL));
    const waiting = node.streams.wait(info.streamId, 0, 60_000, null);
    // The last touch comes just after a check of the heap, so the deadline falls between two checks.
    await clock.advance(10_000);
    node.metadata.databaseOffsetMs = 10_100;
    expect(await settled(Promise.resolve(node.streams.head("/a")))).toMatchObject({ name: "/a" });
    await settled(node.append("/a", "x"));
    expect(await settled(waiting)).toBe("data");
  });

  test("requests wait while an unused stream's expiry is in flight, even if the database's clock becomes unsteady", async () => {
    const { node, clock } = await startNode();
    await settled(node.create("/a", TTL));
    await settled(node.engine.uploadNow());
    const restarted = await settled(node.restart());
    await clock.advance(9_000);
    restarted.metadata.hold();
    // The end of the first incarnation extended the deadline to 10 s after that end.
    await clock.advance(2_000);
    expect(restarted.metadata.heldCount).toBe(1);
    restarted.metadata.isDatabaseClockSteady = false;
    const append = restarted.append("/a", "acknowledged");
    let isAcked = false;
    append.then(
      () => {
        isAcked = true;
      },
      () => {},
    );
    for (let i = 0; i < 50; i++) await quiet();
    expect(isAcked).toBe(false);
    restarted.metadata.release();
    expect(await codeOf(() => settled(append))).toBe("not_found");
    expect(restarted.metadata.view.streamByName("/a")).toBeNull();
  });

  test("after two crashes a stream is served until one TTL after the last incarnation ended", async () => {
    const { node, clock } = await startNode();
    await settled(node.create("/a", TTL));
    await clock.advance(5_000);
    const second = await settled(node.restart());
    await clock.advance(8_000);
    const third = await settled(second.restart());
    // More than a TTL after the first incarnation ended, but less than one after the second did.
    await clock.advance(4_000);
    expect(await settled(Promise.resolve(third.streams.head("/a")))).toMatchObject({ name: "/a" });
    await clock.advance(7_000);
    expect(third.metadata.view.streamByName("/a")).toBeNull();
  });

  test("a stream that is due only by this node's estimate is still served, because the database's time decides", async () => {
    const { node, clock } = await startNode();
    await clock.advance(10_000);
    await settled(node.create("/a", TTL));
    node.metadata.databaseOffsetMs = 20_000;
    const before = node.metadata.view.appliedIndex;
    expect(await settled(node.append("/a", "x"))).toMatchObject({ startOffset: 0 });
    expect(node.metadata.view.appliedIndex - before).toBe(1);
  });

  test("after the database's clock steps, an open stream is still served and listed, and a release stores the new deadline", async () => {
    const { node, clock } = await startNode();
    const ids = new Map<string, number>();
    for (const name of ["/asked", "/listed", "/released"]) {
      ids.set(name, (await settled(node.create(name, TTL))).info.streamId);
      await settled(node.append(name, "x"));
    }
    clock.stepWall(86_400_000);
    node.metadata.databaseSteppedAtMs = clock.nowMs();
    const before = node.metadata.view.appliedIndex;
    expect(await settled(Promise.resolve(node.streams.head("/asked")))).toMatchObject({ nextOffset: 1 });
    const { items } = await settled(Promise.resolve(node.streams.list({ prefix: "/", after: null, limit: 10 })));
    expect(items.map(({ name }) => name)).toEqual(["/asked", "/listed", "/released"]);
    expect(node.metadata.view.appliedIndex).toBe(before);
    await settled(node.streams.release([ids.get("/released") ?? 0]));
    expect(node.metadata.view.streamByName("/released")).toMatchObject({
      owner: null,
      deadlineMs: node.metadata.databaseSteppedAtMs + 10_000,
    });
    await clock.advance(9_000);
    expect(node.metadata.view.streamByName("/listed")).not.toBeNull();
    await clock.advance(1_500);
    expect(node.metadata.view.streamByName("/listed")).toBeNull();
  });

  test("any number of streams that expire together are deleted soon after their deadline", async () => {
    const { node, clock } = await startNode();
    await settled(Promise.all(Array.from({ length: 10_000 }, (_, i) => node.create(`/${i}`, TTL))));
    await clock.advance(10_000);
    // The rest needs only event loop turns, not time.
    await clock.advance(250);
    for (let turns = 0; turns < 200; turns++) await quiet();
    expect([...node.metadata.view.streams()].filter(({ isDeleted }) => !isDeleted)).toHaveLength(0);
  });

  test("deleted streams with long TTLs do not accumulate in the heap", async () => {
    const { node } = await startNode();
    for (let i = 0; i < 3000; i++) {
      await settled(node.create("/a", { ttlSeconds: 1_000_000n }));
      await settled(node.streams.delete("/a"));
    }
    expect(node.streams.watchedCount).toBeLessThan(2000);
  });
});
