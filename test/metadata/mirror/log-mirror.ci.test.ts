import { beforeEach, expect, spyOn, test } from "bun:test";
import { LOG_PAGE_BYTES } from "../../../src/io/sql/sqlite/limits.ts";
import { listAll } from "../../../src/io/storage/object-store.ts";
import { decodeLogChunk } from "../../../src/metadata/mirror/chunk-format.ts";
import { LogMirror, MIRROR_CHUNKS_MAX } from "../../../src/metadata/mirror/log-mirror.ts";
import { logKey } from "../../../src/metadata/mirror/object-format.ts";
import { readSnapshotManifest } from "../../../src/metadata/mirror/snapshot-reader.ts";
import { codeOf } from "../../support/code-of.ts";
import { failure, lostAnswer } from "../../support/faulty-store.ts";
import { silentLog } from "../../support/silent-log.ts";
import { registerCommand } from "../state-fixture.ts";
import { CLUSTER, IDENTITY, MirrorFixture, NODE } from "./mirror-fixture.ts";

let f: MirrorFixture;
beforeEach(() => {
  f = new MirrorFixture();
});

async function chunk(first: number) {
  return decodeLogChunk((await f.store.inner.read(logKey(CLUSTER, first))) ?? new Uint8Array(), CLUSTER, first);
}

test("the mirrored log matches the database, and covering it again makes no requests", async () => {
  f.addStreams(4);
  const mirror = f.mirror();
  expect(await mirror.cover(5)).toBeTrue();
  expect(await chunk(1)).toEqual({ rows: [...f.database.statements.readLog(0, 10).rows], contiguousFrom: 1, clusterIdentity: IDENTITY });
  f.store.takeCalls();
  expect(await mirror.cover(5)).toBeTrue();
  expect(f.store.takeCalls()).toEqual([]);
  f.addStreams(2);
  expect(await mirror.cover(7)).toBeTrue();
  expect(f.store.takeCalls()).toEqual(["create"]);
  expect((await chunk(6)).rows.map(({ index }) => index)).toEqual([6, 7]);
});

test("a row that fills a whole log page is copied after a small one", async () => {
  const mirror = new LogMirror({ store: f.store, sql: f.sql, cluster: { clusterId: CLUSTER, clusterIdentity: IDENTITY }, log: silentLog });
  await mirror.copy();
  const payload = new Uint8Array(LOG_PAGE_BYTES);
  f.database.statements.insertBatch({ rowId: "e".repeat(32), proposer: NODE, batch: 1, payload, fences: [] });
  await mirror.copy();
  expect(mirror.coveredIndex).toBe(2);
});

test("an index that is not in the log is not covered", async () => {
  expect(await f.mirror().cover(2)).toBeFalse();
});

test("two mirrors of one log accept each other's chunks and continue after them", async () => {
  const [a, b] = [f.mirror(), f.mirror()];
  for (let round = 0; round < 5; round++) {
    f.addStreams(3);
    expect(await Promise.all([a.cover(f.head), b.cover(f.head)])).toEqual([true, true]);
    f.addStreams(1);
    expect(await (round % 2 === 0 ? a : b).cover(f.head)).toBeTrue();
  }
  const rows: number[] = [];
  for (const key of await f.store.keys(`${CLUSTER}/mirror/log/`))
    rows.push(...(await chunk(Number(key.slice(-16)))).rows.map(({ index }) => index));
  expect(rows).toEqual(Array.from({ length: f.head }, (_, at) => at + 1));
});

test("a mirror that was idle skips what another has copied meanwhile", async () => {
  const [idle, busy] = [f.mirror(), f.mirror()];
  await idle.cover(f.head);
  for (let round = 0; round < 100; round++) {
    f.addStreams(1);
    await busy.cover(f.head);
  }
  f.addStreams(1);
  f.store.takeCalls();
  expect(await idle.cover(f.head)).toBeTrue();
  expect(f.store.takeCalls().length).toBeLessThan(20);
  expect((await chunk(f.head)).contiguousFrom).toBe(1);
});

test("a mirror that catches up lists only the chunks that it does not know, and counts them all towards a snapshot", async () => {
  const cluster = { clusterId: CLUSTER, clusterIdentity: IDENTITY };
  const [idle, busy] = [0, 1].map(() => new LogMirror({ store: f.store, sql: f.sql, cluster, log: silentLog }));
  const copyChunks = async (mirror: LogMirror, count: number): Promise<void> => {
    for (let round = 0; round < count; round++) {
      f.addStreams(1);
      await mirror.copy();
    }
  };
  await copyChunks(idle, 30);
  await copyChunks(busy, 10);
  using lists = spyOn(f.store, "list");
  await idle.copy();
  const pages = await Promise.all(lists.mock.results.map(({ value }) => value));
  expect(pages.flatMap(({ objects }) => objects).length).toBeWithin(1, 11);
  expect([idle.coveredIndex, idle.weightUpTo(f.head).chunks]).toEqual([f.head, 40]);
});

test("a create whose response was lost is resolved by reading the chunk back", async () => {
  f.addStreams(1);
  let lost = 0;
  f.store.onDone = () => {
    if (lost++ === 0) throw lostAnswer();
  };
  const mirror = f.mirror();
  expect(await mirror.cover(2)).toBeTrue();
  expect(lost).toBe(1);
});

test("cover fails while the store is down and succeeds once it is back", async () => {
  f.addStreams(1);
  const mirror = f.mirror();
  f.store.onCreate = () => {
    throw failure();
  };
  expect(await codeOf(() => mirror.cover(2))).toBe("storage_failed");
  f.store.onCreate = () => {};
  expect(await mirror.cover(2)).toBeTrue();
});

for (const [what, change] of [
  ["was rolled back", () => f.loseRows(2)],
  ["was rolled back by one row", () => f.loseRows(1)],
  [
    "was rolled back and grew again",
    () => {
      f.loseRows(2);
      f.addStreams(5);
    },
  ],
  ["was lost and recreated", () => f.loseDatabase()],
] as const) {
  test(`the mirror detects a database that ${what} before anything is written`, async () => {
    f.addStreams(4);
    const old = f.mirror();
    expect(await old.cover(5)).toBeTrue();
    change();
    f.store.takeCalls();
    const identity = what.includes("recreated") ? { clusterIdentity: "f".repeat(32) } : {};
    expect(await codeOf(() => f.mirror(identity).check())).toBe("corrupt");
    if (!what.includes("recreated")) expect(await codeOf(() => old.cover(8))).toBe("corrupt");
    expect(f.store.takeCalls().filter((call) => call === "create" || call === "delete")).toEqual([]);
  });
}

test("a node still using a replaced database fails when it meets the new database's rows", async () => {
  f.addStreams(2);
  const zombie = f.mirror();
  expect(await zombie.cover(3)).toBeTrue();
  const rows = f.database.statements.readLog(0, 10).rows;
  const restored = new MirrorFixture(f.store);
  restored.loseDatabase(IDENTITY);
  restored.database.statements.importPart({ snapshotRows: [], snapshotHead: null, logRows: rows });
  restored.add({ nodeId: 1, nodeEpoch: 2 }, [{ type: "reserve_ids" }]);
  expect(await restored.mirror().cover(4)).toBeTrue();
  f.addStreams(1);
  expect(await codeOf(() => zombie.cover(4))).toBe("corrupt");
  // The covered index must not advance, because garbage collection depends on it.
  expect(zombie.stats.coveredIndex).toBe(3);
});

test("a longer chunk from a diverged database is not accepted just because it starts with our rows", async () => {
  f.addStreams(2);
  const zombie = f.mirror();
  expect(await zombie.cover(3)).toBeTrue();
  f.addStreams(1);
  const rows = f.database.statements.readLog(0, 10).rows;
  const restored = new MirrorFixture(f.store);
  restored.loseDatabase(IDENTITY);
  restored.database.statements.importPart({ snapshotRows: [], snapshotHead: null, logRows: rows });
  restored.add({ nodeId: 1, nodeEpoch: 2 }, [{ type: "reserve_ids" }]);
  expect(await restored.mirror().cover(5)).toBeTrue();
  expect(await codeOf(() => zombie.cover(4))).toBe("corrupt");
  expect(zombie.stats.coveredIndex).toBe(3);
});

test("the remaining rows are copied after another mirror's shorter chunk", async () => {
  f.addStreams(2);
  const [a, b] = [f.mirror(), f.mirror()];
  expect([await a.cover(3), await b.cover(3)]).toEqual([true, true]);
  f.addStreams(1);
  expect(await a.cover(4)).toBeTrue();
  f.addStreams(2);
  expect(await b.cover(6)).toBeTrue();
  expect((await chunk(5)).rows.map(({ index }) => index)).toEqual([5, 6]);
});

test("a different database with the same cluster id is detected even if no row is left to compare", async () => {
  f.addStreams(2);
  expect(await f.mirror().cover(3)).toBeTrue();
  f.loseDatabase();
  f.add(NODE, [registerCommand(NODE)]);
  f.addStreams(8);
  const index = await f.snapshot();
  f.database.statements.truncateLog(index - 1, 0);
  expect(await codeOf(() => f.mirror({ clusterIdentity: "f".repeat(32) }).check())).toBe("corrupt");
});

test("weightUpTo counts the chunks up to an index, including those written by a previous incarnation", async () => {
  const rows = () => {
    const cluster = { clusterId: CLUSTER, clusterIdentity: IDENTITY };
    return new LogMirror({ store: f.store, sql: f.sql, cluster, log: silentLog });
  };
  const writer = rows();
  for (let round = 0; round < 3; round++) {
    f.addStreams(round === 0 ? 1 : 2);
    await writer.copy();
  }
  const reader = rows();
  await reader.find();
  for (const mirror of [writer, reader]) {
    expect([3, 4, 6].map((index) => mirror.weightUpTo(index).chunks)).toEqual([1, 2, 3]);
    mirror.forgetUpTo(4);
    expect([4, 6].map((index) => mirror.weightUpTo(index).chunks)).toEqual([0, 1]);
  }
});

test("the chunk list stays bounded while another node takes the snapshots, yet long enough to make one due", async () => {
  const mirror = new LogMirror({ store: f.store, sql: f.sql, cluster: { clusterId: CLUSTER, clusterIdentity: IDENTITY }, log: silentLog });
  for (let chunks = 0; chunks < 2 * MIRROR_CHUNKS_MAX + 20; chunks++) {
    f.addStreams(1);
    await mirror.copy();
    if (chunks === MIRROR_CHUNKS_MAX) expect(mirror.weightUpTo(f.head - 1).chunks).toBe(MIRROR_CHUNKS_MAX);
  }
  let bytes = 0;
  for await (const { sizeBytes } of listAll(f.store, `${CLUSTER}/mirror/log/`)) bytes += sizeBytes;
  expect(mirror.weightUpTo(f.head)).toEqual({ bytes, chunks: 2 * MIRROR_CHUNKS_MAX });
}, 180_000);

test("a corrupt last chunk is rewritten under a new key", async () => {
  f.addStreams(2);
  expect(await f.mirror().cover(3)).toBeTrue();
  f.addStreams(2);
  expect(await f.mirror().cover(5)).toBeTrue();
  await f.corrupt(logKey(CLUSTER, 4));
  const mirror = f.mirror();
  expect(await mirror.cover(5)).toBeTrue();
  const repaired = (await f.store.inner.read(logKey(CLUSTER, 4, 1))) ?? new Uint8Array();
  expect(decodeLogChunk(repaired, CLUSTER, 4)).toMatchObject({ contiguousFrom: 1, rows: [{ index: 4 }, { index: 5 }] });
  f.store.takeCalls();
  expect(await f.mirror().cover(5)).toBeTrue();
  expect(f.store.takeCalls()).not.toContain("create");
  f.addStreams(1);
  expect(await f.mirror().cover(6)).toBeTrue();
});

test("a corrupt last chunk does not hide a rolled-back database", async () => {
  f.addStreams(2);
  expect(await f.mirror().cover(3)).toBeTrue();
  f.addStreams(2);
  expect(await f.mirror().cover(5)).toBeTrue();
  await f.corrupt(logKey(CLUSTER, 4));
  f.loseRows(3);
  f.addStreams(6);
  expect(await codeOf(() => f.mirror().check())).toBe("corrupt");
});

test("if the log was truncated past the mirror, nothing is covered until a snapshot fills the gap", async () => {
  f.addStreams(3);
  expect(await f.mirror().cover(4)).toBeTrue();
  f.addStreams(5);
  const index = await f.snapshot();
  f.database.statements.truncateLog(index - 1, 0);
  f.addStreams(1);
  f.store.onCreate = (key) => {
    if (key.endsWith("manifest")) throw failure();
  };
  const mirror = f.mirror();
  expect(await codeOf(() => mirror.cover(f.head))).toBe("storage_failed");
  f.store.onCreate = () => {};
  expect(await mirror.cover(f.head)).toBeTrue();
  expect((await chunk(index)).contiguousFrom).toBe(index);
  // A later incarnation reaches the same result.
  expect(await f.mirror().cover(f.head)).toBeTrue();
  // So does one that finds the chunk corrupt and rewrites it.
  await f.corrupt(logKey(CLUSTER, index));
  expect(await f.mirror().cover(f.head)).toBeTrue();
  const repaired = (await f.store.inner.read(logKey(CLUSTER, index, 1))) ?? new Uint8Array();
  expect(decodeLogChunk(repaired, CLUSTER, index).contiguousFrom).toBe(index);
});

test("a single row missing between the mirror and the log counts as a gap", async () => {
  f.addStreams(3);
  expect(await f.mirror().cover(4)).toBeTrue();
  f.addStreams(2);
  const index = await f.snapshot();
  expect(index).toBe(6);
  f.database.statements.truncateLog(index - 1, 0);
  f.addStreams(1);
  expect(await f.mirror().cover(7)).toBeTrue();
  expect((await chunk(index)).contiguousFrom).toBe(index);
});

test("there is no gap if another mirror copied the rows before they were truncated", async () => {
  f.addStreams(3);
  const mirror = f.mirror();
  expect(await mirror.cover(4)).toBeTrue();
  f.addStreams(5);
  expect(await f.mirror().cover(9)).toBeTrue();
  const index = await f.snapshot();
  f.database.statements.truncateLog(index - 1, 0);
  f.addStreams(1);
  expect(await mirror.cover(10)).toBeTrue();
  expect(await chunk(10)).toMatchObject({ contiguousFrom: 1, rows: [{ index: 10 }] });
});

test("a copy stops at the head it first saw, however many rows arrive meanwhile", async () => {
  f.addStreams(1);
  const { create } = f.store;
  let creates = 0;
  f.store.create = (key, bytes) => {
    // Bounded, so that an endless copy fails the test instead of hanging it.
    if (++creates < 100) f.addStreams(1);
    return create.call(f.store, key, bytes);
  };
  expect(await f.mirror().cover(2)).toBeTrue();
  expect(creates).toBe(1);
});

test("a row inserted after a running copy has read the log is covered by a second copy", async () => {
  f.addStreams(1);
  const mirror = f.mirror();
  const firstRead = Promise.withResolvers<void>();
  const resume = Promise.withResolvers<void>();
  const readLog = f.sql.readLog.bind(f.sql);
  let reads = 0;
  f.sql.readLog = async (...args) => {
    const page = await readLog(...args);
    reads += 1;
    if (reads === 1) {
      firstRead.resolve();
      await resume.promise;
    }
    return page;
  };
  const first = mirror.cover(2);
  await firstRead.promise;
  f.addStreams(1);
  const second = mirror.cover(3);
  resume.resolve();
  expect(await Promise.all([first, second])).toEqual([true, true]);
});

test("a snapshot fills a gap only if the contiguous log contains the snapshot's own row", async () => {
  f.addStreams(3);
  expect(await f.snapshot()).toBe(4);
  const before = f.mirror();
  expect(await before.takeSnapshot()).toBeTrue();
  f.addStreams(2);
  expect(await before.cover(6)).toBeTrue();
  for (const first of [1, 5]) await f.corrupt(logKey(CLUSTER, first));
  const index = await f.snapshot();
  const mirror = f.mirror();
  expect(await mirror.cover(index)).toBeTrue();
  expect((await readSnapshotManifest(f.store, CLUSTER, index))?.head.index).toBe(index);
});
