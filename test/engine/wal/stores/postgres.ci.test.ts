import { expect, test } from "bun:test";
import { startPostgres } from "../../../../scripts/postgres.ts";
import { formatRegistration, type RegistrationName } from "../../../../src/domain/identity/registration.ts";
import { isSameWal } from "../../../../src/domain/identity/wal-identity.ts";
import { PostgresWal } from "../../../../src/engine/wal/stores/postgres.ts";
import type { PostgresConfig } from "../../../../src/io/sql/postgres/config.ts";
import { POSTGRES_CHUNK_BYTES, POSTGRES_SMALL_SEGMENT_BYTES, PostgresSegmentTable } from "../../../../src/io/sql/postgres/segment-table.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { blocksTouched, clearDatabase, testPostgresConfig } from "../../../io/sql/postgres/test-database.ts";
import { startThrottledProxy } from "../../../io/sql/postgres/wire.ts";
import { eventually } from "../../../support/eventually.ts";
import { HastyClock } from "../../../support/hasty-clock.ts";
import { describeOnPostgres, setStandbys } from "../../../support/postgres.ts";
import { codeOf, OWNER, segmentBytes, tombstoneBytes } from "../wal-fixtures.ts";
import { describeWalStore } from "./wal-store-contract.ts";

describeOnPostgres("WAL in Postgres", (server) => {
  /** The server of these tests runs with `fsync = off`. */
  async function open(clusterId = "test", changes: Partial<PostgresConfig> = {}, isUnsafeAllowed = true): Promise<PostgresWal> {
    const table = new PostgresSegmentTable({
      config: testPostgresConfig(server(), changes),
      clusterId,
      clock: systemClock,
      isUnsafeAllowed,
    });
    await table.open();
    return new PostgresWal(table, clusterId, 4);
  }

  describeWalStore(
    "WAL in a table of Postgres",
    async () => {
      await clearDatabase(server());
      return { open, dispose: async () => {} };
    },
    64 * 1024,
  );

  test("if an owner and a successor race for a number, one wins and both read the winner's bytes", async () => {
    await clearDatabase(server());
    const [owner, successor] = [await open(), await open()];
    for (let number = 1; number <= 50; number++) {
      const [segment, tombstone] = [segmentBytes(number, "body"), tombstoneBytes(number)];
      const outcomes = await Promise.all([owner.create(OWNER, number, segment), successor.create(OWNER, number, tombstone)]);
      expect(outcomes.toSorted()).toEqual(["created", "exists"]);
      const winner = outcomes[0] === "created" ? segment : tombstone;
      for (const reader of [owner, successor]) expect(await reader.read(OWNER, number)).toEqual(winner);
    }
    await Promise.all([owner.close(), successor.close()]);
  });

  test("a range leaves out large segments, and is no larger than a chunk", async () => {
    await clearDatabase(server());
    const wal = await open();
    const fitting = POSTGRES_CHUNK_BYTES / POSTGRES_SMALL_SEGMENT_BYTES;
    await wal.create(OWNER, 1, systemRandom.bytes(POSTGRES_SMALL_SEGMENT_BYTES + 1));
    const small = Array.from({ length: fitting + 2 }, (_, at) => at + 2);
    for (const number of small) await wal.create(OWNER, number, systemRandom.bytes(POSTGRES_SMALL_SEGMENT_BYTES));
    const numbersIn = async (first: number, last: number) => (await wal.readSmall(OWNER, first, last)).map(({ number }) => number);
    expect(await numbersIn(1, 100)).toEqual(small.slice(0, fitting));
    expect(await numbersIn(fitting + 2, 100)).toEqual(small.slice(fitting));
    expect(await numbersIn(1, 1)).toEqual([]);
    await wal.close();
  });

  test("clusters that share a database are isolated", async () => {
    await clearDatabase(server());
    const [one, other] = [await open("one"), await open("other")];
    await one.create(OWNER, 1, segmentBytes(1, "one"));
    expect(await other.registrations()).toEqual([]);
    expect(await other.create(OWNER, 1, segmentBytes(1, "other"))).toBe("created");
    expect(await one.read(OWNER, 1)).toEqual(segmentBytes(1, "one"));
    await Promise.all([one.close(), other.close()]);
  });

  test("a database without an identity gets one per cluster, and older registrations are matched by URL", async () => {
    await clearDatabase(server());
    const wals = [await open(), await open("test", { hosts: [{ host: "localhost", port: server().port }] }), await open("other")] as const;
    await wals[0].create(OWNER, 1, segmentBytes(1, "one"));
    const admin = server().client();
    await admin`DROP TABLE pico.wal_identities`;
    await admin.end();
    await Promise.all(wals.map((wal) => wal.prepare()));
    const sharing = (registered: string) => wals.map(({ description }) => isSameWal(registered, description));
    // The same identity under another host name may be a copy.
    expect(sharing(wals[0].description)).toEqual([true, false, false]);
    expect(sharing(`postgres://127.0.0.1:${server().port}/${testPostgresConfig(server()).database}, cluster test`)).toEqual([
      true,
      false,
      false,
    ]);
    expect(await wals[1].list(OWNER, 0)).toEqual([1]);
    await Promise.all(wals.map((wal) => wal.close()));
  });

  test("trim deletes many segments, and none during a GC hold", async () => {
    await clearDatabase(server());
    const wal = await open();
    const numbers = Array.from({ length: 250 }, (_, at) => at + 1);
    await Promise.all(numbers.map((number) => wal.create(OWNER, number, segmentBytes(number, "body"))));
    expect(await wal.trim(OWNER, 240, async () => false)).toHaveLength(1);
    expect(await wal.list(OWNER, 0)).toHaveLength(250);
    expect(await wal.trim(OWNER, 240)).toEqual([]);
    expect(await wal.list(OWNER, 0)).toEqual(numbers.slice(240));
    await wal.close();
  });

  test("a long-running transaction does not make trims touch more blocks", async () => {
    await clearDatabase(server());
    const wal = await open();
    const [admin, other] = [server().client(), server().client()];
    await other`BEGIN`;
    await other`DECLARE kept CURSOR FOR SELECT 1`;
    const [count, trims] = [5000, 50];
    await admin`INSERT INTO pico.wal_segments (cluster_id, node_id, node_epoch, number, is_tombstone, bytes)
      SELECT 'test', ${OWNER.nodeId}, ${OWNER.nodeEpoch}, g, false, '' FROM generate_series(1, ${count}::bigint) AS g`;
    expect(await wal.trim(OWNER, count - trims)).toEqual([]);
    await wal.close();
    const blocksBefore = await blocksTouched(admin);
    const later = await open();
    for (let left = trims - 1; left >= 0; left--) expect(await later.trim(OWNER, count - left)).toEqual([]);
    expect(await later.list(OWNER, 0)).toEqual([]);
    await later.close();
    expect(((await blocksTouched(admin)) - blocksBefore) / trims).toBeLessThan(80);
    await Promise.all([admin.end(), other.end()]);
  }, 180_000);

  test("listing registrations touches few blocks, however many segments they have", async () => {
    await clearDatabase(server());
    const wal = await open();
    const admin = server().client();
    // The last incarnations of the first and last nodes have only a tombstone left.
    const [nodes, count] = [5, 3000];
    await admin`INSERT INTO pico.wal_segments (cluster_id, node_id, node_epoch, number, is_tombstone, bytes)
      SELECT cluster, node, node * 10 + epoch, number, node IN (1, ${nodes}) AND epoch = 2, ''
      FROM unnest(ARRAY['before', 'test', 'under']) AS cluster, generate_series(1, ${nodes}::integer) AS node, generate_series(1, 2) AS epoch,
        generate_series(1, CASE WHEN node IN (1, ${nodes}) AND epoch = 2 THEN 1 WHEN cluster = 'test' THEN ${count}::integer ELSE 1 END) AS number`;
    await wal.close();
    const blocksBefore = await blocksTouched(admin);
    const later = await open();
    const named = (registrations: readonly RegistrationName[]) => registrations.map(formatRegistration).toSorted();
    const all = ["1@11", "1@12", "2@21", "2@22", "3@31", "3@32", "4@41", "4@42", "5@51", "5@52"];
    expect(named(await later.registrations())).toEqual(all);
    expect(named(await later.registrationsWithSegments())).toEqual(all.filter((name) => name !== "1@12" && name !== "5@52"));
    await later.close();
    expect((await blocksTouched(admin)) - blocksBefore).toBeLessThan(250);
    await admin.end();
  }, 180_000);

  test("trim deletes large segments in size-limited batches, and an oversized one alone", async () => {
    await clearDatabase(server());
    const wal = await open();
    const table = new PostgresSegmentTable({
      config: testPostgresConfig(server()),
      clusterId: "test",
      clock: systemClock,
      isUnsafeAllowed: true,
    });
    const admin = server().client();
    for (const [at, mib] of [33, 16, 16, 1, 1].entries()) {
      await admin`INSERT INTO pico.wal_segments (cluster_id, node_id, node_epoch, number, is_tombstone, bytes)
        VALUES ('test', ${OWNER.nodeId}, ${OWNER.nodeEpoch}, ${at + 1}, false, convert_to(repeat('x', ${mib} * 1048576), 'UTF8'))`;
    }
    let above = 0;
    for (const left of [[2, 3, 4, 5], [4, 5], [5]]) {
      above = (await table.trimChunk(OWNER, above, 4)) ?? 0;
      expect(above).toBe((left[0] ?? 0) - 1);
      expect(await wal.list(OWNER, 0)).toEqual(left);
    }
    expect(await table.trimChunk(OWNER, 4, 4)).toBeNull();
    expect(await wal.trim(OWNER, 5)).toEqual([]);
    expect(await wal.list(OWNER, 0)).toEqual([]);
    await Promise.all([admin.end(), table.close(), wal.close()]);
  }, 180_000);

  test("a large segment is created over a slow connection that exceeds the normal query timeout", async () => {
    await clearDatabase(server());
    const wal = await open();
    const wire = await startThrottledProxy(server().port, 1.2 * MIB);
    const place = testPostgresConfig(server(), { hosts: [{ host: "127.0.0.1", port: wire.port }] });
    const slow = new PostgresSegmentTable({ config: place, clusterId: "test", clock: systemClock, isUnsafeAllowed: true });
    try {
      // 13 MiB on the wire, over a connection that has not prepared the statement.
      const bytes = systemRandom.bytes(6.5 * MIB);
      expect(await slow.create(OWNER, 1, bytes, false)).toBe(true);
      expect(Buffer.from(bytes).equals((await wal.read(OWNER, 1)) ?? new Uint8Array())).toBe(true);
    } finally {
      await Promise.all([slow.close(), wal.close()]);
      wire.close();
    }
  }, 180_000);

  test("a large segment is read over a slow connection that exceeds the timeout of one query", async () => {
    await clearDatabase(server());
    const wal = await open();
    const wire = await startThrottledProxy(server().port, 8 * MIB);
    const place = testPostgresConfig(server(), { hosts: [{ host: "127.0.0.1", port: wire.port }] });
    // The query timeout is 2 s, and 32 MiB cross the wire.
    const slow = new PostgresSegmentTable({ config: place, clusterId: "test", clock: new HastyClock({ haste: 5 }), isUnsafeAllowed: true });
    try {
      const bytes = systemRandom.bytes(16 * MIB + 1);
      await wal.create(OWNER, 1, bytes);
      expect(Buffer.from(bytes).equals((await slow.read(OWNER, 1)) ?? new Uint8Array())).toBe(true);
    } finally {
      await Promise.all([slow.close(), wal.close()]);
      wire.close();
    }
  }, 180_000);

  test("an unreachable server gives storage_failed or unknown_outcome", async () => {
    await clearDatabase(server());
    const wal = await open();
    await wal.create(OWNER, 1, segmentBytes(1, "one"));
    await server().halt("SIGKILL");
    try {
      expect(["storage_failed", "unknown_outcome"]).toContain(await codeOf(wal.create(OWNER, 2, segmentBytes(2, "two"))));
      expect(await codeOf(wal.read(OWNER, 1))).toBe("storage_failed");
      expect(await wal.trim(OWNER, 1)).toHaveLength(1);
    } finally {
      await server().resume();
    }
    expect(await wal.read(OWNER, 1)).toEqual(segmentBytes(1, "one"));
    expect(await wal.create(OWNER, 2, segmentBytes(2, "two"))).toBe("created");
    await wal.close();
  });

  test("after a failover to a server with fsync = off, creates fail unless that is allowed or a durable server returns", async () => {
    await clearDatabase(server());
    await server().halt("SIGINT");
    const durable = await startPostgres(server().dataPath, ["fsync=on"]);
    const hosts = [durable, server()].map(({ port }) => ({ host: "127.0.0.1", port }));
    const [wal, unsafe] = [await open("test", { hosts }, false), await open("test", { hosts })];
    try {
      expect(await wal.create(OWNER, 1, segmentBytes(1, "one"))).toBe("created");
      await durable.halt("SIGINT");
      await server().resume();
      // The first call may be the one that finds the connection closed.
      for (const each of [wal, unsafe]) await each.list(OWNER, 0).catch(() => undefined);
      for (let tries = 0; tries < 3; tries++) {
        const error = await wal.create(OWNER, 2, segmentBytes(2, "two")).catch((thrown: unknown) => thrown);
        expect(error).toMatchObject({ code: "storage_failed", message: expect.stringContaining("fsync = off") });
      }
      expect(await wal.list(OWNER, 0)).toEqual([1]);
      expect(await unsafe.create(OWNER, 2, segmentBytes(2, "two"))).toBe("created");
      await server().halt("SIGINT");
      await durable.resume();
      await wal.list(OWNER, 0).catch(() => undefined);
      expect(await wal.create(OWNER, 3, segmentBytes(3, "three"))).toBe("created");
    } finally {
      await Promise.all([wal.close(), unsafe.close()]);
      await durable.stop();
      await server().halt("SIGINT");
      await server().resume();
    }
  }, 180_000);

  test("a create is unknown_outcome until the standby confirms it, even on a retry", async () => {
    await clearDatabase(server());
    const wal = await open();
    const admin = server().client();
    const cancelOne = async () => {
      await eventually(
        async () => (await admin`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`).length > 0,
      );
    };
    const number = 1;
    const offer = async () => {
      const outcome = codeOf(wal.create(OWNER, number, segmentBytes(number, "one")));
      // If the create returns without waiting, the assertion below fails.
      await Promise.race([cancelOne(), outcome]);
      return outcome;
    };
    try {
      await setStandbys(server(), "absent");
      expect([await offer(), await offer()]).toEqual(["unknown_outcome", "unknown_outcome"]);
    } finally {
      await setStandbys(server(), "");
      await wal.close();
    }
    const again = await open();
    expect(await again.create(OWNER, number, segmentBytes(number, "one"))).toBe("exists");
    expect(await again.read(OWNER, number)).toEqual(segmentBytes(number, "one"));
    await again.close();
    await admin.end();
  });
});
