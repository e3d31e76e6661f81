/** Starts nodes on a database that has been rolled back to an earlier state. */
import type { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { encodeMarker, listMarkers, markerKey } from "../../../src/engine/gc/markers.ts";
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { SNAPSHOT_EVERY_COMMANDS } from "../../../src/metadata/log/snapshotter.ts";
import { LOG_POLL_MS } from "../../../src/metadata/metadata-log.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { LOST_HISTORY_MARK_MS, NodeCore } from "../../../src/node/core/node-core.ts";
import { RestoredLog } from "../../../src/node/ops/restore/log.ts";
import { MemoryDirectory } from "../../engine/wal/stores/memory-directory.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { noted } from "../../support/noted-log.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { bodiesOf, record } from "../../support/test-node.ts";

const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };

class Host {
  readonly clock = new ManualClock();
  readonly store = new FaultyStore(this.clock);
  readonly database = new MemoryDatabase(this.clock);
  readonly noted = noted();
  settings: Parameters<typeof coreSettings>[0] = {};
  isDatabaseDown = false;
  #seed = 0;

  walOf(_nodeId: number): Promise<WalStore> {
    return Promise.resolve(new ObjectWal(this.store, "c"));
  }

  async open(acceptsMissing = false, nodeId = 1): Promise<NodeCore> {
    const wal = await settled(this.walOf(nodeId));
    const sql = new MemorySqlStore(this.database);
    sql.faultOf = () => (this.isDatabaseDown ? "hang" : null);
    return settled(
      NodeCore.open({
        clock: this.clock,
        random: new SeededRandom(++this.#seed),
        log: this.noted.log,
        sql,
        store: this.store,
        wal,
        settings: coreSettings({ ...this.settings, acceptsMissing, nodeId }),
        incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
      }),
    );
  }

  async start(acceptsMissing = false, nodeId = 1): Promise<NodeCore> {
    await this.clock.advance(10);
    const core = await this.open(acceptsMissing, nodeId);
    await startCore(this.clock, core);
    return core;
  }

  /** Tries to start a node. Returns the error code, or null if it started. */
  async tryStart(acceptsMissing = false, nodeId = 1): Promise<string | null> {
    await this.clock.advance(10);
    const core = await this.open(acceptsMissing, nodeId);
    const code = await codeOf(() => startCore(this.clock, core));
    core.abandon();
    return code;
  }

  /** Rolls the database back under a running node, which then stops. */
  async rollBack(dump: () => void, core: NodeCore): Promise<void> {
    dump();
    await this.clock.advance(1000);
    expect(await settled(core.failed)).toMatchObject({ code: "corrupt" });
  }
}

/** Each node has a WAL on its own disk. */
class LocalWalHost extends Host {
  readonly #disks = new Map<number, MemoryDirectory>();

  override walOf(nodeId: number): Promise<WalStore> {
    const directory = this.#disks.get(nodeId) ?? new MemoryDirectory();
    this.#disks.set(nodeId, directory);
    directory.kill();
    return LocalDiskWal.open({ directory, random: new SeededRandom(nodeId), firstFileBytes: 4 * 4096, fileBytes: 8 * 4096 });
  }
}

/** Takes a dump, and returns a function that restores the database to it. */
function dumpOf({ database }: MemoryDatabase): () => void {
  const tables = namesOf(database).map((name) => ({ name, rows: database.query<unknown, []>(`SELECT * FROM "${name}"`).values() }));
  return database.transaction(() => {
    for (const { name, rows } of tables) {
      database.run(`DELETE FROM "${name}"`);
      for (const row of rows) database.query(`INSERT INTO "${name}" VALUES (${row.map(() => "?").join()})`).run(...(row as string[]));
    }
  });
}

function namesOf(database: Database): string[] {
  return database
    .query<{ name: string }, []>("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
    .all()
    .map(({ name }) => name);
}

async function append(core: NodeCore, name: string, text: string): Promise<void> {
  const request = { name, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
  await settled(core.streams.append({ ...request, records: [record(text)] }));
}

async function bodies(core: NodeCore, name: string, from: number | "start" = "start"): Promise<string[]> {
  return bodiesOf(await settled(core.streams.read({ name, from, recordsMax: 0, bytesMax: 100_000 })));
}

/** Rolls the database back to a dump taken while the node was running. `newest` restores the state before the rollback. */
async function rolledBackHost(commands = 3) {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  await append(core, "/known", "2");
  await settled(core.streams.create({ ...create, name: "/lost", records: [record("x")] }));
  for (let more = 1; more < commands; more++) await settled(core.metadata.propose({ type: "reserve_ids" }).outcome);
  const newest = dumpOf(host.database);
  const lostIds = core.metadata.nextIds;
  await host.rollBack(dump, core);
  return { host, newest, lostIds };
}

test("after a rollback, the node writes a marker and startup fails until the newest database is back", async () => {
  const { host, newest } = await rolledBackHost();
  for (let tries = 0; tries < 2; tries++) expect(await host.tryStart()).toBe("corrupt");
  newest();
  const core = await host.start();
  expect([await bodies(core, "/known"), await bodies(core, "/lost")]).toEqual([["1", "2"], ["x"]]);
  core.abandon();
});

/** Returns a running node on a database that can fail over, whose last command is not in the mirror. */
async function aheadOfMirror() {
  const host = new Host();
  host.settings = { isMirrored: true, canDatabaseFailOver: true };
  const core = await host.start();
  await core.mirror?.stop();
  const dump = dumpOf(host.database);
  await settled(core.streams.create({ ...create, name: "/lost", records: [record("x")] }));
  return { host, core, dump };
}

test("a rollback of commands that the mirror lacks fails every start, until the loss is accepted", async () => {
  const { host, core, dump } = await aheadOfMirror();
  await host.rollBack(dump, core);
  expect(await host.tryStart()).toBe("corrupt");
  expect([await host.tryStart(true), await host.tryStart()]).toEqual([null, null]);
});

test("with a mirror, a restart during an outage notices the rollback, and a SQLite file at the mirror's end still starts", async () => {
  const { host, core, dump } = await aheadOfMirror();
  host.isDatabaseDown = true;
  await host.clock.advance(5000);
  core.abandon();
  host.isDatabaseDown = false;
  dump();
  expect(await host.tryStart()).toBe("corrupt");
  host.settings = { isMirrored: true, canDatabaseFailOver: false };
  expect(await host.tryStart()).toBeNull();
});

/** Rolls back a database that can fail over, after the mirror has got the later commands in several chunks, and a snapshot of them. */
async function behindMirror() {
  const host = new Host();
  host.settings = { isMirrored: true, canDatabaseFailOver: true };
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  for (const name of ["/lost-1", "/lost-2", "/lost-3"]) {
    await settled(core.streams.create({ ...create, name, records: [] }));
    await settled(core.mirror.cover(core.metadata.view.appliedIndex));
  }
  for (let count = 0; count < SNAPSHOT_EVERY_COMMANDS; count++) core.metadata.propose({ type: "reserve_ids" });
  await host.clock.advance(1000);
  expect(await settled(core.mirror.takeSnapshot())).toBe(true);
  const newest = dumpOf(host.database);
  core.abandon();
  dump();
  return { host, newest };
}

async function streamsInMirror({ store, clock, noted: { log } }: Host): Promise<string[]> {
  const openDatabase = async () => new MemorySqlStore(new MemoryDatabase(clock));
  const problems: string[] = [];
  const options = { store, clusterId: "c", clock, random: new SeededRandom(99), log, openDatabase, onProgress() {} };
  const restored = await settled(RestoredLog.load(options, problems));
  const names = Array.from(restored.metadata.view.streams(), ({ name }) => name).filter((name) => name.startsWith("/"));
  await settled(restored.close());
  expect(problems).toEqual([]);
  return names.sort();
}

test("a start refuses a database that lacks mirrored commands, and accepting their loss makes the mirror follow that database", async () => {
  const { host, newest } = await behindMirror();
  const refused = await host.open();
  await expect(startCore(host.clock, refused)).rejects.toThrow(/pico restore.*With --accept-missing.*deleted from the mirror/);
  refused.abandon();
  expect(await streamsInMirror(host)).toEqual(["/known", "/lost-1", "/lost-2", "/lost-3"]);

  const core = await host.start(true);
  await settled(core.streams.create({ ...create, name: "/since", records: [] }));
  await host.clock.advance(30_000);
  core.abandon();
  expect([await streamsInMirror(host), await host.tryStart()]).toEqual([["/known", "/since"], null]);
  newest();
  expect(await host.tryStart()).toBe("corrupt");
});

test("a start that deletes lost commands from the mirror can crash at any store call", async () => {
  for (let calls = 1; ; calls++) {
    const { host } = await behindMirror();
    let left = calls;
    const crashIfDue = () => {
      if (--left <= 0) throw new PicoError("corrupt", "the process dies here");
    };
    Object.assign(host.store, { onCreate: crashIfDue, onDelete: crashIfDue });
    const code = await host.tryStart(true);
    Object.assign(host.store, { onCreate() {}, onDelete() {} });
    (await host.start((await host.tryStart()) === "corrupt")).abandon();
    expect(await streamsInMirror(host)).toEqual(["/known"]);
    if (code === null) break;
    expect(calls).toBeLessThan(100);
  }
});

test("a node whose deletes of lost commands arrive late fills the gap that they leave in the mirror", async () => {
  const { host } = await behindMirror();
  const deleteKeys = host.store.delete.bind(host.store);
  const arrival = Promise.withResolvers<void>();
  host.store.delete = async (keys) => {
    if (keys.some((key) => key.includes("/mirror/log/"))) {
      host.store.delete = deleteKeys;
      await arrival.promise;
    }
    return deleteKeys(keys);
  };
  const late = await host.open(true, 2);
  const starting = late.start(NO_ADDRESSES);
  await host.clock.advance(100);
  const core = await host.start(true);
  for (const name of ["/a", "/b"]) {
    await settled(core.streams.create({ ...create, name, records: [] }));
    await settled(core.mirror.cover(core.metadata.view.appliedIndex));
  }
  arrival.resolve();
  await host.clock.advance(10_000);
  await settled(starting);
  for (const node of [core, late]) node.abandon();
  expect(await streamsInMirror(host)).toEqual(["/a", "/b", "/known"]);
});

test("an unresponsive store delays the node's stop after a rollback only briefly", async () => {
  const host = new Host();
  const core = await host.start();
  const dump = dumpOf(host.database);
  await settled(core.streams.create({ ...create, name: "/lost", records: [] }));
  host.store.onCreate = () => new Promise(() => {});
  dump();
  await host.clock.advance(1000 + LOST_HISTORY_MARK_MS);
  expect(await settled(core.failed)).toMatchObject({ code: "corrupt" });
});

test("after one start with --accept-missing, later starts are normal, no id is reused, and the abandoned database is rejected", async () => {
  // The marker of the lost history may be at the index of any row that startup writes.
  for (const commands of [1, 2, 3, 4, 20]) {
    const { host, newest, lostIds } = await rolledBackHost(commands);
    const first = await host.start(true);
    const { nextStreamId, nextObjectId } = first.metadata.nextIds;
    expect(nextStreamId).toBeGreaterThan(lostIds.nextStreamId);
    expect(nextObjectId).toBeGreaterThan(lostIds.nextObjectId);
    expect(await bodies(first, "/known")).toEqual(["1", "2"]);
    await settled(first.streams.create({ ...create, name: "/lost", records: [record("y")] }));
    expect(first.metadata.view.streamByName("/lost")?.streamId).toBeGreaterThan(lostIds.nextStreamId);
    first.abandon();
    const second = await host.start();
    expect([await bodies(second, "/known"), await bodies(second, "/lost")]).toEqual([["1", "2"], ["y"]]);
    second.abandon();
    newest();
    expect(await host.tryStart()).toBe("corrupt");
  }
});

test("a start with --accept-missing can crash at any store call, and the next start still succeeds", async () => {
  for (let calls = 1; ; calls++) {
    const { host, lostIds } = await rolledBackHost();
    let left = calls;
    const crashIfDue = () => {
      if (--left <= 0) throw new PicoError("corrupt", "the process dies here");
    };
    host.store.onCreate = crashIfDue;
    host.store.onDelete = crashIfDue;
    host.store.onList = crashIfDue;
    const code = await host.tryStart(true);
    host.store.onCreate = () => {};
    host.store.onDelete = () => {};
    host.store.onList = () => {};
    const isRejected = (await listMarkers(host.store, "c")).length > 0 && (await host.tryStart()) === "corrupt";
    const core = await host.start(isRejected);
    expect(core.metadata.nextIds.nextStreamId).toBeGreaterThan(lostIds.nextStreamId);
    expect(await bodies(core, "/known")).toEqual(["1", "2"]);
    core.abandon();
    if (code === null) break;
    expect(calls).toBeLessThan(100);
  }
});

test("a registration created after the dump is re-created, and its WAL records of known streams are recovered", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  first.abandon();
  const second = await host.start();
  await append(second, "/known", "2");
  await host.rollBack(dump, second);
  expect(await host.tryStart()).toBe("corrupt");
  const third = await host.start(true);
  // The second incarnation had uploaded the first one's record, and that commit is lost.
  expect(await bodies(third, "/known", 1)).toEqual(["2"]);
  third.abandon();
});

test("records uploaded and trimmed after the dump leave a gap, and the stream continues after it", async () => {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  await settled(core.engine.uploadNow());
  const dump = dumpOf(host.database);
  await append(core, "/known", "2");
  await settled(core.engine.uploadNow());
  await settled(core.engine.trimmer.trimNow());
  await append(core, "/known", "3");
  await host.rollBack(dump, core);
  expect(await host.tryStart()).toBe("corrupt");
  for (const acceptsMissing of [true, false]) {
    const next = await host.start(acceptsMissing);
    expect(await bodies(next, "/known", 2)).toEqual(acceptsMissing ? ["3"] : ["3", "4"]);
    if (acceptsMissing) await append(next, "/known", "4");
    next.abandon();
  }
});

test("a start with --accept-missing logs data objects that were merged and deleted after the dump", async () => {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  await settled(core.engine.uploadNow());
  const inputs = await host.store.keys("c/data/");
  const dump = dumpOf(host.database);
  // Simulate a merge: the store has an object that the dump does not know, and lacks the ones that it references.
  await append(core, "/known", "2");
  await settled(core.engine.uploadNow());
  await host.store.delete(inputs);
  await host.rollBack(dump, core);
  const next = await host.start(true);
  const reported = host.noted.lines.flatMap(({ text, fields }) => (text.startsWith("error: data objects") ? [fields.lost] : []));
  expect([inputs.length, reported]).toEqual([
    1,
    [expect.stringContaining(`1 data object missing or truncated in ${host.store.description}: ${inputs[0]}`)],
  ]);
  expect(await codeOf(() => bodies(next, "/known"))).toBe("corrupt");
  next.abandon();
});

test("startup waits while the store rejects the marker, and then continues", async () => {
  const { host } = await rolledBackHost();
  const core = await host.open(true);
  host.store.onCreate = (key) => {
    if (key.includes("/marker/")) throw failure();
  };
  const starting = core.start(NO_ADDRESSES);
  await host.clock.advance(3000);
  expect(core.phase).toBe("starting");
  host.store.onCreate = () => {};
  await host.clock.advance(20_000);
  await settled(starting);
  expect(await bodies(core, "/known")).toEqual(["1", "2"]);
  core.abandon();
});

test("nodes with local WALs each need --accept-missing, and keep the records that they had not uploaded", async () => {
  const host = new LocalWalHost();
  const first = await host.start();
  const previous = await host.start(false, 2);
  await settled(previous.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  previous.abandon();
  const second = await host.start(false, 2);
  await append(second, "/known", "2");
  // Let the first node catch up with the log.
  await host.clock.advance(1000);
  await host.rollBack(dump, first);
  expect(await settled(second.failed)).toMatchObject({ code: "corrupt" });
  for (const nodeId of [1, 2]) expect(await host.tryStart(false, nodeId)).toBe("corrupt");
  const one = await host.start(true, 1);
  expect(await host.tryStart(false, 2)).toBe("corrupt");
  const two = await host.start(true, 2);
  expect(await bodies(two, "/known", 1)).toEqual(["2"]);
  one.abandon();
  two.abandon();
});

test("a node that missed the lost commands stops before taking over from one that applied them, and either history can be kept", async () => {
  for (const kept of ["/lost", "/since"]) {
    const host = new Host();
    const ahead = await host.start();
    const behind = await host.start(false, 2);
    await host.clock.advance(1000);
    const dump = dumpOf(host.database);
    await settled(ahead.streams.create({ ...create, name: "/lost", records: [record("/lost")] }));
    const newest = dumpOf(host.database);
    expect(behind.metadata.view.streamByName("/lost")).toBeNull();
    const segments = await host.store.keys("c/wal/1/");
    await host.rollBack(dump, ahead);
    await settled(behind.streams.create({ ...create, name: "/since", records: [record("/since")] }));
    expect(behind.phase).toBe("serving");
    await host.clock.advance(30_000);
    expect(await settled(behind.failed)).toMatchObject({ code: "corrupt", message: expect.stringContaining("rolled back") });
    expect(await host.store.keys("c/wal/1/")).toEqual(segments);
    const since = dumpOf(host.database);
    for (const history of [newest, since]) {
      history();
      for (const nodeId of [1, 2]) expect(await host.tryStart(false, nodeId)).toBe("corrupt");
    }
    if (kept === "/lost") newest();
    const core = await host.open(true, kept === "/lost" ? 1 : 2);
    const starting = core.start(NO_ADDRESSES);
    // Recovering a peer includes a wait before its registration is ended.
    await host.clock.advance(5000);
    await settled(starting);
    expect(await bodies(core, kept)).toEqual([kept]);
    core.abandon();
  }
});

test("a node records the loss even if a peer has a marker of the new history at the same index", async () => {
  const host = new Host();
  const ahead = await host.start();
  const behind = await host.start(false, 2);
  await host.clock.advance(1000);
  const dump = dumpOf(host.database);
  await settled(ahead.streams.create({ ...create, name: "/lost", records: [record("x")] }));
  dump();
  await settled(behind.streams.create({ ...create, name: "/since", records: [] }));
  const { appliedIndex: index, appliedRowId: rowId } = behind.metadata.view;
  expect(index).toBe(ahead.metadata.view.appliedIndex);
  const { clusterIdentity } = behind.metadata;
  await host.store.create(markerKey("c", index), encodeMarker({ index, rowId, clusterIdentity, clusterId: "c" }));
  await host.clock.advance(LOG_POLL_MS + 1000);
  expect(await settled(ahead.failed)).toMatchObject({ code: "corrupt" });
  expect(await host.tryStart()).toBe("corrupt");
  behind.abandon();
});

test("a start that accepts the loss of a WAL says that it keeps that WAL, and how to delete it", async () => {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  core.abandon();
  host.walOf = (nodeId) => new LocalWalHost().walOf(nodeId);
  await host.clock.advance(10);
  const next = await host.open(true);
  const starting = next.start(NO_ADDRESSES);
  await host.clock.advance(20_000);
  await settled(starting);
  next.abandon();
  expect(host.noted.lines.map(({ text }) => text)).toContainEqual(expect.stringMatching(/keeping the WAL .* pico admin gc release wal-1@/));
});
