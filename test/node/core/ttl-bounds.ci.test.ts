import { describe, expect, spyOn, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import {
  append,
  bodies,
  create,
  entryOf,
  NodeGroup,
  nameOf,
  ownerOf,
  preventHandOvers,
  startTransfer,
} from "../../services/ownership/node-group.ts";
import { codeOf } from "../../support/code-of.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { GatedWal } from "../../support/gated-wal.ts";
import { quiet, settled } from "../../support/manual-clock.ts";

/** Checks that the stream exists just before `earliestMs` and not at `latestMs`, in monotonic time, without renewing it. */
async function expectExpiry({ clock }: NodeGroup, node: NodeCore, name: string, earliestMs: number, latestMs = earliestMs): Promise<void> {
  const head = () => codeOf(() => settled(node.streams.head(name)));
  await clock.advance(earliestMs - 1 - clock.monotonicMs());
  expect(await head()).toBeNull();
  await clock.advance(latestMs - clock.monotonicMs());
  expect(await head()).toBe("not_found");
}

async function startPair(group: NodeGroup): Promise<[NodeCore, NodeCore]> {
  const first = await group.start(1);
  const second = await group.start(2);
  await group.until(
    "each node knows that the other takes streams",
    () => first.liveness.takesStreams(nameOf(second)) && second.liveness.takesStreams(nameOf(first)),
  );
  return [first, second];
}

/** Returns how long the move took. */
async function move(group: NodeGroup, name: string, from: NodeCore, to: NodeCore): Promise<number> {
  const startedMs = group.clock.monotonicMs();
  const { nodeId } = nameOf(to);
  await startTransfer(from, name, nodeId);
  await group.until("the stream has moved", () => ownerOf(to, name) === nodeId);
  return group.clock.monotonicMs() - startedMs;
}

/** The next command enters the log immediately, but time passes before any node learns of it. */
function delayNextInsert({ clock }: NodeGroup, delayMs: number): Disposable {
  const { insertBatch } = MemorySqlStore.prototype;
  return spyOn(MemorySqlStore.prototype, "insertBatch").mockImplementationOnce(async function (this: MemorySqlStore, insert) {
    const outcome = await insertBatch.call(this, insert);
    clock.stall(delayMs);
    return outcome;
  });
}

describe("a graceful stop", () => {
  test("keeps the deadline of a stream that was created, appended to or followed", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    for (const name of ["/created", "/appended", "/followed"]) await create(node, name, ["0"], 60n);
    await settled(node.streams.head("/followed"));
    const waiting = node.streams.wait(entryOf(node, "/followed").streamId, 1, 600_000, null);
    await group.clock.advance(20_000);
    await append(node, "/appended", "1");
    await group.clock.advance(30_000);
    await settled(node.stop());
    expect(await waiting).toBe("moved");
    await group.clock.advance(1000);
    const restarted = await group.start(1);
    await expectExpiry(group, restarted, "/created", 60_000);
    await expectExpiry(group, restarted, "/appended", 80_000);
    await expectExpiry(group, restarted, "/followed", 110_000);
  });

  test("keeps the deadline however often it is repeated, whether or not the stream is opened in between", async () => {
    using group = new NodeGroup();
    let node = await group.start(1);
    for (const name of ["/opened", "/untouched"]) await create(node, name, [], 60n);
    for (let restarts = 0; restarts < 5; restarts++) {
      await group.clock.advance(10_000);
      await settled(node.stop());
      node = await group.start(1);
      await settled(node.streams.head("/opened"));
    }
    await expectExpiry(group, node, "/opened", 60_000);
    await group.clock.advance(1500);
    expect(node.metadata.view.streamCount).toBe(0);
  });

  test("keeps the deadline on the node that takes the stream over", async () => {
    using group = new NodeGroup();
    const [first, second] = await startPair(group);
    const deadlineMs = group.clock.monotonicMs() + 60_000;
    await create(first, "/a", ["0"], 60n);
    await group.clock.advance(50_000);
    await settled(first.stop());
    await expectExpiry(group, second, "/a", deadlineMs);
  });

  test("expires no stream early if a crash interrupts it", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    const names = Array.from({ length: 300 }, (_, at) => `/${at}`);
    await Promise.all(names.map((name) => create(node, name, [], 60n)));
    await group.clock.advance(30_000);
    await Promise.all(names.map((name) => bodies(node, name)));
    node.metadata.onApplied((commands) => {
      if (commands.some(({ type }) => type === "release_stream")) node.abandon();
    });
    await codeOf(() => settled(node.stop()));
    const restarted = await group.start(1);
    expect(new Set(names.map((name) => ownerOf(restarted, name)))).toEqual(new Set([null, 1]));
    await group.clock.advance(59_900);
    expect(restarted.metadata.view.streamCount).toBe(names.length);
  });

  test("stops storing deadlines when that takes too long, and the remaining streams live one TTL from the stop", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    const names = Array.from({ length: 600 }, (_, at) => `/${at}`);
    await Promise.all(names.map((name) => create(node, name, [], 60n)));
    await group.clock.advance(30_000);
    node.metadata.onApplied((commands) => {
      if (commands.some(({ type }) => type === "release_stream")) group.clock.stall(3000);
    });
    const stopped = node.stop();
    while (group.clock.monotonicMs() < 33_000 && node.phase !== "stopped") await quiet();
    await group.until("the node has stopped", () => node.phase === "stopped");
    await stopped;
    const restarted = await group.start(1);
    await expectExpiry(group, restarted, "/0", 60_000);
    await expectExpiry(group, restarted, "/599", 93_000, 94_000);
  });

  test("stops storing deadlines in time for a short stop timeout", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await Promise.all(Array.from({ length: 600 }, (_, at) => create(node, `/${at}`, [], 60n)));
    node.metadata.onApplied((commands) => {
      if (commands.some(({ type }) => type === "release_stream")) group.clock.stall(1000);
    });
    const startedMs = group.clock.monotonicMs();
    await settled(node.stop(2000));
    expect(group.clock.monotonicMs() - startedMs).toBeLessThan(2000);
  });

  test("allows for a step of the database's clock that the node has not seen yet", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await create(node, "/a", [], 60n);
    group.clock.stepWall(86_400_000);
    await bodies(node, "/a");
    await settled(node.stop());
    await expectExpiry(group, await group.start(1), "/a", 60_000);
  });
});

describe("the preparation of a stop", () => {
  const times = { drainMs: 0, timeoutMs: 30_000 };

  test("releases the idle streams with their records and deadlines, and serves the others", async () => {
    using group = new NodeGroup();
    const [first, second] = await startPair(group);
    const deadlineMs = group.clock.monotonicMs() + 60_000;
    const idle = Array.from({ length: 300 }, (_, at) => `/${at}`);
    await Promise.all([...idle, "/busy", "/followed"].map((name) => create(first, name, ["0"], 60n)));
    await create(first, "/permanent", ["0"]);
    void first.streams.wait(entryOf(first, "/followed").streamId, 1, 600_000, null);
    await group.clock.advance(3000);
    await append(first, "/busy", "1");
    await settled(first.prepareStop(times));

    expect(new Set(idle.map((name) => ownerOf(first, name)))).toEqual(new Set([null]));
    expect(["/busy", "/followed", "/permanent"].map((name) => ownerOf(first, name))).toEqual([1, 1, 1]);
    await append(first, "/busy", "2");
    await append(first, "/0", "1");
    await create(first, "/new");
    await settled(first.stop());
    await group.clock.advance(1000);
    expect(await bodies(second, "/0")).toEqual(["0", "1"]);
    expect(await bodies(second, "/1")).toEqual(["0"]);
    await expectExpiry(group, second, "/299", deadlineMs);
  });

  test("keeps the balancer from refilling the node, and cancels a transfer to it", async () => {
    using group = new NodeGroup();
    const [first, second] = await startPair(group);
    await Promise.all(Array.from({ length: 40 }, (_, at) => create(second, `/${at}`)));
    await settled(first.prepareStop(times));
    await group.clock.advance(20_000);
    expect(first.balancer.stats.count + second.balancer.stats.count).toBe(0);
    await startTransfer(second, "/0", 1);
    await group.until("the transfer is cancelled", () => entryOf(second, "/0").transfer === null, 3000);
    expect(ownerOf(second, "/0")).toBe(2);
  });

  test("ends after the drain and a share of the timeout if the database hangs", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    await create(node, "/a", [], 60n);
    using _hang = spyOn(node.metadata, "readDatabaseClock").mockReturnValue(new Promise(() => {}));
    const prepared = node.prepareStop({ drainMs: 1000, timeoutMs: 2000 });
    await group.clock.advance(1500);
    expect(Bun.peek.status(prepared)).toBe("fulfilled");
  });
});

describe("a transfer", () => {
  test("delays expiry by no more than it took, however often it is repeated", async () => {
    using group = new NodeGroup();
    let [from, to] = await startPair(group);
    const deadlineMs = group.clock.monotonicMs() + 25_000;
    await create(from, "/a", ["0"], 25n);
    let unavailableMs = 0;
    for (let moves = 0; moves < 5; moves++) {
      await group.clock.advance(4000);
      unavailableMs += await move(group, "/a", from, to);
      [from, to] = [to, from];
    }
    await expectExpiry(group, from, "/a", deadlineMs, deadlineMs + unavailableMs);
  });

  test("to a node that has just started keeps the deadline", async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await create(first, "/a", ["0"], 25n);
    await group.clock.advance(20_000);
    const second = await group.start(2);
    const unavailableMs = await move(group, "/a", first, second);
    await expectExpiry(group, second, "/a", 25_000, 25_000 + unavailableMs);
  });

  test("uses none of the TTL while the database delays it", async () => {
    using group = new NodeGroup();
    const [first, second] = await startPair(group);
    await create(first, "/a", [], 10n);
    await group.clock.advance(9000);
    await startTransfer(first, "/a", 2);
    using _ = delayNextInsert(group, 1500);
    await group.until("the stream has moved", () => ownerOf(second, "/a") === 2);
    const movedMs = group.clock.monotonicMs();
    await expectExpiry(group, second, "/a", movedMs + 900, movedMs + 1000);
  });

  test("without a hand-over allows a whole TTL after the transfer's deadline", async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    preventHandOvers(first);
    await create(first, "/a", ["0"], 25n);
    await move(group, "/a", first, second);
    await expectExpiry(group, second, "/a", 55_000);
  });

  test("to a node that has just died leaves the stream a whole TTL after that node's recovery", async () => {
    using group = new NodeGroup();
    const [first, second] = await startPair(group);
    await create(first, "/a", ["0"], 3n);
    second.abandon();
    await startTransfer(first, "/a", 2);
    await group.until("the stream is handed over", () => ownerOf(first, "/a") === 2);
    await group.until("the stream is back", () => ownerOf(first, "/a") === 1);
    await group.clock.advance(2800);
    expect(await bodies(first, "/a")).toEqual(["0"]);
  });

  test("by the balancer leaves no idle stream alive long after its TTL", async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await Promise.all(Array.from({ length: 90 }, (_, at) => create(first, `/${at}`, [], 25n)));
    await group.start(2);
    await group.start(3);
    await group.clock.advance(24_900);
    expect(first.metadata.view.streamCount).toBe(90);
    expect(first.history.moves.map(({ toNodeId }) => toNodeId).sort()).toEqual([2, 3]);
    await group.clock.advance(2000);
    expect(first.metadata.view.streamCount).toBe(0);
  });
});

describe("a whole TTL follows the acknowledgement", () => {
  test("of an append that the store delayed for longer than the TTL", async () => {
    using group = new NodeGroup();
    const wal = new GatedWal(new ObjectWal(group.store, "c"));
    const node = await group.open(1, {}, wal);
    await settled(node.start(NO_ADDRESSES));
    await create(node, "/a", [], 2n);
    wal.hold();
    const appended = append(node, "/a", "0");
    await group.clock.advance(4000);
    wal.release();
    expect(await appended).toMatchObject({ kind: "appended" });
    await expectExpiry(group, node, "/a", 6000);
  });

  test("of a create that the database confirmed late", async () => {
    using group = new NodeGroup();
    const node = await group.start(1);
    using _ = delayNextInsert(group, 4000);
    await create(node, "/a", ["0"], 2n);
    await expectExpiry(group, node, "/a", 6000);
  });
});
