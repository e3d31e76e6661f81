import { expect, test } from "bun:test";
import { PostgresStore } from "../../../../src/io/sql/postgres/postgres-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { CONTRACT_IDENTITY } from "../sql-store-contract.ts";
import { clearDatabase, testPostgresConfig } from "./test-database.ts";

describeOnPostgres("presence", (server) => {
  const openStore = async (applicationName) => {
    const config = testPostgresConfig(server(), { applicationName });
    const store = new PostgresStore({ config, clock: systemClock, random: systemRandom });
    await store.open(CONTRACT_IDENTITY);
    return store;
  };

  test("is held while any connection of the process is left, and again after it reconnects", async () => {
    await clearDatabase(server());
    const admin = server().client();
    const observer = await openStore("observer");
    const watched = await openStore("watched");
    const isHeld = () => observer.presence.isHeld(watched.presence.key);
    const backends = () => admin`SELECT pid FROM pg_stat_activity WHERE application_name = 'watched'`;
    try {
      expect(watched.presence.key).not.toBe(observer.presence.key);
      // The heartbeat has a connection of its own.
      await watched.heartbeat({ registration: { nodeId: 1, nodeEpoch: 1 }, counter: 1, appliedIndex: 0, recovering: null, load: "{}" });
      const connections = await backends();
      expect(connections).toHaveLength(2);
      for (const { pid } of connections) {
        expect(await isHeld()).toBe(true);
        await admin`SELECT pg_terminate_backend(${pid}, 60000)`;
      }
      // A check leaves no lock behind, which would make the next one report the key as held.
      expect([await isHeld(), await isHeld()]).toEqual([false, false]);
      await eventually(async () => (await watched.nowMs().catch(() => null)) !== null);
      expect(await isHeld()).toBe(true);
    } finally {
      await Promise.all([watched.close(), observer.close(), admin.end()]);
    }
  });
});
