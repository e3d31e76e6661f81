import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import type { SnapshotWrite } from "../../../src/io/sql/sql-store.ts";
import { SNAPSHOT_EVERY_COMMANDS, SNAPSHOT_EVERY_ROWS } from "../../../src/metadata/log/snapshotter.ts";
import { LOG_KEEP_MS } from "../../../src/metadata/log/truncation.ts";
import { LOG_TRUNCATE_INTERVAL_MS } from "../../../src/metadata/membership/membership.ts";
import { advanceUntil } from "../../support/manual-clock.ts";
import { A, B, createCommand, LogFixture, type TestNode } from "../log-fixture.ts";

let f: LogFixture;
beforeEach(() => {
  f = new LogFixture();
});
afterEach(async () => {
  await f.close();
});

/** Applies enough commands for a snapshot and waits until it is written. */
async function passSnapshot(node: TestNode): Promise<void> {
  for (let i = 0; i < SNAPSHOT_EVERY_COMMANDS; i++) node.log.propose({ type: "reserve_ids" });
  await f.clock.advance(100);
}

function storedHead() {
  return f.database.statements.readSnapshot(() => undefined);
}

async function codeOfOpen(): Promise<string> {
  return f.open().then(
    () => "opened",
    (error: { code: string }) => error.code,
  );
}

test("a snapshot is written after enough commands, and loading it gives the running state", async () => {
  const a = await f.node(A);
  for (let id = 1; id <= 50; id++) a.log.propose(createCommand(id));
  await passSnapshot(a);
  expect(storedHead().index).toBeGreaterThan(1);
  await a.log.propose({ type: "delete_stream", streamId: 7 }).outcome;
  const b = await f.open();
  expect(b.log.stateHash()).toEqual(a.log.stateHash());
  expect(b.log.view.streamCount).toBe(49);
});

test("a node that loads a snapshot knows whether the remains of a loss are kept", async () => {
  const a = await f.node(A);
  await passSnapshot(a);
  expect((await f.open()).log.view.hasKeptNotices).toBe(false);
  await a.log.propose(createCommand(1, "kept orphans-7")).outcome;
  await passSnapshot(a);
  expect([a.log.view.hasKeptNotices, (await f.open()).log.view.hasKeptNotices]).toEqual([true, true]);
});

/** Creates topics with 1,000 partitions each, one after the other. */
async function createLargeTopics(node: TestNode, count: number): Promise<void> {
  for (let topic = 0; topic < count; topic++) {
    const segments = Array.from({ length: 1000 }, (_, at) => ({ streamId: topic * 1000 + at + 1, owner: A }));
    node.log.propose({ type: "create_topic", name: `/t${topic}`, contentType: "text/plain", retention: null, scaling: null, segments });
    await f.clock.advance(300);
  }
}

test("a few commands that change many rows cause a snapshot", async () => {
  const a = await f.node(A);
  await createLargeTopics(a, 6);
  expect(storedHead().rowCount).toBeGreaterThanOrEqual(SNAPSHOT_EVERY_ROWS);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

test("a node that gets the lease after a burst does not encode all the rows that its peer has stored", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  const writes = spyOn(b.store, "writeSnapshot");
  await createLargeTopics(a, 20);
  await a.log.end(0);
  await advanceUntil(f.clock, () => b.log.isLeaseHeld, { stepMs: 500, limitMs: 60_000, what: "the lease" });
  await passSnapshot(b);
  await passSnapshot(b);
  expect(b.log.snapshotStats.taken).toBeGreaterThan(0);
  for (const [{ upserts }] of writes.mock.calls) expect(upserts.length).toBeLessThan(3 * SNAPSHOT_EVERY_ROWS);
  expect((await f.open()).log.stateHash()).toEqual(b.log.stateHash());
});

test("a second snapshot writes only the changes since the first, including deletions", async () => {
  const a = await f.node(A);
  for (let id = 1; id <= 50; id++) a.log.propose(createCommand(id));
  await passSnapshot(a);
  let upserts = 0;
  let deletes: readonly string[] = [];
  const write = a.store.writeSnapshot.bind(a.store);
  a.store.writeSnapshot = (snapshot) => {
    upserts = snapshot.upserts.length;
    deletes = snapshot.deletes;
    return write(snapshot);
  };
  a.log.propose({ type: "delete_stream", streamId: 7 });
  a.log.propose({ type: "trim_stream", streamId: 8, startOffset: 4 });
  await passSnapshot(a);
  expect(deletes).toEqual(["s7"]);
  // The trimmed stream, the counters and the proposer.
  expect(upserts).toBe(3);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

test("commands applied during a snapshot write are included in the next snapshot", async () => {
  const a = await f.node(A);
  let isFirst = true;
  a.store.afterCall = (method) => {
    if (method === "writeSnapshot" && isFirst) {
      isFirst = false;
      a.log.propose(createCommand(1));
    }
  };
  await passSnapshot(a);
  await passSnapshot(a);
  expect(f.database.database.query("SELECT count(*) AS n FROM snapshot_rows WHERE key = 's1'").get()).toEqual({ n: 1n });
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

test("commands applied between two slices of a large snapshot are excluded from it and replayed from the log", async () => {
  const a = await f.node(A);
  const schedule = f.clock.schedule.bind(f.clock);
  let pauses = 0;
  f.clock.schedule = (delayMs, run) => {
    if (delayMs > 0) return schedule(delayMs, run);
    pauses += 1;
    // One row from a slice already encoded, and one from a later slice.
    const changes = [7, 1090].map((streamId) => a.log.propose({ type: "delete_stream", streamId }).outcome);
    return schedule(0, () => void Promise.all(changes).then(run));
  };
  for (let id = 1; id <= 1100; id++) a.log.propose(createCommand(id));
  await f.clock.advance(100);
  expect(pauses).toBe(4);
  expect(a.log.view.streamCount).toBe(1098);
  expect(storedHead().index).toBeGreaterThan(1);
  expect(storedHead().index).toBeLessThan(a.log.stateHash().index);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

for (const fault of ["refuse", "lose_answer", "lose_request"] as const) {
  test(`a snapshot write with ${fault} loses nothing`, async () => {
    const a = await f.node(A);
    for (let id = 1; id <= 20; id++) a.log.propose(createCommand(id));
    let faults = 2;
    a.store.faultOf = (method) => (method === "writeSnapshot" && faults-- > 0 ? fault : null);
    await passSnapshot(a);
    a.log.propose({ type: "delete_stream", streamId: 3 });
    await passSnapshot(a);
    await f.clock.advance(120_000);
    await passSnapshot(a);
    expect(storedHead().index).toBe(a.log.snapshotIndex);
    expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
  });
}

test("a failed snapshot is retried after an interval, not after every command", async () => {
  const a = await f.node(A);
  a.store.faultOf = (method) => (method === "writeSnapshot" ? "refuse" : null);
  await passSnapshot(a);
  a.store.calls.length = 0;
  for (let i = 0; i < 20; i++) await a.log.propose({ type: "reserve_ids" }).outcome;
  expect(a.store.calls.filter((method) => method === "writeSnapshot")).toEqual([]);
  a.store.faultOf = () => null;
  await f.clock.advance(LOG_TRUNCATE_INTERVAL_MS);
  expect(storedHead().index).toBe(a.log.view.appliedIndex);
});

test("a snapshot that loses the compare-and-set resurrects nothing, and the next one is correct", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  for (let id = 1; id <= 20; id++) a.log.propose(createCommand(id));
  await passSnapshot(a);
  a.log.propose({ type: "delete_stream", streamId: 3 });
  await passSnapshot(a);
  await a.log.stop();
  // The lease passes to B, which knows neither snapshot.
  await f.clock.advance(30_000);
  expect(b.log.isLeaseHeld).toBe(true);
  await passSnapshot(b);
  await passSnapshot(b);
  expect(storedHead().index).toBe(b.log.snapshotIndex);
  const c = await f.open();
  expect(c.log.stateHash()).toEqual(b.log.stateHash());
  expect(c.log.view.streamById(3)).toBeNull();
});

test("only the lease holder writes snapshots", async () => {
  await f.node(A);
  const b = await f.node(B);
  for (let i = 0; i < SNAPSHOT_EVERY_COMMANDS * 2; i++) b.log.propose({ type: "reserve_ids" });
  await f.clock.advance(100);
  expect(b.store.calls).not.toContain("writeSnapshot");
});

for (const [corruption, sql] of [
  ["a missing row", "DELETE FROM snapshot_rows WHERE key = 's3'"],
  ["an extra row", "INSERT INTO snapshot_rows (key, value) SELECT 's99', value FROM snapshot_rows WHERE key = 's3'"],
  ["a row under the wrong key", "UPDATE snapshot_rows SET key = 's99' WHERE key = 's3'"],
  ["no rows at all", "DELETE FROM snapshot_rows"],
  ["a truncated row", "UPDATE snapshot_rows SET value = substr(value, 1, 5) WHERE key = 's3'"],
] as const) {
  test(`startup fails as corrupt on a snapshot with ${corruption}`, async () => {
    const a = await f.node(A);
    for (let id = 1; id <= 5; id++) a.log.propose(createCommand(id));
    await passSnapshot(a);
    f.database.database.run(sql);
    expect(await codeOfOpen()).toBe("corrupt");
  });
}

test("startup fails on a snapshot with a flipped bit in a row", async () => {
  const a = await f.node(A);
  a.log.propose(createCommand(1));
  await passSnapshot(a);
  const row = f.database.database.query<{ value: Uint8Array }, []>("SELECT value FROM snapshot_rows WHERE key = 's1'").get();
  if (row === null) throw new Error("no row");
  for (let bit = 0; bit < row.value.length * 8; bit += 5) {
    const corrupted = row.value.slice();
    corrupted[bit >> 3] = (corrupted[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    f.database.database.run("UPDATE snapshot_rows SET value = ? WHERE key = 's1'", [corrupted]);
    expect(["corrupt", "incompatible"]).toContain(await codeOfOpen());
  }
});

test("startup fails if the log row at the snapshot's index is missing or different", async () => {
  const a = await f.node(A);
  await passSnapshot(a);
  const { index } = storedHead();
  f.database.database.run(`UPDATE log SET row_id = '${"0".repeat(32)}' WHERE log_index = ${index}`);
  expect(await codeOfOpen()).toBe("corrupt");
  f.database.database.run(`DELETE FROM log WHERE log_index >= ${index}`);
  f.database.database.run(`UPDATE log_head SET head = ${index - 1}`);
  expect(await codeOfOpen()).toBe("corrupt");
});

test("old log rows below the snapshot are truncated, and the row at its index is retained", async () => {
  const a = await f.node(A);
  await passSnapshot(a);
  const { index } = storedHead();
  await f.clock.advance(LOG_KEEP_MS - 60_000);
  expect(f.database.statements.readLog(0, 1).first).toBe(1);
  await f.clock.advance(180_000);
  expect(f.database.statements.readLog(0, 1).first).toBe(index);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

/** Writes a snapshot with new rows and loses it, as in a failover to a standby that has the log but not yet that snapshot. */
async function loseSnapshot(node: TestNode): Promise<void> {
  const { database } = f.database;
  await passSnapshot(node);
  database.run("CREATE TABLE old_head AS SELECT * FROM snapshot_head");
  database.run("CREATE TABLE old_rows AS SELECT * FROM snapshot_rows");
  for (let id = 1; id <= 5; id++) node.log.propose(createCommand(id));
  await passSnapshot(node);
  for (const [table, old] of [
    ["snapshot_head", "old_head"],
    ["snapshot_rows", "old_rows"],
  ]) {
    database.run(`DELETE FROM ${table}`);
    database.run(`INSERT INTO ${table} SELECT * FROM ${old}`);
  }
}

test("a database that lost the latest snapshot retains the log after the previous one", async () => {
  const a = await f.node(A);
  await loseSnapshot(a);
  await f.clock.advance(LOG_KEEP_MS + 180_000);
  expect(f.database.statements.readLog(0, 1).first).toBe(storedHead().index);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

test("a node whose snapshot was lost by the database stops instead of building on the previous one", async () => {
  const a = await f.node(A);
  await loseSnapshot(a);
  const { index } = storedHead();
  await passSnapshot(a);
  await passSnapshot(a);
  expect(a.fatal).toMatchObject([{ code: "corrupt" }]);
  expect(storedHead().index).toBe(index);
  expect((await f.open()).log.view.streamCount).toBe(5);
});

test("unapplied rows are retained for a live node; after a minute of silence they are truncated and it must restart", async () => {
  const a = await f.node(A);
  const b = await f.node(B);
  b.store.faultOf = (method) => (method === "readLog" ? "refuse" : null);
  await passSnapshot(a);
  const applied = b.log.view.appliedIndex;
  await f.clock.advance(LOG_KEEP_MS + 180_000);
  expect(f.database.statements.readLog(0, 1).first).toBe(applied + 1);
  b.store.faultOf = () => "refuse";
  await f.clock.advance(240_000);
  expect(f.database.statements.readLog(0, 1).first).toBe(storedHead().index);
  b.store.faultOf = () => null;
  await f.clock.advance(1000);
  expect([b.log.view.appliedIndex, b.fatal.length]).toEqual([applied, 1]);
  expect((await f.open()).log.stateHash()).toEqual(a.log.stateHash());
});

test("startup reloads the snapshot if it is replaced and the log is truncated during the read", async () => {
  const a = await f.node(A);
  await passSnapshot(a);
  const held: SnapshotWrite[] = [];
  a.store.writeSnapshot = async (write) => {
    held.push(write);
    return false;
  };
  a.log.propose(createCommand(1));
  await passSnapshot(a);
  const [second] = held;
  if (second === undefined) throw new Error("no second snapshot");
  const { statements } = f.database;
  let tries = 0;
  const c = await f.open((store) => {
    store.afterCall = (method) => {
      if (method !== "readSnapshot" || tries++ > 0) return;
      expect(statements.writeSnapshot(second)).toBe(true);
      f.database.database.run(`DELETE FROM log WHERE log_index < ${second.head.index}`);
    };
  });
  expect(tries).toBeGreaterThan(1);
  expect(c.log.stateHash()).toEqual(a.log.stateHash());
});
