/** What a scrub reports about payloads. */
import { expect, test } from "bun:test";
import type { ScrubReport } from "../../../src/engine/scrub/report.ts";
import { SWEEP_INTERVAL_MS } from "../../../src/services/payloads/sweeper.ts";
import { digestOf } from "../../support/payload-bytes.ts";
import { PayloadCluster, type PayloadNode } from "./payload-cluster.ts";

const TEST_MS_MAX = 120_000;

async function scrub(cluster: PayloadCluster, { core }: PayloadNode): Promise<ScrubReport> {
  const running = core.maintenance.scrubber.start({ verifies: true, deletesOrphans: true, minAgeMs: 0, by: "operator" });
  if (running === null) throw new Error("another scrub is running");
  const { error, report } = await cluster.during(running);
  expect(error).toBeNull();
  return report;
}

async function keyOf(cluster: PayloadCluster, content: string): Promise<string> {
  const { sha256 } = digestOf(Buffer.from(content));
  return (await cluster.payloadKeys()).find((key) => key.endsWith(sha256)) ?? "";
}

test(
  "payloads that are missing, truncated or changed are reported, unless no record needs them",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.create("/t", { "pico-partitions": "2" });
    await node.store("/s", "trimmed", "missing", "intact");
    await node.store("/t", "truncated", "changed");
    await node.prepare("/s", "not appended");
    await node.trim("/s", 1);
    const keys = await Promise.all(["trimmed", "missing", "truncated", "changed"].map((content) => keyOf(cluster, content)));
    const [, missing = "", truncated = "", changed = ""] = keys;
    await cluster.store.inner.delete(keys);
    await cluster.store.inner.create(truncated, Buffer.from("trunc"));
    await cluster.store.inner.create(changed, Buffer.from("CHANGED"));
    const report = await scrub(cluster, node);
    expect(report.missing.items).toEqual([{ key: missing, sizeBytes: 7 }]);
    expect(report.wrongSize.items).toEqual([{ key: truncated, expectedBytes: 9, foundBytes: 5 }]);
    expect(report.damaged.items).toEqual([{ key: changed, what: expect.stringContaining("SHA-256") }]);
    expect([report.verifiedCount - report.liveCount, report.orphans.count, report.unexplained.count]).toEqual([1, 0, 0]);
  },
  TEST_MS_MAX,
);

test(
  "a payload that is swept during the scrub is not missing",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "swept");
    const { store } = cluster;
    const size = store.size.bind(store);
    store.size = async (key) => {
      if (!key.includes("payloads")) return size(key);
      store.size = size;
      await node.delete("/s");
      await cluster.clock.advance(SWEEP_INTERVAL_MS);
      return size(key);
    };
    expect((await scrub(cluster, node)).hasCorruption).toBe(false);
    expect(await cluster.stored()).toEqual([]);
  },
  TEST_MS_MAX,
);

test(
  "a payload of a stream that the database does not know is reported and kept",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    const key = `c/payloads/999/00000001/${"1".repeat(32)}-${"0".repeat(64)}`;
    await cluster.store.inner.create(key, Buffer.from("foreign"));
    expect((await scrub(cluster, node)).unexplained.items).toMatchObject([{ key, reason: "unknown_payload" }]);
    expect(await cluster.stored()).toEqual(["foreign"]);
  },
  TEST_MS_MAX,
);
