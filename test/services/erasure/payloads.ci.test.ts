import { expect, test } from "bun:test";
import { HOUR_MS, PayloadCluster } from "../payloads/payload-cluster.ts";
import { erase, statusOf } from "./stored-bytes.ts";

const TEST_MS_MAX = 120_000;

test(
  "an old payload is deleted at once, and a recent one when its ticket has expired",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann", "bob");
    await cluster.skip(3 * HOUR_MS);
    await node.store("/s", "eve");
    await erase(node.core, "/s", "ann", "eve");
    await cluster.clock.advance(5000);
    expect(await cluster.stored()).toEqual(["bob", "eve"]);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "started", note: expect.stringContaining("tickets") });

    await cluster.skip(2 * HOUR_MS);
    expect(statusOf(node.core, "/s").milestone).not.toBe("started");
    expect(await cluster.stored()).toEqual(["bob"]);
    expect(await node.contents("/s")).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);

test(
  "a payload that the store does not delete keeps the erasure failing, and a later upload does not hold it up",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann");
    await cluster.skip(3 * HOUR_MS);
    cluster.store.refusal = (key) => (key.includes("/payloads/") ? "AccessDenied" : null);
    await erase(node.core, "/s", "ann");
    await node.store("/s", "bob");
    await cluster.clock.advance(5000);
    expect(statusOf(node.core, "/s")).toMatchObject({ stage: "payloads", isFailing: true, note: expect.stringContaining("AccessDenied") });

    cluster.store.refusal = () => null;
    await cluster.clock.advance(31_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "unreadable", isFailing: false });
    expect(await cluster.stored()).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);
