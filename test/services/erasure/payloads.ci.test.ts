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

test(
  "another key's recent payload holds up no request, even one that is served with a request that must wait",
  async () => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.store("/s", "ann", "bob");
    await node.prepare("/s", "abandoned");
    await node.appendBatch("/s", [
      { key: "eve", body: "e" },
      { key: "joe", body: "j" },
    ]);
    const requests = await Promise.all(["eve", "ann", "joe"].map((key) => erase(node.core, "/s", key)));
    await cluster.clock.advance(90_000);
    const milestones = () => requests.map(({ requestId }) => statusOf(node.core, "/s", requestId).milestone);
    expect(milestones()).toEqual(["gone", "started", "gone"]);

    // The second of these finds no record, but its key's payload is still there.
    requests.push(await erase(node.core, "/s", "eve"), await erase(node.core, "/s", "ann"));
    await cluster.clock.advance(90_000);
    expect(milestones().slice(3)).toEqual(["gone", "started"]);
    await cluster.skip(3 * HOUR_MS);
    expect(new Set(milestones())).toEqual(new Set(["gone"]));
    expect(await cluster.stored()).toEqual(["bob"]);
  },
  TEST_MS_MAX,
);

test(
  "a new node still waits for the payload of an erased record, whose ticket cannot bring it back afterwards",
  async () => {
    await using cluster = new PayloadCluster();
    const first = await cluster.start();
    await first.create("/s");
    const ticket = await first.prepare("/s", "ann");
    await first.append("/s", ticket, { "pico-key": "ann" });
    await erase(first.core, "/s", "ann");
    await cluster.clock.advance(5000);
    const node = await cluster.start();
    await cluster.clock.advance(90_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "started", stage: "payloads" });

    cluster.store.refusal = (key) => (key.includes("/payloads/") ? "AccessDenied" : null);
    await cluster.skip(3 * HOUR_MS);
    expect(statusOf(node.core, "/s")).toMatchObject({
      milestone: "started",
      isFailing: true,
      note: expect.stringContaining("AccessDenied"),
    });
    cluster.store.refusal = () => null;
    await cluster.clock.advance(31_000);
    expect(statusOf(node.core, "/s")).toMatchObject({ milestone: "gone", isFailing: false });
    expect((await node.append("/s", ticket)).ok).toBe(false);
    expect(await cluster.stored()).toEqual([]);
  },
  TEST_MS_MAX,
);

test.each([
  ["a record with a recent payload", "started", 2],
  ["only records without a payload", "gone", 1],
])(
  "after a trim of %s, an erasure gets as far as %s",
  async (_, milestone, trimmedCount) => {
    await using cluster = new PayloadCluster();
    const node = await cluster.start();
    await node.create("/s");
    await node.appendBatch("/s", [{ key: "eve", body: "e" }]);
    await node.store("/s", "ann", "bob");
    await node.trim("/s", trimmedCount);
    await cluster.during(node.core.engine.uploadNow());
    await erase(node.core, "/s", trimmedCount === 2 ? "ann" : "eve");
    await cluster.clock.advance(90_000);
    expect(statusOf(node.core, "/s").milestone).toBe(milestone);
  },
  TEST_MS_MAX,
);
