/** That the stage `table` of an erasure ends only once the rows are gone, and that it does end, whatever else happens to the table. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { formatOrigins, sourceTagOf } from "../../../src/domain/copy-origins.ts";
import { ORIGINS_HEADER } from "../../../src/domain/origins-header.ts";
import { LATE_WRITE_MS } from "../../../src/engine/gc/plan.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { FLOOR_VERSION } from "../../../src/metadata/commands/floor.ts";
import { erasureMark } from "../../../src/metadata/state/erasure-mark.ts";
import { type TableChange, writeNextVersion } from "../../../src/services/export/iceberg/next-version.ts";
import { dataFileKey } from "../../../src/services/export/iceberg/table-paths.ts";
import { advanceUntil, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { statusOf } from "../erasure/stored-bytes.ts";
import { create, entryOf } from "../ownership/node-group.ts";
import { ERASED, type ErasureTestStage, findBytes, recordOf, startErasureStage } from "./erasure-stage.ts";

setDefaultTimeout(120_000);
const SEQ = 2;
const PAIR = [recordOf(ERASED, 0), recordOf("bob", 1)];
const NEW_FILES = /\/\d+-\d+[^/]*\.parquet$/;
const { signal } = new AbortController();

async function startWithRows(options?: Parameters<typeof startErasureStage>[0]): Promise<ErasureTestStage> {
  const stage = await startErasureStage(options);
  await stage.addFile(...PAIR);
  return stage;
}

async function expectErased(stage: ErasureTestStage, offsets: readonly bigint[] = [1n]): Promise<void> {
  await stage.reach("payloads");
  expect([await findBytes(stage.store), await stage.column(SEQ)]).toEqual([[], [...offsets]]);
}

async function expectStuck(stage: ErasureTestStage, note: string, isFailing: boolean): Promise<void> {
  await stage.reach("table");
  await stage.clock.advance(15_000);
  expect(stage.erasure()).toMatchObject({ stage: "table", note: expect.stringContaining(note), isFailing });
}

/** Appends `PAIR` and flushes. The export reads the records, and then stops until the result is called. */
async function pauseEncoding(stage: ErasureTestStage): Promise<() => void> {
  const gate = Promise.withResolvers<void>();
  let isPaused = false;
  const { read } = stage.core.engine;
  const reads = spyOn(stage.core.engine, "read").mockImplementation(async (entry, bounds) => {
    const page = await read.call(stage.core.engine, entry, bounds);
    // The read of a sample has no limit on its records.
    if (bounds.recordsMax === 0) return page;
    reads.mockRestore();
    isPaused = true;
    await gate.promise;
    return page;
  });
  await stage.appendRecords("/s", PAIR);
  stage.core.files.flush("/s", signal).catch(() => {});
  await advanceUntil(stage.clock, () => isPaused);
  return gate.resolve;
}

test.each([
  ["turned off", null],
  ["switched to plain files", "jsonl"],
] as const)("a table that is %s loses the rows, also those of a file that was only planned", async (_, format) => {
  using stage = await startWithRows();
  stage.store.fault = { keys: NEW_FILES, when: "after" };
  const sizes = spyOn(stage.store, "size").mockRejectedValue(new PicoError("storage_failed", "access denied"));
  await expect(stage.addFile(...PAIR)).rejects.toThrow("failing");
  stage.store.fault = { keys: /\.jsonl$/, when: "before" };
  await stage.configure({ format });
  sizes.mockRestore();
  expect(stage.store.count(NEW_FILES)).toBe(2);
  await stage.erase();
  await expectErased(stage);
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  await expectErased(stage, [1n, 3n]);
});

test("an export that is failing does not delay the erasure, and continues without the records", async () => {
  using stage = await startWithRows();
  stage.store.fault = { keys: NEW_FILES, when: "before" };
  await expect(stage.addFile(...PAIR)).rejects.toThrow("failing");
  await stage.erase();
  await expectErased(stage);
  stage.store.fault = null;
  await stage.flush();
  await expectErased(stage, [1n, 3n]);
});

test("a file that waits for its commit is committed and searched", async () => {
  using stage = await startErasureStage();
  await stage.configure({ intervalMs: 100_000 });
  await stage.appendRecords("/s", PAIR);
  await advanceUntil(stage.clock, () => stage.table().pointer.waiting.length > 0, { limitMs: 120_000 });
  await stage.erase();
  await expectErased(stage);
});

test.each(["iceberg", "parquet", "jsonl"] as const)(
  "a file of %s whose records were read before the erasure is encoded again",
  async (format) => {
    using stage = await startErasureStage({ format });
    const resume = await pauseEncoding(stage);
    await stage.startErasure();
    await stage.reach("done");
    resume();
    await stage.flush();
    const filesOfBob = (await findBytes(stage.store, "bob")).filter((key) => !key.endsWith(".avro"));
    expect([await findBytes(stage.store), filesOfBob.length]).toEqual([[], 1]);
  },
);

test("a late plan of a file from before the erasure is rejected", async () => {
  using stage = await startWithRows();
  await stage.appendRecords("/s", PAIR);
  await stage.configure({ format: null });
  await stage.erase();
  await stage.configure({ format: "iceberg" });
  const { scopeId, directory } = stage.table();
  const key = dataFileKey(directory.key, stage.clock.nowMs(), `${scopeId}-2`, new SeededRandom(2));
  const plan = { to: 4, key, format: "iceberg", sizeBytes: 0 } as const;
  const outcome = await settled(stage.core.metadata.propose({ type: "plan_file", streamId: scopeId, from: 2, plan }).outcome);
  expect(outcome).toMatchObject({ applied: false, code: "not_due" });
});

test("the erasure waits for the create of a planned file", async () => {
  using stage = await startErasureStage();
  const gate = Promise.withResolvers<void>();
  const create = stage.store.createStreamed.bind(stage.store);
  const creates = spyOn(stage.store, "createStreamed").mockImplementationOnce((...call) => gate.promise.then(() => create(...call)));
  await stage.appendRecords("/s", PAIR);
  stage.core.files.flush("/s", signal).catch(() => {});
  await advanceUntil(stage.clock, () => creates.mock.calls.length > 0);
  await stage.startErasure();
  await expectStuck(stage, "waiting for the table's latest files", false);
  gate.resolve();
  await expectErased(stage);
});

test("a file that a former owner creates after the stage is deleted before the records are gone", async () => {
  using stage = await startWithRows();
  const [key = ""] = (await findBytes(stage.store)).filter((each) => NEW_FILES.test(each));
  const file = (await stage.store.read(key)) ?? new Uint8Array();
  await stage.erase();
  await stage.store.create(key, file);
  await stage.addFile(recordOf("bob", 2));
  await stage.reach("done");
  await expectErased(stage, [1n, 2n]);
});

test("a file that is created after the records are gone is deleted some minutes later, even across a restart", async () => {
  using stage = await startWithRows();
  const [key = ""] = (await findBytes(stage.store)).filter((each) => NEW_FILES.test(each));
  const file = (await stage.store.read(key)) ?? new Uint8Array();
  await stage.erase();
  await stage.reach("done");
  await stage.store.create(key, file);
  await stage.restart();
  await stage.addFile(recordOf("bob", 2));
  const isConfirmed = (): boolean => stage.erasure()?.confirmedBy.length === 1;
  await advanceUntil(stage.clock, isConfirmed, { stepMs: 5000, limitMs: 2 * LATE_WRITE_MS, what: "the second delete" });
  await expectErased(stage, [1n, 2n]);
});

test.each(["iceberg", "parquet", "jsonl"] as const)("the export to %s goes on if every record of its plan is erased", async (format) => {
  using stage = await startErasureStage({ format });
  stage.store.fault = { keys: /\.(parquet|jsonl)$/, when: "before" };
  await expect(stage.addFile(recordOf(ERASED, 0))).rejects.toThrow("failing");
  await stage.erase();
  stage.store.fault = null;
  await stage.addFile(recordOf("bob", 1));
  expect([await findBytes(stage.store), await stage.status()]).toMatchObject([[], { error: null, lagRecords: 0 }]);
  expect(await findBytes(stage.store, "bob")).not.toEqual([]);
});

test("no empty file is written for records that were erased while they waited for their interval", async () => {
  using stage = await startErasureStage({ format: "jsonl" });
  await stage.appendRecords("/s", [recordOf(ERASED, 0)]);
  await stage.clock.advance(3000);
  await stage.erase();
  await stage.flush();
  expect([...stage.store.keys]).toEqual([]);
});

test("a store that refuses deletes keeps the stage open, and is reported once", async () => {
  using stage = await startWithRows();
  stage.store.failsDeletes = true;
  await stage.startErasure();
  await expectStuck(stage, "access denied", true);
  const proposals = spyOn(stage.core.metadata, "propose");
  await stage.clock.advance(30_000);
  expect(proposals.mock.calls.filter(([{ type }]) => type === "report_erasure")).toEqual([]);
  stage.store.failsDeletes = false;
  await expectErased(stage);
  expect(stage.erasure()?.isFailing).toBe(false);
});

test("a store that refuses to list keeps the stage open", async () => {
  using stage = await startWithRows();
  const lists = spyOn(stage.store, "list").mockRejectedValue(new PicoError("storage_failed", "listing denied"));
  await stage.startErasure();
  await expectStuck(stage, "listing denied", true);
  lists.mockRestore();
  await expectErased(stage);
});

test("a damaged file is reported, and does not stop the node", async () => {
  using stage = await startWithRows();
  const [key = ""] = [...stage.store.keys].filter((each) => NEW_FILES.test(each));
  const file = (await stage.store.read(key)) ?? new Uint8Array();
  await stage.store.replace(key, new Uint8Array(file.length));
  await stage.startErasure();
  await expectStuck(stage, `${key} is damaged`, true);
  await stage.store.replace(key, file);
  await expectErased(stage);
});

test("nothing is deleted until the mirror has the commit, because a restore from it needs the earlier version", async () => {
  using stage = await startWithRows({ isMirrored: true });
  const keys = [...stage.store.keys];
  const cover = spyOn(stage.core.mirror, "cover").mockResolvedValue(false);
  await stage.startErasure();
  await expectStuck(stage, "waiting for the mirror", true);
  expect([keys.filter((key) => !stage.store.keys.has(key)), await stage.column(SEQ)]).toEqual([[], [1n]]);
  cover.mockRestore();
  await expectErased(stage);
});

test("nothing is deleted during a backup, and the note that says so replaces a failure", async () => {
  using stage = await startWithRows();
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.startErasure();
  await expectStuck(stage, "access denied", true);
  await stage.holdDeletes(stage.clock.nowMs() + 3_600_000);
  const keys = [...stage.store.keys];
  stage.store.fault = null;
  await expectStuck(stage, "waiting for a backup", false);
  expect([keys.filter((key) => !stage.store.keys.has(key)), await stage.column(SEQ)]).toEqual([[], [1n]]);
  await stage.holdDeletes(null);
  await expectErased(stage);
});

test.each([
  ["the new data file", /merged/],
  ["a manifest", /manifest-/],
  ["a metadata file", /metadata\.json$/],
  ["the version hint", /version-hint/],
  ["the last manifest list", /snap-\d+-e/],
])("a new committer finishes after a crash that follows the write of %s", async (name, keys) => {
  // Beside older nodes, an erasure always ends with a snapshot of its own.
  using stage = await startWithRows(name === "the last manifest list" ? { commandVersion: FLOOR_VERSION } : {});
  stage.store.fault = { keys, when: "after" };
  stage.store.failsDeletes = true;
  await stage.startErasure();
  await advanceUntil(stage.clock, () => stage.erasure()?.isFailing === true);
  await stage.restart(() => {
    stage.store.fault = null;
    stage.store.failsDeletes = false;
  });
  await expectErased(stage);
});

test("a table that always has a commit due is erased, and keeps every new row", async () => {
  using stage = await startWithRows({ snapshotsMax: 3 });
  await stage.configure({ intervalMs: 1000 });
  const offsets = [1n];
  // Each commit takes so long that another file is due when it ends.
  const replace = stage.store.replace.bind(stage.store);
  const replaces = spyOn(stage.store, "replace").mockImplementation(async (...call) => {
    await new Promise<void>((resolve) => stage.clock.schedule(4000, resolve));
    return replace(...call);
  });
  const appendForASecond = async (): Promise<void> => {
    offsets.push(BigInt(offsets.length + 1));
    await stage.appendRecords("/s", [recordOf("bob", 0)]);
    await stage.clock.advance(1000);
  };
  for (let second = 0; second < 8; second++) await appendForASecond();
  await stage.startErasure();
  const isPastTable = () => ["payloads", "store", "done"].includes(stage.erasure()?.stage);
  while (!isPastTable() && offsets.length < 100) await appendForASecond();
  expect(isPastTable()).toBe(true);
  replaces.mockRestore();
  await stage.flush();
  await expectErased(stage, offsets.sort());
});

test("a table is erased in its new place after a move", async () => {
  using stage = await startWithRows();
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.startErasure();
  await stage.reach("table");
  await stage.restart(() => {
    stage.store.fault = null;
    stage.store.description = "moved:";
  });
  await expectErased(stage);
});

test("a table whose directory is gone is reported with the remedy, which ends the stage", async () => {
  using stage = await startWithRows();
  await stage.configure({ format: null });
  await stage.store.delete([...stage.store.keys]);
  await stage.startErasure();
  await expectStuck(stage, "turn files off and on again", true);
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  await expectErased(stage);
});

/** Commits as another node would that takes itself for the committer. */
async function commitElsewhere(stage: ErasureTestStage, content: TableChange["content"]): Promise<void> {
  const { scopeId, directory, pointer, columns } = stage.table();
  const version = pointer.version + 1;
  const base = await directory.readVersion(pointer.version);
  const change = { version, base, nowMs: stage.clock.nowMs(), snapshotsMax: 100, columns, content };
  await writeNextVersion(directory, new SeededRandom(version), change);
  const commit = { scopeId, tableId: pointer.tableId, version, schemaId: pointer.schemaId, lastKey: null };
  await settled(stage.core.metadata.propose({ type: "commit_table", ...commit }).outcome);
}

/** Returns a merge of the table's first file alone, which waits for its commit. */
async function copyFirstFile(stage: ErasureTestStage): Promise<TableChange["content"]> {
  const { directory } = stage.table();
  const [inputKey = ""] = [...stage.store.keys].filter((key) => NEW_FILES.test(key));
  const key = dataFileKey(directory.key, stage.clock.nowMs(), "merged", new SeededRandom(3));
  await stage.store.create(key, await directory.read(directory.urlOf(inputKey)));
  return { inputs: [await directory.describeDataFile(inputKey)], outputs: [await directory.describeDataFile(key)] };
}

test("a merge that a former committer began before the erasure is not committed after it, when its output is gone", async () => {
  using stage = await startErasureStage();
  await stage.addFile(recordOf("bob", 0));
  const merge = await copyFirstFile(stage);
  await stage.erase();
  await commitElsewhere(stage, merge);
  expect(await stage.column(SEQ)).toEqual([0n]);
});

test("the snapshots do not expire if another committer has added a file since the search", async () => {
  using stage = await startWithRows();
  const searchedVersion = stage.table().pointer.version;
  await commitElsewhere(stage, await copyFirstFile(stage));
  await commitElsewhere(stage, { erasureMark: "-e1t1", searchedVersion, cleanSnapshotIds: [] });
  const { directory, pointer } = stage.table();
  expect((await directory.readVersion(pointer.version)).erasureMark).toBeUndefined();
});

test("a merge after the erasure has its mark, and is committed", async () => {
  using stage = await startWithRows();
  await stage.addFile(recordOf("bob", 2));
  await stage.erase();
  await stage.clock.advance(135_000);
  expect((await stage.files(SEQ)).map((offsets) => offsets.sort())).toEqual([[1n, 2n]]);
  expect(stage.store.count(new RegExp(`merged${erasureMark(stage.erasure())}-`))).toBe(2);
});

test("requests that overlap each remove only their own rows, and all end", async () => {
  using stage = await startWithRows();
  await stage.addFile(recordOf("eve", 2), recordOf("joe", 3));
  await stage.startErasure("eve");
  await stage.startErasure();
  await stage.appendRecords("/s", [recordOf("joe", 4)]);
  await stage.startErasure("joe");
  await stage.appendRecords("/s", [recordOf("joe", 5)]);
  await stage.flush();
  await untilGone(stage, "/s");
  expect([await findBytes(stage.store), await stage.column(SEQ)]).toEqual([[], [1n, 5n]]);
});

test("a further erasure removes only the rows that are copies of the erased records", async () => {
  using stage = await startErasureStage();
  const tag = sourceTagOf("/source");
  const copyOf = (offset: number, n: number) => {
    const value = Buffer.from(formatOrigins({ headers: [], body: null }, { tag, segmentId: 0, offset, timestampMs: 1 }));
    return { ...recordOf("eve", n), headers: [{ name: ORIGINS_HEADER, value }] };
  };
  await stage.addFile(copyOf(0, 0), copyOf(1, 1), recordOf("eve", 2));
  await create(stage.core, "/source", ["x"]);
  const { streamId } = entryOf(stage.core, "/s");
  const copiesOf = {
    requestedAtMs: 1,
    sources: [{ tags: [tag], ends: [{ segmentId: 0, endOffset: 1, coveredBeforeMs: 0 }] }],
    laterTags: [],
  };
  const further = [{ scopeId: streamId, copies: { requestId: 1, ends: [{ streamId, segmentId: 0, endOffset: 3 }], copiesOf } }];
  const { eraseRemains } = stage.core.eraser.deps;
  stage.core.eraser.deps.eraseRemains = async (scopeId) => ({ ...(await eraseRemains(scopeId)), further });
  await stage.wait(stage.core.erasures.start("/source", [Buffer.from("eve")]));
  await untilGone(stage, "/source");
  expect(await stage.column(SEQ)).toEqual([1n, 2n]);
});

function untilGone({ clock, core }: ErasureTestStage, name: string): Promise<void> {
  return advanceUntil(clock, () => statusOf(core, name).milestone === "gone", { stepMs: 250, limitMs: 300_000 });
}
