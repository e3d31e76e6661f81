/** The removal of payloads: what leaves the store, and what never does. */
import { describe, expect, test } from "bun:test";
import { RESWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS } from "../../../src/services/payloads/sweeper.ts";
import { failure } from "../../support/faulty-store.ts";
import { HOUR_MS, outcomeOf, PayloadCluster, type PayloadNode } from "./payload-cluster.ts";

const TEST_MS_MAX = 120_000;

/** Lets every window end, and a round of sweeps run. */
async function sweepLater(cluster: PayloadCluster): Promise<void> {
  await cluster.skip(2 * HOUR_MS);
  await cluster.clock.advance(SWEEP_INTERVAL_MS);
}

function sweepLoopOf({ core }: PayloadNode) {
  return core.loops.find(({ name }) => name === "payload_sweep");
}

function it(name: string, run: (cluster: PayloadCluster, node: PayloadNode) => Promise<void>): void {
  test(
    name,
    async () => {
      await using cluster = new PayloadCluster();
      await run(cluster, await cluster.start());
    },
    TEST_MS_MAX,
  );
}

describe("a stream", () => {
  it("loses an abandoned upload only after its window, and then costs no more requests", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "live");
    await node.prepare("/s", "abandoned");
    await cluster.skip(HOUR_MS - 60_000);
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["abandoned", "live"]);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["live"]);
    expect(node.core.maintenance.sweeper.stats).toEqual({ deletedCount: 1, deletedBytes: 9, failureCount: 0, failingScopeCount: 0 });
    await cluster.start();
    cluster.store.takeCalls();
    await sweepLater(cluster);
    expect(cluster.store.calls.filter((call) => call.includes("payloads"))).toEqual([]);
  });

  it("keeps a payload that was appended in the next period, among many other records", async (cluster, node) => {
    await node.create("/s");
    const filler = Array.from({ length: 30 }, () => ({ body: "x".repeat(50_000) }));
    await node.appendBatch("/s", filler);
    await cluster.skip(HOUR_MS);
    const ticket = await node.prepare("/s", "late");
    await node.prepare("/s", "abandoned");
    await node.appendBatch("/s", filler);
    await cluster.skip(HOUR_MS - 60_000);
    expect(await outcomeOf(node.append("/s", ticket))).toBe("200");
    await node.core.engine.uploadNow();
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["late"]);
  });

  it("loses the payloads of trimmed records, unless another record refers to them", async (cluster, node) => {
    await node.create("/s");
    const twice = await node.prepare("/s", "twice");
    await node.append("/s", twice);
    await node.store("/s", "trimmed", "kept");
    await node.append("/s", twice);
    await sweepLater(cluster);
    await node.store("/s", "newer");
    await node.core.engine.uploadNow();
    await node.trim("/s", 2);
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["kept", "newer", "twice"]);
    await node.trim("/s", 4);
    await cluster.clock.advance(RESWEEP_INTERVAL_MS + SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["newer"]);
  });

  it("keeps the payloads of a compacted stream's survivors, and loses the superseded ones after each pass", async (cluster, node) => {
    const overwrite = async (key: string) => {
      await node.appendBatch("/s", [{ key, body: "small" }]);
      await node.core.engine.uploadNow();
      await cluster.clock.advance(3000);
    };
    await node.create("/s", { "pico-compact": "true" });
    await node.core.topics.setOptions("/s", { options: { compactMaxLagMs: 1 }, retention: {} });
    await node.store("/s", "first", "second", "third");
    await overwrite("first");
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["second", "third"]);
    await overwrite("second");
    await cluster.clock.advance(RESWEEP_INTERVAL_MS + SWEEP_INTERVAL_MS);
    expect([await cluster.stored(), await node.contents("/s")]).toEqual([["third"], ["third"]]);
  });

  it("does not keep a payload for a copy of its claim check", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "copied");
    await node.appendBatch("/s", await node.records("/s"));
    await node.trim("/s", 1);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual([]);
  });

  it("loses payloads by retention and by expiry", async (cluster, node) => {
    await node.create("/retained", { "pico-retention-ms": "60000" });
    await node.create("/expiring", { "pico-ttl": "60" });
    await node.store("/retained", "old");
    await node.store("/expiring", "expired");
    await cluster.clock.advance(180_000);
    expect(await cluster.stored()).toEqual(["old"]);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual([]);
  });

  it("is emptied when it is deleted, and again for a late upload before it is forgotten", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "deleted");
    const late = await node.reserve("/s", "late");
    await node.delete("/s");
    await node.create("/s");
    await node.store("/s", "namesake");
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["namesake"]);
    await node.upload(late, "late");
    expect([...node.core.metadata.view.payloadScopes()]).toHaveLength(2);
    await cluster.skip(HOUR_MS);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["namesake"]);
    expect([...node.core.metadata.view.payloadScopes()]).toHaveLength(1);
  });

  it("rejects a ticket of a closed period even if the clock has gone back", async (cluster, node) => {
    await node.create("/s");
    const ticket = await node.prepare("/s", "swept");
    cluster.store.refusal = () => "AccessDenied";
    await sweepLater(cluster);
    await cluster.skip(-2 * HOUR_MS);
    expect(await cluster.stored()).toEqual(["swept"]);
    expect(await outcomeOf(node.append("/s", ticket))).toBe("403 expired_ticket");
    expect(await node.records("/s")).toEqual([]);
  });

  it("is not swept before an append in flight is durable", async (cluster, node) => {
    await node.create("/s");
    const ticket = await node.prepare("/s", "in flight");
    const [sent, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    cluster.store.onCreate = (key) => {
      if (!key.includes("/wal/")) return;
      sent.resolve();
      return released.promise;
    };
    const appended = node.append("/s", ticket);
    await sent.promise;
    await cluster.skip(2 * HOUR_MS);
    const round = node.core.maintenance.sweeper.round().catch(() => {});
    await cluster.clock.advance(1000);
    expect(cluster.store.calls.some((call) => call.startsWith("list c/payloads/"))).toBe(true);
    released.resolve();
    await cluster.during(Promise.all([appended, round]));
    await sweepLater(cluster);
    expect(await node.contents("/s")).toEqual(["in flight"]);
  });
});

describe("a fork", () => {
  it("keeps the payloads that it shares after its source is trimmed and deleted, until it ends", async (cluster, node) => {
    await node.create("/source");
    await node.store("/source", "a", "b", "c");
    await node.fork("/fork", "/source", 2);
    await node.store("/fork", "own");
    await node.fork("/grandchild", "/fork", 1);
    await node.trim("/source", 3);
    await sweepLater(cluster);
    expect(await node.contents("/fork")).toEqual(["a", "b", "own"]);
    await node.delete("/source");
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["a", "b", "own"]);
    await node.delete("/fork");
    await cluster.clock.advance(RESWEEP_INTERVAL_MS + SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["a"]);
    expect(await node.contents("/grandchild")).toEqual(["a"]);
    await node.delete("/grandchild");
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual([]);
  });

  it("does not accept a ticket of its source", async (_, node) => {
    await node.create("/source");
    await node.fork("/fork", "/source", 0);
    expect(await outcomeOf(node.append("/fork", await node.prepare("/source", "x")))).toBe("403 foreign_ticket");
  });
});

describe("a topic", () => {
  const KEYS = ["a", "b", "c", "d", "e", "f", "g", "h"];

  it("keeps the payloads of sealed and active segments, and loses those of a removed one", async (cluster, node) => {
    await node.create("/t", { "pico-segments": "1..8" });
    await node.store("/t", "parent");
    const ticket = await node.prepare("/t", "across the split");
    await node.prepare("/t", "abandoned");
    await cluster.during(node.core.topics.reshape("/t", [0]));
    await node.append("/t", ticket);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["across the split", "parent"]);
    await node.trim("/t?segment=0", 1);
    await cluster.clock.advance(2 * SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["across the split"]);
    await cluster.during(node.delete("/t"));
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual([]);
  });

  it("keeps the payloads and tickets of the stream that it grew from", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "before");
    const ticket = await node.prepare("/s", "after");
    await cluster.during(fetch(`${node.url}/_streams/s`, { method: "PATCH", body: '{"partitions": 3}' }));
    expect(await outcomeOf(node.append("/s?partition=2", ticket))).toBe("200");
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["after", "before"]);
  });

  it("deletes nothing while an owner is unreachable, and keeps what is only in that owner's WAL", async (cluster, node) => {
    await cluster.start(2);
    await node.create("/t", { "pico-partitions": "4" });
    await cluster.clock.advance(2000);
    const records = await Promise.all(KEYS.map(async (key) => ({ key, payload: await node.prepare("/t", key) })));
    await node.appendBatch("/t", records);
    await node.prepare("/t", "unused");
    cluster.unreachable.add(2);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual([...KEYS, "unused"]);
    expect(sweepLoopOf(node)?.lastError).toContain("node 2 is unreachable");
    cluster.unreachable.clear();
    await cluster.clock.advance(3 * SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(KEYS);
  });
});

describe("a sweep", () => {
  it("reports a rejected delete, never counts it, and repeats it", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "locked");
    const [locked] = await cluster.payloadKeys();
    await node.store("/s", "free");
    cluster.store.refusal = (key) => (key === locked ? "AccessDenied" : null);
    await node.delete("/s");
    await cluster.skip(HOUR_MS);
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["locked"]);
    expect(node.core.maintenance.sweeper.stats).toMatchObject({ deletedCount: 1, deletedBytes: 4, failingScopeCount: 1 });
    expect(sweepLoopOf(node)?.lastError).toContain(`did not delete payload ${locked}: AccessDenied`);
    expect([...node.core.metadata.view.payloadScopes()]).toHaveLength(1);
    cluster.store.refusal = () => null;
    await cluster.clock.advance(3 * SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual([]);
    expect([...node.core.metadata.view.payloadScopes()]).toEqual([]);
  });

  it("deletes nothing during a GC hold", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "held");
    await node.core.metadata.propose({ type: "hold_removal", untilMs: cluster.clock.nowMs() + 3 * HOUR_MS }).outcome;
    await node.delete("/s");
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["held"]);
    await node.core.metadata.propose({ type: "hold_removal", untilMs: null }).outcome;
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual([]);
  });

  it("deletes nothing until its marker is stored", async (cluster, node) => {
    await node.create("/s");
    await node.store("/s", "unmarked");
    cluster.store.onCreate = (key) => (key.includes("/marker/") ? Promise.reject(failure()) : undefined);
    await node.delete("/s");
    await cluster.clock.advance(SWEEP_INTERVAL_MS);
    expect(await cluster.stored()).toEqual(["unmarked"]);
    expect(node.core.maintenance.sweeper.stats.failingScopeCount).toBe(1);
  });

  it("deletes nothing, and leaves the node running, if records cannot be read", async (cluster, first) => {
    await first.create("/s");
    await first.store("/s", "live");
    await first.prepare("/s", "unused");
    await first.core.engine.uploadNow();
    const node = await cluster.start();
    cluster.store.hides = (key) => key.includes("/data/");
    await sweepLater(cluster);
    expect(await cluster.stored()).toEqual(["live", "unused"]);
    expect(sweepLoopOf(node)?.lastError).toContain("cannot read the payload references of /s");
    expect(node.core.isReady).toBe(true);
  });
});
