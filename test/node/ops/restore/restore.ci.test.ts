/** Restores the lost database of a node from its bucket. */
import { expect, test } from "bun:test";
import { formatRegistration } from "../../../../src/domain/identity/registration.ts";
import { STREAM_IDS_PER_RESERVATION } from "../../../../src/domain/limits.ts";
import { encodeMarker, markerKey, markerPrefix } from "../../../../src/engine/gc/markers.ts";
import { ObjectWal } from "../../../../src/engine/wal/stores/object.ts";
import type { WalStore } from "../../../../src/engine/wal/wal-store.ts";
import { encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION } from "../../../../src/metadata/commands/features.ts";
import { loadState } from "../../../../src/metadata/log/snapshot-loader.ts";
import { MetadataLog } from "../../../../src/metadata/metadata-log.ts";
import { decodeLogChunk, encodeLogChunk } from "../../../../src/metadata/mirror/chunk-format.ts";
import { manifestKey } from "../../../../src/metadata/mirror/object-format.ts";
import { listKeptRemains } from "../../../../src/metadata/state/kept-remains.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../../src/node/core/node-core.ts";
import { type RestoreReport, restoreDatabase } from "../../../../src/node/ops/restore/restore.ts";
import { KEPT_REMAINS } from "../../../../src/services/erasure/unreached.ts";
import { MemoryDatabase, MemorySqlStore } from "../../../metadata/memory-sql-store.ts";
import { registerCommand } from "../../../metadata/state-fixture.ts";
import { codeOf } from "../../../support/code-of.ts";
import { coreSettings, NO_ADDRESSES } from "../../../support/core-settings.ts";
import { FaultyStore, failure } from "../../../support/faulty-store.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startCore } from "../../../support/memory-core.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { checkInvariants } from "../../../support/state-invariants.ts";
import { bodiesOf, record } from "../../../support/test-node.ts";

const SETTINGS = coreSettings({ isMirrored: true });
const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };

/** One bucket, and a database that each restore replaces. */
class Host {
  readonly clock = new ManualClock();
  readonly store = new FaultyStore(this.clock);
  database = new MemoryDatabase(this.clock);
  /** The WAL kind that started nodes register. */
  walKind: WalStore["kind"] = "object";
  /** How much time passes during a start. The recovery of another node needs some. */
  startMs = 0;
  #seed = 0;

  async start(database = this.database, nodeId = 1): Promise<NodeCore> {
    const core = await settled(
      NodeCore.open({
        clock: this.clock,
        random: new SeededRandom(++this.#seed),
        log: silentLog,
        sql: new MemorySqlStore(database),
        store: this.store,
        wal: Object.assign(new ObjectWal(this.store, "c"), { kind: this.walKind }),
        settings: { ...SETTINGS, nodeId },
        incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
      }),
    );
    if (this.startMs === 0) {
      await startCore(this.clock, core);
      return core;
    }
    const starting = core.start(NO_ADDRESSES);
    await this.clock.advance(this.startMs);
    await settled(starting);
    return core;
  }

  /** Removes the first byte of each object. */
  async corrupt(keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      const bytes = (await this.store.inner.read(key)) ?? new Uint8Array();
      await this.store.inner.delete([key]);
      await this.store.inner.create(key, bytes.subarray(1));
    }
  }

  /** Discards the database and restores a new one from the bucket. */
  async restore(isForced = false, wal: WalStore = new ObjectWal(this.store, "c")): Promise<RestoreReport> {
    await this.clock.advance(5);
    const report = await settled(
      restoreDatabase({
        store: this.store,
        wal,
        openDatabase: async () => {
          this.database = new MemoryDatabase(this.clock);
          return new MemorySqlStore(this.database);
        },
        clusterId: "c",
        nodeId: 1,
        clock: this.clock,
        random: new SeededRandom(++this.#seed),
        log: silentLog,
        isForced,
        onProgress: () => undefined,
      }),
    );
    await this.clock.advance(5);
    return report;
  }
}

function rowId(database: MemoryDatabase, index: number): string {
  return database.statements.readLog(index - 1, 1).rows[0]?.rowId ?? "";
}

async function bodies(core: NodeCore, name: string): Promise<string[]> {
  return bodiesOf(await settled(core.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 100_000 })));
}

/** `NODE@EPOCH STATE` of every registration in the restored database. */
async function registrations(host: Host): Promise<string[]> {
  const { clock, database } = host;
  const deps = { clock, random: new SeededRandom(0), logger: silentLog, onFatal: () => undefined };
  const log = await settled(MetadataLog.open({ store: new MemorySqlStore(database), ...deps }));
  const found = [...log.view.registrations()].map(({ name, state }) => `${formatRegistration(name)} ${state}`);
  await settled(log.stop());
  return found;
}

async function append(core: NodeCore, name: string, ...texts: string[]): Promise<void> {
  const request = { name, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
  await settled(core.streams.append({ ...request, records: texts.map((text) => record(text)) }));
}

test("a node on a restored database has every acknowledged record of the streams that the mirror knew", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await settled(first.streams.create({ ...create, name: "/b", records: [record("1")] }));
  await append(first, "/a", "2", "3");
  await host.clock.advance(2000);
  // This stream is unknown to the restored state too, but its delete is mirrored, so it must not be reported as lost.
  await settled(first.streams.create({ ...create, name: "/gone", records: [record("x")] }));
  await settled(first.streams.delete("/gone"));
  await settled(
    first.metadata.propose({ type: "prepare_objects", randoms: ["00ff00ff00ff00ff"], expiresAtMs: host.clock.nowMs() + 1e9 }).outcome,
  );
  await host.clock.advance(2000);
  const known = first.metadata.stateHash();
  expect(first.mirror?.stats).toMatchObject({ coveredIndex: known.index, behindRows: 0 });
  // Just before the crash: an append to a known stream, and a create that never reaches the mirror.
  host.store.onCreate = (key) => {
    if (key.includes("/mirror/")) throw failure();
  };
  await append(first, "/a", "4");
  await settled(first.streams.create({ ...create, name: "/late", records: [record("x"), record("y")] }));
  first.abandon();
  host.store.onCreate = () => {};

  const report = await host.restore();
  expect(report).toMatchObject({
    snapshotIndex: 0,
    mirroredIndex: known.index,
    stateHash: known.rowSum.toString(16).padStart(16, "0"),
    streams: 2,
    takenBack: [],
    lostStreamCount: 1,
    orphanCount: 0,
    problems: [],
  });
  expect(report.lostStreams).toEqual([{ streamId: expect.any(Number), records: 2 }]);
  expect(report.walSegments).toBeGreaterThan(0);
  const second = await host.start();
  expect(await bodies(second, "/a")).toEqual(["1", "2", "3", "4"]);
  expect(await bodies(second, "/b")).toEqual(["1"]);
  await append(second, "/a", "5");
  await host.clock.advance(5000);
  await settled(second.stop());
  const state = await loadState(new MemorySqlStore(host.database));
  checkInvariants(state);
});

test.each([
  ["keeps the object of an upload that the mirror lacks, and an erasure names it as unreached", true],
  ["keeps nothing if the mirror has every upload, and an erasure names no orphans", false],
])("a restore that loses no record %s", async (_name, isMirrorBehind) => {
  const host = new Host();
  const key = Buffer.from("alice");
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [{ ...record("secret"), key }] }));
  await host.clock.advance(2000);
  host.store.onCreate = (created) => {
    if (isMirrorBehind && created.includes("/mirror/")) throw failure();
  };
  await settled(first.engine.uploadNow());
  await host.clock.advance(2000);
  first.abandon();
  host.store.onCreate = () => {};

  const report = await host.restore();
  expect(report).toMatchObject({ orphanCount: isMirrorBehind ? 1 : 0, lostStreamCount: 0, problems: [] });
  const second = await host.start();
  expect(await bodies(second, "/a")).toEqual(["secret"]);
  const { unreached } = await settled(second.erasures.start("/a", [key]));
  expect(unreached.includes(KEPT_REMAINS)).toBe(isMirrorBehind);
  expect(listKeptRemains(second.metadata.view).map(({ kind }) => kind)).toEqual(isMirrorBehind ? ["orphans"] : []);
  expect(report.kept).toEqual(isMirrorBehind ? [expect.stringContaining("pico admin gc release orphans-")] : []);
  second.abandon();
});

test("reports a WAL without segments as unchecked, and the node replays those that are put back before it starts", async () => {
  const host = new Host();
  const first = await host.start();
  const { nodeEpoch } = first.metadata.registration ?? { nodeEpoch: 0 };
  const walKeys: string[] = [];
  host.store.onCreate = (key) => {
    if (key.includes("/wal/")) walKeys.push(key);
  };
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await append(first, "/a", "2");
  await host.clock.advance(2000);
  first.abandon();
  const saved = new Map<string, Uint8Array>();
  for (const key of walKeys) saved.set(key, (await host.store.inner.read(key)) ?? new Uint8Array());
  await host.store.inner.delete(walKeys);

  expect(await host.restore()).toMatchObject({ walSegments: 0, uncheckedWals: [`1@${nodeEpoch}`], problems: [] });
  for (const [key, bytes] of saved) await host.store.inner.create(key, bytes);
  const second = await host.start();
  expect(await bodies(second, "/a")).toEqual(["1", "2"]);
  await host.clock.advance(5000);
  await settled(second.stop());
  expect(await host.restore()).toMatchObject({ uncheckedWals: [] });
});

test("repeating a restore before the node starts reports the same lost streams", async () => {
  const host = new Host();
  const first = await host.start();
  await host.clock.advance(2000);
  host.store.onCreate = (key) => {
    if (key.includes("/mirror/")) throw failure();
  };
  await settled(first.streams.create({ ...create, name: "/late", records: [record("x")] }));
  first.abandon();
  host.store.onCreate = () => {};
  const { lostStreams } = await host.restore();
  expect(lostStreams).toEqual([{ streamId: expect.any(Number), records: 1 }]);
  expect((await host.restore()).lostStreams).toEqual(lostStreams);
});

test("ids and epochs assigned by lost commands are not reused", async () => {
  const host = new Host();
  const first = await host.start();
  await host.clock.advance(2000);
  const mirrored = first.metadata.nextIds;
  host.store.onCreate = (key) => {
    if (key.includes("/mirror/")) throw failure();
  };
  for (let i = 0; i < 20; i++) await settled(first.metadata.propose({ type: "reserve_ids" }).outcome);
  const randoms = Array.from({ length: 50 }, () => "00ff00ff00ff00ff");
  await settled(first.metadata.propose({ type: "prepare_objects", randoms, expiresAtMs: host.clock.nowMs() + 1e9 }).outcome);
  const lost = first.metadata.nextIds;
  const epoch = first.metadata.registration?.nodeEpoch ?? 0;
  first.abandon();
  host.store.onCreate = () => {};
  await host.restore();
  const second = await host.start();
  expect(lost.nextStreamId).toBeGreaterThan(mirrored.nextStreamId);
  expect(second.metadata.nextIds.nextStreamId).toBeGreaterThan(lost.nextStreamId + STREAM_IDS_PER_RESERVATION);
  expect(second.metadata.nextIds.nextObjectId).toBeGreaterThan(lost.nextObjectId);
  expect(second.metadata.registration?.nodeEpoch).toBeGreaterThan(epoch + 1);
  second.abandon();
});

test("object ids found in the store are not reused, however high they are", async () => {
  const host = new Host();
  const first = await host.start();
  await host.clock.advance(2000);
  first.abandon();
  const objectId = 2 ** 45;
  await host.store.inner.create(`c/data/00ff00ff00ff00ff/${objectId}`, new Uint8Array(1));
  await host.restore();
  const second = await host.start();
  expect(second.metadata.nextIds.nextObjectId).toBeGreaterThan(objectId);
  second.abandon();
});

test("a restore ends its own registration, fences the others and is mirrored, even if its clock is behind", async () => {
  const host = new Host();
  const first = await host.start();
  const { nodeEpoch } = first.metadata.registration ?? { nodeEpoch: 0 };
  const other = { nodeId: 2, nodeEpoch: 7 };
  const register = {
    ...registerCommand(other),
    commandVersion: COMMAND_VERSION,
    wal: { kind: "object", description: new ObjectWal(host.store, "c").description },
  } as const;
  const payload = encodeBatch([encodeCommand(register)]);
  host.database.statements.insertBatch({ rowId: "2".repeat(32), proposer: other, batch: 0, payload, fences: [] });
  await host.clock.advance(2000);
  first.abandon();
  host.clock.stepWall(-3_600_000);
  const { mirroredIndex } = await host.restore();
  expect(await registrations(host)).toEqual([`1@${nodeEpoch} fenced`, `1@${nodeEpoch + 1} ended`, "2@7 fenced"]);
  expect((await host.restore()).mirroredIndex).toBeGreaterThan(mirroredIndex);
});

test("a restore rereads a mirror that advances meanwhile", async () => {
  const host = new Host();
  const zombie = await host.start();
  await settled(zombie.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await host.clock.advance(2000);
  let rounds = 0;
  host.store.onCreate = async (key) => {
    if (!key.includes("/mirror/") || rounds > 0) return;
    rounds += 1;
    await zombie.streams.create({ ...create, name: "/b", records: [] });
    await zombie.mirror?.cover(zombie.metadata.view.appliedIndex);
  };
  expect(await host.restore()).toMatchObject({ streams: 2, problems: [] });
  zombie.abandon();
});

test("a marker written by a running node causes a retry, or `unavailable` if it keeps happening, but not `corrupt`", async () => {
  for (const isEndless of [false, true]) {
    const host = new Host();
    const zombie = await host.start();
    await host.clock.advance(2000);
    let rounds = 0;
    host.store.onList = async (prefix) => {
      if (prefix !== markerPrefix("c") || (rounds > 0 && !isEndless)) return;
      rounds += 1;
      await zombie.streams.create({ ...create, name: `/${rounds}`, records: [] });
      const { appliedIndex: index } = zombie.metadata.view;
      await zombie.mirror?.cover(index);
      const { clusterIdentity } = zombie.metadata;
      const marker = { index, rowId: rowId(lost, index), clusterIdentity, clusterId: "c" };
      await host.store.inner.create(markerKey("c", index), encodeMarker(marker));
    };
    const lost = host.database;
    if (isEndless) expect(await codeOf(() => host.restore())).toBe("unavailable");
    else expect((await host.restore()).streams).toBe(1);
    zombie.abandon();
  }
});

test("a lost local WAL, or a local WAL in place of a bucket's, needs --force, which ends the registration", async () => {
  for (const [kind, kindNow] of [
    ["local", "object"],
    ["object", "local"],
  ] as const) {
    const host = new Host();
    host.walKind = kind;
    const first = await host.start();
    const { nodeEpoch } = first.metadata.registration ?? { nodeEpoch: 0 };
    await settled(first.streams.create({ ...create, name: "/a", records: [] }));
    await host.clock.advance(2000);
    first.abandon();
    const wal = Object.assign(new ObjectWal(host.store, "c"), { kind: kindNow });
    expect(await codeOf(() => host.restore(false, wal))).toBe("corrupt");
    await host.restore(true, wal);
    expect(await registrations(host)).toContain(`1@${nodeEpoch} ended`);
  }
});

test("rejects the WAL of an unknown registration if the log has a later epoch of that node", async () => {
  const host = new Host();
  const first = await host.start();
  const { nodeEpoch } = first.metadata.registration ?? { nodeEpoch: 0 };
  await host.clock.advance(2000);
  first.abandon();
  await host.store.inner.create(`c/wal/1/${nodeEpoch - 1}/0000000000000001`, new Uint8Array(1));
  expect(await codeOf(() => host.restore(true))).toBe("corrupt");
});

test("a corrupt last chunk fails the restore, and --force does not help if all chunks are corrupt", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [] }));
  await host.clock.advance(2000);
  const before = await host.store.keys("c/mirror/log/");
  await settled(first.streams.create({ ...create, name: "/b", records: [] }));
  await host.clock.advance(2000);
  first.abandon();
  const last = (await host.store.keys("c/mirror/log/")).filter((key) => !before.includes(key));
  await host.corrupt(last);
  expect(await codeOf(() => host.restore())).toBe("corrupt");
  await host.corrupt(before);
  expect(await codeOf(() => host.restore(true))).toBe("corrupt");
});

test("rejects a mirror that lacks its beginning and has no snapshot, and reports where the log resumes", async () => {
  const host = new Host();
  const first = await host.start();
  await host.clock.advance(2000);
  const beginning = await host.store.keys("c/mirror/log/");
  const { index } = first.metadata.stateHash();
  await settled(first.streams.create({ ...create, name: "/a", records: [] }));
  await host.clock.advance(2000);
  first.abandon();
  await host.store.inner.delete(beginning);
  const errorMessage = host.restore().then(
    () => "resolved",
    (error: Error) => error.message,
  );
  expect(await errorMessage).toContain(`stops at 0 and resumes at ${index + 1}`);
});

test("rejects a mirror that contains chunks of two databases", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [] }));
  await host.clock.advance(2000);
  const before = await host.store.keys("c/mirror/log/");
  await settled(first.streams.create({ ...create, name: "/b", records: [] }));
  await host.clock.advance(2000);
  first.abandon();
  const [key = ""] = (await host.store.keys("c/mirror/log/")).filter((found) => !before.includes(found));
  const chunk = decodeLogChunk((await host.store.inner.read(key)) ?? new Uint8Array(), "c", Number(key.slice(-16)));
  await host.store.inner.delete([key]);
  await host.store.inner.create(key, encodeLogChunk({ clusterId: "c", clusterIdentity: "e".repeat(32) }, chunk));
  const errorMessage = host.restore(true).then(
    () => "resolved",
    (error: Error) => error.message,
  );
  expect(await errorMessage).toContain("two databases were mirrored");
});

test("restores the same state from a snapshot and later rows, and falls back if the snapshot is corrupt", async () => {
  const host = new Host();
  const first = await host.start();
  for (const round of [1, 2]) {
    await settled(first.streams.create({ ...create, name: `/${round}`, records: [record("1")] }));
    for (let i = 0; i < 1200; i++) first.metadata.propose({ type: "resize", nodeId: 1, slots: i + round });
    await host.clock.advance(20_000);
    await settled(first.mirror?.takeSnapshot());
  }
  // Only the snapshot shows that this stream was created before the other one.
  await settled(first.streams.delete("/1"));
  await host.clock.advance(3000);
  const known = first.metadata.stateHash();
  first.abandon();
  const copy = await host.store.keys("c/mirror/snapshot/");
  expect(copy.filter((key) => key.endsWith("manifest")).length).toBe(2);
  const report = await host.restore();
  expect(report).toMatchObject({ mirroredIndex: known.index, streams: 1, lostStreamCount: 0, problems: [] });
  expect(report.snapshotIndex).toBeGreaterThan(0);
  expect(report.stateHash).toBe(known.rowSum.toString(16).padStart(16, "0"));
  await host.store.inner.delete([manifestKey("c", report.snapshotIndex).replace("manifest", "000000")]);
  const again = await host.restore();
  expect(again.snapshotIndex).toBeLessThan(report.snapshotIndex);
  expect(again.problems.join()).toContain(`the snapshot at ${report.snapshotIndex} could not be used`);
  const second = await host.start();
  expect(await bodies(second, "/2")).toEqual(["1"]);
  second.abandon();
});

test("a process still running on the lost database acknowledges nothing once the restored node serves", async () => {
  const host = new Host();
  const zombie = await host.start();
  await settled(zombie.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await host.clock.advance(2000);
  const lost = host.database;
  await host.restore();
  expect(host.database).not.toBe(lost);
  // It can still acknowledge between the restore and the startup. Those records are in its WAL and are replayed.
  await append(zombie, "/a", "2");
  const second = await host.start();
  const late = codeOf(() => append(zombie, "/a", "3"));
  await host.clock.advance(2000);
  expect(await late).not.toBeNull();
  expect(await bodies(second, "/a")).toEqual(["1", "2"]);
  await append(second, "/a", "4");
  await host.clock.advance(20_000);
  expect(zombie.phase).toBe("stopped");
  expect(second.phase).toBe("serving");
  second.abandon();
  const report = await host.restore();
  expect(report.problems).toEqual([]);
});

test("re-creates a registration whose command was lost, and recovers its WAL", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  // Without the hold, the second incarnation would trim the WAL based on commands that this test then discards.
  await settled(first.metadata.propose({ type: "hold_removal", untilMs: host.clock.nowMs() + 3_600_000 }).outcome);
  await host.clock.advance(2000);
  const mirrored = await host.store.keys("c/mirror/");
  first.abandon();
  await host.clock.advance(10);
  const second = await host.start();
  await append(second, "/a", "2");
  const { nodeEpoch } = second.metadata.registration ?? { nodeEpoch: 0 };
  second.abandon();
  // Roll the mirror back to before the second incarnation, as if an old copy had been put back.
  const newer = (await host.store.keys("c/mirror/")).filter((key) => !mirrored.includes(key));
  await host.store.inner.delete(newer);
  const report = await host.restore();
  expect(report.takenBack).toEqual([`1@${nodeEpoch}`]);
  const third = await host.start();
  expect(await bodies(third, "/a")).toEqual(["1", "2"]);
  third.abandon();
});

test("rejects a missing mirror, a gap in the mirror, and a marker that the mirror does not contain", async () => {
  const host = new Host();
  expect(await codeOf(() => host.restore())).toBe("settings");
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await host.clock.advance(2000);
  await settled(first.streams.create({ ...create, name: "/b", records: [] }));
  await host.clock.advance(2000);
  await settled(first.streams.create({ ...create, name: "/c", records: [] }));
  await host.clock.advance(2000);
  first.abandon();
  const [, middle = ""] = await host.store.keys("c/mirror/log/");
  const bytes = (await host.store.inner.read(middle)) ?? new Uint8Array();
  await host.store.inner.delete([middle]);
  host.store.takeCalls();
  for (const isForced of [false, true]) expect(await codeOf(() => host.restore(isForced))).toBe("corrupt");
  expect(host.store.takeCalls().filter((call) => call === "create" || call === "delete")).toEqual([]);
  await host.store.inner.create(middle, bytes);
  const marker = { index: 500, rowId: "ab".repeat(16), clusterIdentity: first.metadata.clusterIdentity, clusterId: "c" };
  await host.store.inner.create(markerKey("c", 500), encodeMarker(marker));
  expect(await codeOf(() => host.restore(true))).toBe("corrupt");
  // A marker that is listed but cannot be read must not count as reached.
  host.store.hides = (key) => key === markerKey("c", 500);
  expect(await codeOf(() => host.restore(true))).toBe("storage_failed");
  host.store.hides = () => false;
  await host.store.inner.delete([markerKey("c", 500)]);
  for (const other of [{ rowId: "ab".repeat(16) }, { rowId: rowId(host.database, 2), clusterIdentity: "e".repeat(32) }]) {
    await host.store.inner.create(markerKey("c", 2), encodeMarker({ ...marker, index: 2, ...other }));
    expect(await codeOf(() => host.restore(true))).toBe("corrupt");
    await host.store.inner.delete([markerKey("c", 2)]);
  }
  expect((await host.restore()).streams).toBe(3);
});

test("names a missing data object, and continues without it only with --force", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await host.clock.advance(2000);
  await settled(first.stop());
  const [object = ""] = await host.store.keys("c/data/");
  const bytes = (await host.store.inner.read(object)) ?? new Uint8Array();
  await host.store.inner.delete([object]);
  // A truncated object counts as missing.
  await host.store.inner.create(object, bytes.subarray(1));
  expect(await codeOf(() => host.restore())).toBe("corrupt");
  await host.store.inner.delete([object]);
  const errorMessage = host.restore().then(
    () => "resolved",
    (error: Error) => error.message,
  );
  expect(await errorMessage).toContain(object);
  // An unrelated key that ends in something like an object id.
  await host.store.inner.create("c/data/report/9007199254740990", new Uint8Array(1));
  const report = await host.restore(true);
  expect(report.problems.join()).toContain(object);
  expect(report.objects).toBe(0);
  expect(report.orphanCount).toBe(0);
});

test("startup on an empty database fails and suggests pico restore if the store has a mirror", async () => {
  const host = new Host();
  const first = await host.start();
  await host.clock.advance(2000);
  first.abandon();
  const empty = new MemoryDatabase(host.clock);
  const errorMessage = host.start(empty).then(
    () => "resolved",
    (error: Error) => error.message,
  );
  expect(await errorMessage).toContain("pico restore");
});

test("an empty WAL in a bucket with a different name is accepted only with --force, and a node then starts on it", async () => {
  const host = new Host();
  const first = await host.start();
  // A create without records writes nothing to the WAL.
  await settled(first.streams.create({ ...create, name: "/a", records: [] }));
  await host.clock.advance(2000);
  expect(await host.store.keys("c/wal/")).toEqual([]);
  const previous = host.store.description;
  Object.assign(host.store, { description: "copy:" });
  host.store.takeCalls();
  const errorMessage = host.restore().then(
    () => "resolved",
    (error: Error) => error.message,
  );
  expect(await errorMessage).toContain(`were in the WAL ${previous}, below c/wal/, and are missing from copy:, below c/wal/`);
  expect(host.store.takeCalls().filter((call) => call === "create" || call === "delete")).toEqual([]);
  expect(await errorMessage).toContain("select that WAL with --wal");
  const report = await host.restore(true);
  expect(report.problems).toEqual([expect.stringContaining("nothing is lost if this WAL is a complete copy of that one")]);
  // It is really the same bucket, so the old writer is already fenced.
  const late = codeOf(() => append(first, "/a", "late"));
  await host.clock.advance(2000);
  expect(await late).toBe("durability");
  // The problem is reported only once.
  expect((await host.restore()).problems).toEqual([]);
  const second = await host.start();
  await append(second, "/a", "1");
  expect(await bodies(second, "/a")).toEqual(["1"]);
  second.abandon();
});

test("accepts a bucket with a different name if it contains the WAL's segments", async () => {
  const host = new Host();
  const first = await host.start();
  await settled(first.streams.create({ ...create, name: "/a", records: [record("1")] }));
  await host.clock.advance(2000);
  first.abandon();
  Object.assign(host.store, { description: "copy:" });
  expect((await host.restore()).problems).toEqual([]);
  const second = await host.start();
  expect(await bodies(second, "/a")).toEqual(["1"]);
  second.abandon();
});

/** Nodes 2 and 3 each create a stream that is named after them, and crash with its record in their WAL. */
async function crashTwoNodes(walKind: WalStore["kind"]): Promise<Host> {
  const host = new Host();
  host.walKind = walKind;
  const nodes: NodeCore[] = [];
  for (const nodeId of [2, 3]) {
    const node = await host.start(host.database, nodeId);
    await settled(node.streams.create({ ...create, name: `/${nodeId}`, records: [record("old")] }));
    nodes.push(node);
  }
  await host.clock.advance(5000);
  for (const node of nodes) node.abandon();
  host.walKind = "object";
  host.startMs = 30_000;
  return host;
}

async function expectOneNodeToServeAll(host: Host, kept: readonly string[]): Promise<void> {
  const node = await host.start();
  expect(Array.from(node.metadata.view.unendedRegistrations(), ({ name }) => name.nodeId)).toEqual([1]);
  for (const name of ["/2", "/3"]) {
    await append(node, name, "new");
    expect(await bodies(node, name)).toEqual([...kept, "new"]);
  }
  node.abandon();
}

test("one node serves the streams of all nodes after --force has given up their WALs in Postgres", async () => {
  const host = await crashTwoNodes("postgres");
  await host.store.inner.delete(await host.store.keys("c/wal/"));
  expect(await codeOf(() => host.restore())).toBe("corrupt");
  await host.restore(true);
  await expectOneNodeToServeAll(host, []);
});

test.each(["the same", "another"])("one node recovers the records of all nodes from a bucket with %s name", async (name) => {
  const host = await crashTwoNodes("object");
  if (name === "another") Object.assign(host.store, { description: "copy:" });
  expect((await host.restore()).problems).toEqual([]);
  await expectOneNodeToServeAll(host, ["old"]);
});

test("a node does not give up the WALs of other nodes if it starts with a location that lacks them", async () => {
  const host = await crashTwoNodes("object");
  await host.restore();
  Object.assign(host.store, { description: "other:" });
  await host.store.inner.delete(await host.store.keys("c/wal/"));
  const node = await host.start();
  expect([2, 3].map((nodeId) => node.metadata.view.currentRegistration(nodeId)?.state)).toEqual(["fenced", "fenced"]);
  node.abandon();
});
