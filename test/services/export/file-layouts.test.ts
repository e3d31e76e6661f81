/** Nodes of earlier releases write other bytes for the same Parquet file. Each record must still be in one file, whichever version writes it. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parquetMetadata } from "hyparquet";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { isOneZstdFrame } from "../../../src/lib/encoding/zstd-frame.ts";
import { FILE_SIZE_UNKNOWN } from "../../../src/metadata/apply/files.ts";
import type { FilePlan } from "../../../src/metadata/commands/file-commands.ts";
import type { FileColumn } from "../../../src/services/export/formats/column-extractor.ts";
import { ParquetEncoder } from "../../../src/services/export/formats/parquet-encoder.ts";
import { readRecords } from "../../../src/services/export/formats/parquet-input.ts";
import { settled } from "../../support/manual-clock.ts";
import { readParquetColumns } from "../../support/parquet-columns.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

setDefaultTimeout(180_000);
const SEQ = 2;
/** 0.4.0 wrote this for a table's first two records. */
const OLDER_FILE = new Uint8Array(readFileSync(join(import.meta.dir, "golden/second-layout.parquet")));
const DATA_FILES = /\.parquet$/;

async function startWithRecords(format: "parquet" | "iceberg"): Promise<Stage> {
  const stage = await startTableStage({ format });
  await stage.append("a", "b");
  return stage;
}

/** Leaves a plan without its file, as a crash would. */
async function planFile(stage: Stage): Promise<FilePlan> {
  stage.store.fault = { keys: DATA_FILES, when: "before" };
  await expect(stage.flush()).rejects.toThrow("access denied");
  const plan = stage.core.metadata.view.streamByName("/s")?.files?.plan;
  if (!plan) throw new Error("/s has no plan");
  return plan;
}

/** Records the plan that an older node would. */
async function planOlderFile({ core: { metadata } }: Stage, sizeBytes: number = OLDER_FILE.length): Promise<FilePlan> {
  const plan = { to: 2, key: "s/older.parquet", format: "parquet", sizeBytes } as const;
  await settled(metadata.propose({ type: "plan_file", streamId: metadata.view.streamByName("/s")?.streamId ?? 0, from: 0, plan }).outcome);
  return plan;
}

/** The older node's write arrives after this node has found no file, and just before its own. */
function writeOlderFileFirst({ store }: Stage, file: Uint8Array = OLDER_FILE): void {
  const create = store.createStreamed.bind(store);
  spyOn(store, "createStreamed").mockImplementationOnce(async (key, ...rest) => {
    await store.create(key, file);
    return create(key, ...rest);
  });
}

async function expectOneFile(stage: Stage, { key }: FilePlan): Promise<Uint8Array> {
  await stage.flush();
  expect(await stage.status()).toMatchObject({ error: null, lagRecords: 0, fileCount: 1 });
  const file = (await stage.store.read(key)) ?? new Uint8Array();
  expect([stage.store.count(DATA_FILES), (await readParquetColumns(file)).get(SEQ)]).toEqual([1, [0n, 1n]]);
  return file;
}

test("a file is accepted from an older node that started only after the plan was made", async () => {
  using stage = await startWithRecords("parquet");
  const plan = await planFile(stage);
  await stage.restart(async () => {
    stage.store.fault = null;
    await stage.store.create(plan.key, OLDER_FILE);
  });
  expect(await expectOneFile(stage, plan)).toEqual(OLDER_FILE);
});

test("a plan has the size of its file", async () => {
  using stage = await startWithRecords("parquet");
  const plan = await planFile(stage);
  stage.store.fault = null;
  expect(await expectOneFile(stage, plan)).toHaveLength(plan.sizeBytes);
});

test("a foreign file that already has the key is rejected", async () => {
  using stage = await startWithRecords("parquet");
  writeOlderFileFirst(stage, Buffer.from("other"));
  await expect(stage.flush()).rejects.toThrow("exists with other records");
});

test("an older node's plan is finished with this version's file, also after a lost response and a restart", async () => {
  using stage = await startWithRecords("parquet");
  stage.store.fault = { keys: DATA_FILES, when: "after" };
  const plan = await planOlderFile(stage);
  const lost = spyOn(stage.store, "createStreamed");
  while (lost.mock.calls.length === 0) await stage.clock.advance(100);
  await stage.restart();
  expect(await expectOneFile(stage, plan)).not.toHaveLength(plan.sizeBytes);
});

test("the late write of a fenced older node is accepted if it comes first", async () => {
  using stage = await startWithRecords("parquet");
  writeOlderFileFirst(stage);
  expect(await expectOneFile(stage, await planOlderFile(stage))).toEqual(OLDER_FILE);
});

test("a table's manifest describes the file that was written first, and a merge takes files of both versions", async () => {
  using stage = await startWithRecords("iceberg");
  expect((await planFile(stage)).sizeBytes).toBe(FILE_SIZE_UNKNOWN);
  stage.store.fault = null;
  writeOlderFileFirst(stage);
  await stage.flush();
  const { directory, pointer } = stage.table();
  const manifests = await directory.readManifests((await directory.readVersion(pointer.version)).snapshots.at(-1));
  const entries = await Promise.all(manifests.map((manifest) => directory.readEntries(manifest)));
  expect(entries.flat()).toMatchObject([{ file: { sizeBytes: OLDER_FILE.length, recordCount: 2 } }]);
  await stage.append("c");
  await stage.flush();
  await stage.clock.advance(150_000);
  expect(await stage.files(SEQ)).toEqual([[0n, 1n, 2n]]);
});

test("the file of a plan of 0.5.0 is recognized, and the next file has the current layout", async () => {
  const planned = goldenFile("third-layout-two-records");
  using stage = await startWithRecords("parquet");
  await stage.store.create("s/older.parquet", planned);
  expect(await expectOneFile(stage, await planOlderFile(stage, planned.length))).toEqual(planned);
  await stage.append("c");
  await stage.flush();
  const next = await stage.store.read([...stage.store.keys].at(-1) ?? "");
  expect(parquetMetadata(new Uint8Array(next ?? []).buffer).created_by).toBe("picomq-export version 4");
});

const DOUBLE_COLUMN: FileColumn = { id: 101, name: "n", path: "n", type: "double" };
const LOCAL_TIME_COLUMN: FileColumn = { id: 102, name: "at", path: "at", type: "timestamp_ntz" };

function encodeSample(columns: readonly FileColumn[]): Uint8Array {
  const encoder = new ParquetEncoder({ contentType: "application/json", segment: 1, columns });
  const headers = [{ name: "h", value: Buffer.from("v") }];
  const chunks = Array.from({ length: 20 }, (_, offset) =>
    encoder.add({ offset, timestampMs: offset, key: Buffer.from("k"), headers, body: Buffer.from(`{"n":${offset}}`) }),
  );
  return concatBytes([...chunks, encoder.finish()]);
}

function goldenFile(name: string): Uint8Array {
  return new Uint8Array(readFileSync(join(import.meta.dir, `golden/${name}.parquet`)));
}

test("the footer has what the format asks of writers", () => {
  const { version, schema, row_groups: rowGroups } = parquetMetadata(new Uint8Array(encodeSample([LOCAL_TIME_COLUMN])).buffer);
  const chunks = rowGroups.flatMap(({ columns }) => columns);
  const encodingsOf = (name: string) => chunks.find(({ meta_data }) => meta_data?.path_in_schema[0] === name)?.meta_data?.encodings;
  expect(version).toBe(1);
  expect(schema.at(-1)).toMatchObject({ converted_type: "TIMESTAMP_MICROS", logical_type: { isAdjustedToUTC: false } });
  expect(new Set(chunks.map((chunk) => chunk.file_offset))).toEqual(new Set([0n]));
  // A required column has no levels.
  expect(["seq", "value", "key"].map(encodingsOf)).toEqual([["PLAIN"], ["PLAIN", "RLE"], ["PLAIN", "RLE_DICTIONARY", "RLE"]]);
});

/** Returns the zstd frames in a file, by their content in hexadecimal. */
function framesOf(file: Buffer): Map<string, Buffer> {
  const magic = Buffer.from("28b52ffd", "hex");
  const frames = new Map<string, Buffer>();
  for (let start = file.indexOf(magic); start >= 0; start = file.indexOf(magic, start + 1)) {
    let end = start;
    while (end < file.length && !isOneZstdFrame(file.subarray(start, end))) end += 1;
    const frame = file.subarray(start, end);
    frames.set(Bun.zstdDecompressSync(frame).toHex(), frame);
  }
  return frames;
}

test("the bytes of the layout are pinned, apart from how a version of Bun compresses a page", () => {
  const frames = framesOf(Buffer.from(goldenFile("fourth-layout")));
  using compress = spyOn(Bun, "zstdCompressSync");
  compress.mockImplementation((page) => frames.get((page as Uint8Array).toHex()) ?? Buffer.from("a page with other content"));
  expect(encodeSample([DOUBLE_COLUMN, LOCAL_TIME_COLUMN]).toHex()).toBe(goldenFile("fourth-layout").toHex());
});

test.each(["third-layout", "fourth-layout"])("the records and typed values of %s are read back", async (name) => {
  const records = (await Array.fromAsync(readRecords(goldenFile(name)))).flat();
  const rows = records.map(({ offset, body, typedValues }) => [offset, Buffer.from(body ?? []).toString(), typedValues?.(101)]);
  expect(rows).toEqual(Array.from({ length: 20 }, (_, offset) => [offset, `{"n":${offset}}`, offset]));
});
