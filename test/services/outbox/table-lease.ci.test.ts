/** Two clusters with the same outbox. The tests set what the relays take for the database's time, so none depends on real time. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { LEASE_MS, LEASE_PATIENCE_MS, LEASE_RENEWAL_MS } from "../../../src/services/outbox/table-lease.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { numbered } from "./application.ts";
import { Stage, type SteppedRelay } from "./stage.ts";

setDefaultTimeout(120_000);

const START_US = 1_800_000_000_000_000;

function leasingRelay(stage: Stage, offsetMs = 0): SteppedRelay {
  const relay = stage.relay({ leaseMs: LEASE_MS });
  const startMs = relay.clock.monotonicMs();
  relay.onScan = (scan) => ({ ...scan, nowUs: START_US + (relay.clock.monotonicMs() - startMs + offsetMs) * 1000 });
  return relay;
}

async function epochOf({ application }: Stage): Promise<number> {
  const [state] = await application.sql`SELECT epoch::text FROM pico_outbox_state`;
  return Number(state?.epoch);
}

describeOnPostgres("the lease on the outbox's table", (server) => {
  test("a second cluster gets no row while the first works or idles, reports that, and takes over when it stops", async () => {
    await using production = await Stage.start(server());
    await using copy = await Stage.startFor(production.application);
    const active = leasingRelay(production);
    const rival = leasingRelay(copy);
    const bodies = numbered(5);
    await active.step();
    for (let second = 0; second < LEASE_PATIENCE_MS / 1000; second++) {
      await production.application.insert("/a", bodies.slice(second, second + 1));
      await rival.step();
      await active.step();
    }
    await expect(rival.step()).rejects.toMatchObject({
      message: expect.stringContaining("another cluster, or a restored copy of this one, is relaying"),
      details: { remedy: expect.stringContaining("without --outbox") },
    });
    expect([await production.bodies("/a"), await copy.bodies("/a")]).toEqual([bodies, []]);

    await production.application.insert("/a", ["later"]);
    await rival.clock.advance(LEASE_MS);
    await rival.step();
    expect(await copy.bodies("/a")).toEqual(["later"]);
  });

  test("an old epoch is taken over at once", async () => {
    await using stage = await Stage.start(server());
    await leasingRelay(stage).step();
    await stage.application.insert("/a", ["one"]);
    await leasingRelay(stage, LEASE_MS).step();
    expect(await stage.bodies("/a")).toEqual(["one"]);
  });

  test("an epoch in the future is respected while it changes, and taken over once it stops changing", async () => {
    await using stage = await Stage.start(server());
    await stage.application.sql`UPDATE pico_outbox_state SET epoch = ${START_US + 3600e6}`;
    await stage.application.insert("/a", ["one"]);
    const relay = leasingRelay(stage);
    for (let second = 0; second < 5; second++) {
      await stage.application.sql`UPDATE pico_outbox_state SET epoch = epoch + 1`;
      await relay.step();
    }
    expect(relay.appendSizes).toEqual([]);
    await relay.clock.advance(LEASE_MS);
    await relay.rounds.run();
    expect(await stage.bodies("/a")).toEqual(["one"]);
  });

  test("a relay does not wait for its own change whose response was lost", async () => {
    await using stage = await Stage.start(server());
    const relay = leasingRelay(stage);
    await stage.application.insert("/a", ["one"]);
    relay.afterChange = () => Promise.reject(new Error("the connection was reset"));
    await expect(relay.step()).rejects.toThrow("reset");
    relay.afterChange = async () => {};
    await relay.rounds.run();
    expect(relay.appendSizes).toEqual([1]);
  });

  test.each([
    ["a long idle pause", 0],
    ["a backlog that needs no further scan", 4500],
  ])("the epoch follows the database's time during %s", async (_what, rowCount) => {
    await using stage = await Stage.start(server());
    const relay = leasingRelay(stage);
    const withTime = relay.onScan;
    relay.onScan = (scan) => ({ ...withTime(scan), durationMs: 5000 });
    await stage.application.insert("/a", numbered(rowCount));
    for (let second = 1; second <= 4; second++) {
      expect(await relay.step()).toBeLessThanOrEqual(LEASE_RENEWAL_MS);
      expect(await epochOf(stage)).toBeGreaterThanOrEqual(START_US + second * 1e6);
    }
    expect(relay.scanCount).toBeLessThanOrEqual(2);
  });
});
