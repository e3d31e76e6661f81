/** That a dropped table's files are deleted whatever happens meanwhile, and that no other file is. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { dropNotices, mayHaveFiles } from "../../../src/metadata/state/dropped-tables.ts";
import { LATE_FILES_MS } from "../../../src/services/export/table-drops.ts";
import { deleteLateTableFiles } from "../../../src/services/export/table-erasure.ts";
import { advanceUntil } from "../../support/manual-clock.ts";
import { type ErasureTestStage, recordOf, startErasureStage } from "./erasure-stage.ts";

setDefaultTimeout(120_000);
const SEQ = 2;
const { signal } = new AbortController();

async function startWithRow() {
  const stage = await startErasureStage();
  await stage.addFile(recordOf("bob", 0));
  const { directory, pointer } = stage.table();
  return Object.assign(stage, {
    directory: directory.key,
    /** Of the first table, as is `drop`. */
    keys: () => [...stage.store.keys].filter((key) => key.startsWith(`${directory.key}/`)),
    drop: () => stage.wait(stage.core.files.drops.drop("/s", pointer.tableId)),
    list: async () => (await stage.wait(stage.core.files.drops.list("/s"))).tables,
  });
}

async function startAgain(stage: ErasureTestStage): Promise<unknown[]> {
  await stage.configure({ format: "iceberg" });
  await stage.flush();
  return stage.column(SEQ);
}

test("a drop ends the export, and a new table gets the records again, which a repeated drop leaves alone", async () => {
  using stage = await startWithRow();
  expect(await stage.list()).toMatchObject([{ state: "current", rowCount: 1 }]);
  expect(await stage.drop()).toMatchObject({ files: "deleted", otherFileCount: 0 });
  expect([stage.keys(), await stage.list(), await stage.status()]).toEqual([[], [], null]);
  expect(await stage.wait(stage.core.files.listTables())).toEqual([]);
  expect(await startAgain(stage)).toEqual([0n]);
  await stage.drop();
  await stage.clock.advance(31_000);
  expect(await stage.column(SEQ)).toEqual([0n]);
});

test("plain files go on, and stay with those of other tables, clusters and programs", async () => {
  using stage = await startWithRow();
  await stage.configure({ format: "parquet" });
  await stage.flush();
  const [own = ""] = stage.keys().filter((key) => key.endsWith(".parquet"));
  const directories = [`${stage.directory}0`, `${stage.directory}.bak`, stage.directory.replace(/\w+-(\d+)$/, "00000000-$1")];
  const others = directories.map((directory) => own.replace(stage.directory, directory));
  others.push(`${stage.directory}/notes.txt`, `${stage.directory}/data/2030-01-01/mine.parquet`);
  for (const key of others) await stage.store.create(key, new Uint8Array(1));
  const kept = [...stage.store.keys].filter((key) => key.startsWith("s/") || others.includes(key));
  expect(await stage.drop()).toMatchObject({ files: "deleted", otherFileCount: 2 });
  expect([[...stage.store.keys], (await stage.status())?.format]).toEqual([kept, "parquet"]);
});

test("a drop that fails halfway is completed after a restart, and the server then stops looking", async () => {
  using stage = await startWithRow();
  stage.store.failsDeletes = true;
  await expect(stage.drop()).rejects.toThrow(/the table is dropped, but .* access denied/);
  expect(await stage.list()).toMatchObject([{ state: "dropped" }]);
  stage.store.failsDeletes = false;
  await stage.skip(LATE_FILES_MS);
  await advanceUntil(stage.clock, () => !dropNotices(stage.core.metadata.view).some(mayHaveFiles), { stepMs: 1000 });
  expect(stage.keys()).toEqual([]);
});

test("the last stage of an erasure does not end while a dropped table has files", async () => {
  using stage = await startWithRow();
  const { scopeId } = stage.table();
  const deps = { metadata: stage.core.metadata, mirror: null, store: stage.store };
  const deleteLateFiles = () => stage.wait(deleteLateTableFiles(deps, scopeId));
  stage.store.failsDeletes = true;
  await expect(stage.drop()).rejects.toThrow("access denied");
  await expect(deleteLateFiles()).rejects.toThrow("access denied");
  stage.store.failsDeletes = false;
  expect([await deleteLateFiles(), stage.keys()]).toEqual([true, []]);
});

test("the files stay until a backup has ended", async () => {
  using stage = await startWithRow();
  const keys = stage.keys();
  await stage.holdDeletes(stage.clock.nowMs() + 3_600_000);
  expect(await stage.drop()).toMatchObject({ files: "held" });
  await stage.skip(LATE_FILES_MS);
  await stage.clock.advance(31_000);
  expect(stage.keys()).toEqual(keys);
  await stage.holdDeletes(null);
  await stage.clock.advance(31_000);
  expect(stage.keys()).toEqual([]);
});

test.each([
  ["data file", "createStreamed", /\.parquet$/],
  ["metadata file", "create", /metadata\.json$/],
] as const)("a %s that is being written is deleted too, and the next table is whole", async (_, method, pattern) => {
  using stage = await startWithRow();
  const gate = Promise.withResolvers<void>();
  let isPaused = false;
  const write = stage.store[method].bind(stage.store);
  spyOn(stage.store, method).mockImplementation(async (key: string, ...rest: unknown[]) => {
    if (pattern.test(key) && !isPaused) {
      isPaused = true;
      await gate.promise;
    }
    return Reflect.apply(write, null, [key, ...rest]);
  });
  await stage.appendRecords("/s", [recordOf("bob", 1)]);
  stage.core.files.flush("/s", signal).catch(() => {});
  await advanceUntil(stage.clock, () => isPaused);
  await stage.drop();
  await stage.configure({ format: "iceberg" });
  gate.resolve();
  expect(await startAgain(stage)).toEqual([0n, 1n]);
  await stage.clock.advance(31_000);
  expect(stage.keys()).toEqual([]);
});

test("a file that was encoded for the dropped table cannot be planned for the next", async () => {
  using stage = await startWithRow();
  const { scopeId: streamId } = stage.table();
  const [key = ""] = stage.keys().filter((each) => each.endsWith(".parquet"));
  await stage.drop();
  await stage.configure({ format: "iceberg" });
  const { outcome } = stage.core.metadata.propose({
    type: "plan_file",
    streamId,
    from: 0,
    plan: { to: 1, key, format: "iceberg", sizeBytes: 0 },
  });
  expect(await stage.wait(outcome)).toMatchObject({ applied: false });
});

test("a protection or an erasure refuses the drop", async () => {
  using stage = await startWithRow();
  const protect = (isOn: boolean) =>
    stage.wait(stage.core.topics.setOptions("/s", { options: { protected: isOn || null }, retention: {} }));
  await protect(true);
  await expect(stage.drop()).rejects.toThrow("is protected");
  await protect(false);
  await stage.startErasure();
  await expect(stage.drop()).rejects.toThrow("during an erasure");
  expect(await stage.column(SEQ)).toEqual([0n]);
});

test("a topic whose table is damaged gets a new one", async () => {
  using stage = await startWithRow();
  await stage.wait(stage.core.topics.configure("/s", { partitions: 2, scaling: {}, retention: {} }));
  await stage.store.delete(stage.keys().filter((key) => key.endsWith(".json")));
  expect(await stage.list()).toMatchObject([{ state: "current", rowCount: null }]);
  await stage.drop();
  expect([stage.keys(), await startAgain(stage)]).toEqual([[], [0n]]);
});
