/** Which rows and files an erasure removes from a table, and that it keeps all others as they were. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { FIRST_COLUMN_ID } from "../../../../src/metadata/state/table-export.ts";
import { BuilderThread } from "../../../../src/services/export/formats/builder-thread.ts";
import { EncodingPriority } from "../../../../src/services/export/formats/encoding-priority.ts";
import { FileMemory } from "../../../../src/services/export/formats/file-memory.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { findRows, type RowFilter } from "../../../../src/services/export/formats/parquet-input.ts";
import { RowErasure } from "../../../../src/services/export/iceberg/row-erasure.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { dataFileKey } from "../../../../src/services/export/iceberg/table-paths.ts";
import { advanceUntil, ManualClock, settled } from "../../../support/manual-clock.ts";
import { readParquetColumns } from "../../../support/parquet-columns.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { framed } from "../../schemas/fake-registry.ts";
import { ERASED, type ErasureTestStage, findBytes, recordOf, startErasureStage } from "../erasure-stage.ts";
import { TestFileStore } from "../table-stage.ts";

setDefaultTimeout(120_000);
const SEGMENT = 1;
const SEQ = 2;
const KEY = 4;
const N = FIRST_COLUMN_ID;

function dataKeys({ store }: ErasureTestStage): string[] {
  return [...store.keys].filter((key) => key.endsWith(".parquet"));
}

test("only the files with erased rows are replaced, and no file keeps their bytes or bounds", async () => {
  using stage = await startErasureStage();
  await stage.setColumns("n:long,name:string");
  await stage.addFile(recordOf("bob", 0));
  const [untouched] = dataKeys(stage);
  await stage.addFile(recordOf("bob", 1), recordOf(ERASED, 2), recordOf("carol", 3));
  await stage.addFile(recordOf(ERASED, 4));
  const extensions = (await findBytes(stage.store)).map((key) => key.split(".").at(-1));
  expect(extensions.sort()).toEqual(["avro", "avro", "parquet", "parquet"]);
  await stage.erase();
  expect(await findBytes(stage.store)).toEqual([]);
  expect(await stage.files(N)).toEqual([[0n], [1n, 3n]]);
  expect(dataKeys(stage)).toEqual([untouched ?? "", expect.stringContaining("merged")]);
  const { directory, pointer } = stage.table();
  const { snapshots } = await directory.readVersion(pointer.version);
  expect(snapshots.map(({ summary }) => summary["total-records"])).toEqual(["1", "3"]);
});

test("a table whose rows are all erased is empty, and takes new rows", async () => {
  using stage = await startErasureStage();
  await stage.addFile(recordOf(ERASED, 0));
  await stage.erase();
  expect([await stage.files(SEQ), dataKeys(stage)]).toEqual([[], []]);
  await stage.addFile(recordOf("bob", 1));
  expect(await stage.files(SEQ)).toEqual([[1n]]);
});

test("a record with the key that is appended after the request stays, until the next erasure", async () => {
  using stage = await startErasureStage();
  await stage.addFile(recordOf(ERASED, 0), recordOf("bob", 1));
  await stage.startErasure();
  await stage.addFile(recordOf(ERASED, 2), recordOf("bob", 3));
  await stage.reach("done");
  expect(await stage.column(SEQ)).toEqual([1n, 2n, 3n]);
  await stage.erase();
  expect([await stage.column(SEQ), await findBytes(stage.store)]).toEqual([[1n, 3n], []]);
});

test("rows are found if typed columns have taken the names of the standard ones", async () => {
  using stage = await startErasureStage({ format: null });
  await stage.setColumns("seq=n:long,segment=n:long,key=other:string,key_binary=other:string");
  await stage.configure({ format: "iceberg" });
  await stage.addFile(recordOf(ERASED, 70), recordOf("bob", 80));
  expect(stage.table().columns.prefixed).toHaveLength(4);
  await stage.erase();
  expect([await stage.column(KEY), await stage.column(N), await findBytes(stage.store)]).toEqual([["bob"], [80n], []]);
});

test.each([
  ["is not text", Buffer.concat([Uint8Array.of(0xff), Buffer.from(ERASED)])],
  ["starts with a byte order mark", Buffer.from(`\ufeff${ERASED}`)],
])("a key that %s is erased", async (_, key) => {
  using stage = await startErasureStage();
  await stage.addFile({ key, headers: [], body: null }, recordOf(ERASED, 1), { key: null, headers: [], body: null });
  await stage.erase(key);
  expect([await stage.column(SEQ), await findBytes(stage.store, key)]).toEqual([[1n, 2n], []]);
});

test("a key with a schema is erased by its bytes, and other rows keep their JSON while the registry is down", async () => {
  using stage = await startErasureStage();
  await settled(stage.core.topics.setOptions("/s", { options: { keyFormat: "registry" }, retention: {} }));
  const id = stage.registry.add({}, { schemaType: "JSON" });
  const keyOf = (name: string): Uint8Array => framed(id, Buffer.from(JSON.stringify({ name })));
  await stage.addFile(...[ERASED, "bob"].map((name) => ({ key: keyOf(name), headers: [], body: null })));
  stage.registry.fault = "down";
  await stage.restart();
  await stage.erase(keyOf(ERASED));
  expect([await stage.column(KEY), await findBytes(stage.store)]).toEqual([['{"name":"bob"}'], []]);
});

test("the other rows of a file keep every column", async () => {
  using stage = await startErasureStage();
  await stage.setColumns("n:decimal(20,2),name:string,raw=name:json");
  const headers = [{ name: "h", value: Uint8Array.of(0xff) }];
  await stage.addFile(
    { ...recordOf("bob", 1.25), headers, eventTimeMs: 1234 },
    { ...recordOf(ERASED, 2), headers: [{ name: ERASED, value: null }], eventTimeMs: 5678 },
    { key: Uint8Array.of(0xfe), headers: [], body: Uint8Array.of(0xfd) },
    { key: null, headers: [], body: null },
  );
  const fieldIds = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, N, N + 1, N + 2];
  const readColumns = () => Promise.all(fieldIds.map(async (id) => (await stage.files(id)).flat()));
  const before = await readColumns();
  await stage.erase();
  expect(await readColumns()).toEqual(before.map((values) => values.toSpliced(1, 1)));
  expect(await findBytes(stage.store)).toEqual([]);
});

test.each([
  ["second-layout", 0],
  ["third-layout", 5],
  ["fourth-layout", 5],
])("a file in the %s can be searched", async (name, count) => {
  const file = new Uint8Array(readFileSync(join(import.meta.dir, `../golden/${name}.parquet`)));
  const reader = { sizeBytes: file.length, read: async (start: number, end: number) => file.subarray(start, end) };
  const filter: RowFilter = {
    matchesKey: (key) => Buffer.from(key).toString() === "k",
    matchesRow: ({ segment, offset, timestampMs }) => segment === 1 && offset < 5 && timestampMs === offset,
  };
  expect((await findRows(reader, filter)).size).toBe(count);
});

/** Erases the rows below offset 2 on the encoding thread, and returns the columns of the new file. */
async function eraseFirstRows(file: Uint8Array): Promise<Map<number | undefined, unknown[]>> {
  const clock = new ManualClock();
  const random = new SeededRandom(1);
  const thread = new BuilderThread(clock);
  using _stop = { [Symbol.dispose]: () => thread.stop() };
  const directory = new TableDirectory(new TestFileStore("fake:"), "_iceberg/s/0-1");
  const key = dataFileKey(directory.key, 0, "1-0", random);
  await directory.store.create(key, file);
  const deps = {
    random,
    openBuilder: thread.open,
    priority: new EncodingPriority(clock),
    fileMemory: new FileMemory(),
    stopping: new AbortController().signal,
  };
  const erasure = new RowErasure(deps, { matchesKey: () => true, matchesRow: ({ offset }) => offset < 2 }, "-e1t1");
  const columns = [{ id: N, name: "n", path: "n", type: "double" }] as const;
  const options = { columns, backfill: undefined, framedParts: [], isCopy: true, lookUp: async () => new Map() };
  const rewrite = await erasure.erase(directory, { files: [await directory.describeDataFile(key)], manifestUrls: [] }, () => options);
  return readParquetColumns(await directory.read(rewrite?.outputs[0]?.url ?? ""));
}

test("a file of an earlier release is rewritten with its typed values", async () => {
  const columns = await eraseFirstRows(readFileSync(join(import.meta.dir, "../golden/third-layout.parquet")));
  expect(columns.get(N)).toEqual(Array.from({ length: 18 }, (_, at) => at + 2));
});

test("only the other rows keep their references to payloads", async () => {
  const encoder = new ParquetEncoder({ contentType: "", segment: 0 }, true);
  for (const offset of [1, 2]) {
    const payload = { objectKey: `payloads/${offset}`, sizeBytes: offset, sha256: `0${offset}` };
    encoder.add({ ...recordOf(ERASED, offset), offset, timestampMs: 0, payload });
  }
  const columns = await eraseFirstRows(encoder.finish());
  expect([9, 10, 11].map((fieldId) => columns.get(fieldId))).toEqual([["payloads/2"], [2n], ["02"]]);
});

test("the search reads a small part of a large file, and finds rows in every row group", async () => {
  using stage = await startErasureStage();
  const random = new SeededRandom(1);
  const keys = Array.from({ length: 100 }, (_, at) => (at % 45 === 7 ? ERASED : "bob"));
  for (const key of keys) await stage.appendRecords("/s", [{ key: Buffer.from(key), headers: [], body: random.bytes(100_000) }]);
  await stage.flush();
  expect(dataKeys(stage)).toHaveLength(1);
  const reads = spyOn(stage.store, "read");
  await stage.erase("carol");
  const results: (Uint8Array | null)[] = await Promise.all(reads.mock.results.map(({ value }) => value as Promise<Uint8Array | null>));
  expect(results.reduce((sum, bytes) => sum + (bytes?.length ?? 0), 0)).toBeLessThan(200_000);
  await stage.reach("done");
  await stage.erase();
  expect(await stage.files(SEQ)).toEqual([keys.flatMap((key, at) => (key === ERASED ? [] : [BigInt(at)]))]);
});

test("rows are erased in a merged file of several partitions", async () => {
  using stage = await startErasureStage();
  const grow = (partitions: number) =>
    stage.wait(stage.core.topics.configure("/s", { partitions, retention: {}, scaling: {}, options: {} }));
  const names = ["bob", "carol", "dave", "erin", "frank", "grace"];
  await stage.addFile(recordOf(ERASED, 0));
  await grow(3);
  await stage.addFile(...[ERASED, ...names].map((name) => recordOf(name, 1)));
  await stage.clock.advance(135_000);
  expect(await stage.files(SEGMENT)).toHaveLength(1);
  await stage.erase();
  expect([await stage.column(KEY), await findBytes(stage.store)]).toEqual([names, []]);
});

test("a running backfill waits for the erasure, and then finishes with the values of a column whose type it changes", async () => {
  using stage = await startErasureStage();
  await stage.setColumns("n=before:long");
  await stage.addFile(...[ERASED, "bob"].map((name, n) => ({ ...recordOf(name, n), body: Buffer.from(`{"before":${n}}`) })));
  await stage.setColumns("n:long");
  stage.store.fault = { keys: /merged-b/, when: "before" };
  await stage.setColumns("n:string", true);
  await stage.erase();
  expect(await findBytes(stage.store)).toEqual([]);
  stage.store.fault = null;
  await advanceUntil(stage.clock, () => stage.table().backfill?.remainingRecords === 0);
  expect(await stage.column(N + 1)).toEqual(["1"]);
});

test("a column that is being widened keeps its narrow values, and gets its wide ones afterwards", async () => {
  using stage = await startErasureStage();
  await stage.setColumns(JSON.stringify([{ name: "n", type: "long", autoWiden: true }]));
  await stage.addFile(recordOf(ERASED, 1), recordOf("bob", 2));
  stage.store.fault = { keys: /merged-b/, when: "before" };
  await expect(stage.addFile(recordOf(ERASED, 3), recordOf("bob", "0.30000000000000004"))).rejects.toThrow("wait for a wider column");
  await stage.erase();
  expect([await stage.column(N), await findBytes(stage.store)]).toEqual([[2n], []]);
  stage.store.fault = null;
  await advanceUntil(stage.clock, () => stage.table().outgrownColumns.length === 0);
  await stage.flush();
  expect([await stage.column(N + 1), await findBytes(stage.store)]).toEqual([[0.30000000000000004, 2], []]);
});

test("files that crashes have left are deleted, but not those of users or of another table", async () => {
  using stage = await startErasureStage();
  await stage.addFile(recordOf(ERASED, 0));
  const { key } = stage.table().directory;
  const name = "0123456789abcdef";
  const leftovers = [
    `data/2030-01-01/7-0-${name}.parquet`,
    `data/2030-01-01/merged-b2-${name}.parquet`,
    `metadata/manifest-99-${name}.avro`,
  ];
  const foreign = [
    `${key}/data/2030-01-01/mine.parquet`,
    `${key}/metadata/mine.avro`,
    `${key}/copy/${leftovers[0]}`,
    `${key}1/${leftovers[0]}`,
  ];
  for (const each of [...leftovers.map((path) => `${key}/${path}`), ...foreign]) await stage.store.create(each, Buffer.from(ERASED));
  await stage.erase();
  expect(await findBytes(stage.store)).toEqual(foreign);
});
