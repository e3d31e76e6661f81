/** A node whose database is set back to an earlier state, and what its starts do on that one. */
import type { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { EXCLUSIVE_LIFE } from "../../src/backends/incarnation-lock.ts";
import { LOST_HISTORY_MARK_MS, NodeCore } from "../../src/core/node-core.ts";
import { encodeMarker, listMarkers, markerKey } from "../../src/engine/gc/markers.ts";
import { LocalDiskWal } from "../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../src/engine/wal/wal-store.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { LOG_POLL_MS } from "../../src/metadata/limits.ts";
import { MemoryDirectory } from "../engine/wal/stores/memory-directory.ts";
import { MemoryDatabase, MemorySqlStore } from "../metadata/memory-sql-store.ts";
import { codeOf } from "../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../support/core-settings.ts";
import { FaultyStore, failure } from "../support/faulty-store.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { noted } from "../support/noted-log.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { bodiesOf, record } from "../support/test-node.ts";

const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };

class Host {
  readonly clock = new ManualClock();
  readonly store = new FaultyStore(this.clock);
  readonly database = new MemoryDatabase(this.clock);
  readonly noted = noted();
  #seed = 0;

  walOf(_nodeId: number): Promise<WalStore> {
    return Promise.resolve(new ObjectWal(this.store, "c"));
  }

  async open(acceptsMissing = false, nodeId = 1): Promise<NodeCore> {
    const wal = await settled(this.walOf(nodeId));
    return settled(
      NodeCore.open({
        clock: this.clock,
        random: new SeededRandom(++this.#seed),
        log: this.noted.log,
        sql: new MemorySqlStore(this.database),
        store: this.store,
        wal,
        settings: coreSettings({ acceptsMissing, nodeId }),
        lifeLock: EXCLUSIVE_LIFE,
      }),
    );
  }

  async start(acceptsMissing = false, nodeId = 1): Promise<NodeCore> {
    await this.clock.advance(10);
    const core = await this.open(acceptsMissing, nodeId);
    await settled(core.start(NO_ADDRESSES));
    return core;
  }

  /** The code of the refusal; null: it started. */
  async refused(acceptsMissing = false, nodeId = 1): Promise<string | null> {
    await this.clock.advance(10);
    const core = await this.open(acceptsMissing, nodeId);
    const code = await settled(codeOf(() => core.start(NO_ADDRESSES)));
    core.abandon();
    return code;
  }

  /** Sets the database back under the running node, which ends. */
  async setBack(dump: () => void, core: NodeCore): Promise<void> {
    dump();
    await this.clock.advance(1000);
    expect(await settled(core.failed)).toMatchObject({ code: "corrupt" });
  }
}

/** Each node has a WAL on a disk of its own. */
class HostOfDisks extends Host {
  readonly #disks = new Map<number, MemoryDirectory>();

  override walOf(nodeId: number): Promise<WalStore> {
    const directory = this.#disks.get(nodeId) ?? new MemoryDirectory();
    this.#disks.set(nodeId, directory);
    directory.kill();
    return LocalDiskWal.open({ directory, random: new SeededRandom(nodeId), firstFileBytes: 4 * 4096, fileBytes: 8 * 4096 });
  }
}

/** A dump: to be called to put the database back to what it is now. */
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

/** The running node, a dump from the middle of its life, and the newest one. */
async function setBackHost(commands = 3) {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  await append(core, "/known", "2");
  await settled(core.streams.create({ ...create, name: "/lost", records: [record("x")] }));
  for (let more = 1; more < commands; more++) await settled(core.metadata.propose({ type: "reserve_ids" }).outcome);
  const newest = dumpOf(host.database);
  const lostIds = core.metadata.nextIds;
  await host.setBack(dump, core);
  return { host, newest, lostIds };
}

test("a node whose database was set back leaves word: the next starts are refused until the newest one is back", async () => {
  const { host, newest } = await setBackHost();
  for (let tries = 0; tries < 2; tries++) expect(await host.refused()).toBe("corrupt");
  newest();
  const core = await host.start();
  expect([await bodies(core, "/known"), await bodies(core, "/lost")]).toEqual([["1", "2"], ["x"]]);
  core.abandon();
});

test("a store that does not answer keeps such a node from its end for a moment only", async () => {
  const host = new Host();
  const core = await host.start();
  const dump = dumpOf(host.database);
  await settled(core.streams.create({ ...create, name: "/lost", records: [] }));
  host.store.onCreate = () => new Promise(() => {});
  dump();
  await host.clock.advance(1000 + LOST_HISTORY_MARK_MS);
  expect(await settled(core.failed)).toMatchObject({ code: "corrupt" });
});

test("what is lost for good is given up once: later starts are plain ones, no id comes again, and the lost database is refused", async () => {
  // The marker of the lost history may stand at any of the rows that the start writes.
  for (const commands of [1, 2, 3, 4, 20]) {
    const { host, newest, lostIds } = await setBackHost(commands);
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
    expect(await host.refused()).toBe("corrupt");
  }
});

test("a start that gives up may end at any call of the store: the next one gives up again, or is a plain one", async () => {
  for (let calls = 1; ; calls++) {
    const { host, lostIds } = await setBackHost();
    let left = calls;
    const breakOff = () => {
      if (--left <= 0) throw new PicoError("corrupt", "the process dies here");
    };
    host.store.onCreate = breakOff;
    host.store.onDelete = breakOff;
    host.store.onList = breakOff;
    const code = await host.refused(true);
    host.store.onCreate = () => {};
    host.store.onDelete = () => {};
    host.store.onList = () => {};
    const isRefused = (await listMarkers(host.store, "c")).length > 0 && (await host.refused()) === "corrupt";
    const core = await host.start(isRefused);
    expect(core.metadata.nextIds.nextStreamId).toBeGreaterThan(lostIds.nextStreamId);
    expect(await bodies(core, "/known")).toEqual(["1", "2"]);
    core.abandon();
    if (code === null) break;
    expect(calls).toBeLessThan(100);
  }
});

test("a life that began behind the dump is known again, and what it had not uploaded of known streams is there", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  first.abandon();
  const second = await host.start();
  await append(second, "/known", "2");
  await host.setBack(dump, second);
  expect(await host.refused()).toBe("corrupt");
  const third = await host.start(true);
  // The second life had uploaded what the first one left.
  expect(await bodies(third, "/known", 1)).toEqual(["2"]);
  third.abandon();
});

test("what was uploaded and trimmed behind the dump is missing in the middle, and the stream goes on behind it", async () => {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  await settled(core.engine.uploadNow());
  const dump = dumpOf(host.database);
  await append(core, "/known", "2");
  await settled(core.engine.uploadNow());
  await settled(core.engine.trimmer.trimNow());
  await append(core, "/known", "3");
  await host.setBack(dump, core);
  expect(await host.refused()).toBe("corrupt");
  for (const acceptsMissing of [true, false]) {
    const next = await host.start(acceptsMissing);
    expect(await bodies(next, "/known", 2)).toEqual(acceptsMissing ? ["3"] : ["3", "4"]);
    if (acceptsMissing) await append(next, "/known", "4");
    next.abandon();
  }
});

test("data objects that were merged and removed behind the dump are named by the start that gives up", async () => {
  const host = new Host();
  const core = await host.start();
  await settled(core.streams.create({ ...create, name: "/known", records: [record("1")] }));
  await settled(core.engine.uploadNow());
  const inputs = await host.store.keys("c/data/");
  const dump = dumpOf(host.database);
  // What a merge leaves behind: an object that the dump does not know, and none of those that it names.
  await append(core, "/known", "2");
  await settled(core.engine.uploadNow());
  await host.store.delete(inputs);
  await host.setBack(dump, core);
  const next = await host.start(true);
  const told = host.noted.lines.flatMap(({ text, fields }) => (text.startsWith("error: data objects") ? [fields.lost] : []));
  expect([inputs.length, told]).toEqual([1, [expect.stringContaining(`1 data object: ${inputs[0]}`)]]);
  expect(await codeOf(() => bodies(next, "/known"))).toBe("corrupt");
  next.abandon();
});

test("a store that refuses a marker for a while holds the start up, and no longer", async () => {
  const { host } = await setBackHost();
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

test("nodes whose WALs nobody else sees each give up the lost commands, and have what they had not uploaded", async () => {
  const host = new HostOfDisks();
  const first = await host.start();
  const former = await host.start(false, 2);
  await settled(former.streams.create({ ...create, name: "/known", records: [record("1")] }));
  const dump = dumpOf(host.database);
  former.abandon();
  const second = await host.start(false, 2);
  await append(second, "/known", "2");
  // Until the first one has seen all.
  await host.clock.advance(1000);
  await host.setBack(dump, first);
  expect(await settled(second.failed)).toMatchObject({ code: "corrupt" });
  for (const nodeId of [1, 2]) expect(await host.refused(false, nodeId)).toBe("corrupt");
  const one = await host.start(true, 1);
  expect(await host.refused(false, 2)).toBe("corrupt");
  const two = await host.start(true, 2);
  expect(await bodies(two, "/known", 1)).toEqual(["2"]);
  one.abandon();
  two.abandon();
});

test("a node that had not seen the lost commands stops before it takes over from one that had, and neither history is lost unasked", async () => {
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
    await host.setBack(dump, ahead);
    await settled(behind.streams.create({ ...create, name: "/since", records: [record("/since")] }));
    expect(behind.phase).toBe("serving");
    await host.clock.advance(30_000);
    expect(await settled(behind.failed)).toMatchObject({ code: "corrupt", message: expect.stringContaining("set back") });
    expect(await host.store.keys("c/wal/1/")).toEqual(segments);
    const since = dumpOf(host.database);
    for (const history of [newest, since]) {
      history();
      for (const nodeId of [1, 2]) expect(await host.refused(false, nodeId)).toBe("corrupt");
    }
    if (kept === "/lost") newest();
    const core = await host.open(true, kept === "/lost" ? 1 : 2);
    const starting = core.start(NO_ADDRESSES);
    // What it recovers of another node ends behind a pause.
    await host.clock.advance(5000);
    await settled(starting);
    expect(await bodies(core, kept)).toEqual([kept]);
    core.abandon();
  }
});

test("a node leaves word also where another one has a marker of the replaced history at the same index", async () => {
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
  expect(await host.refused()).toBe("corrupt");
  behind.abandon();
});
