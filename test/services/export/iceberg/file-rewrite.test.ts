/** The memory that a rewrite holds. `table-committer.ci.test.ts` and `upkeep.test.ts` check its results. */
import { expect, spyOn, test } from "bun:test";
import { LEAST_BUDGETS, type MemoryBudgets } from "../../../../src/domain/memory/memory-budgets.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { FIRST_COLUMN_ID } from "../../../../src/metadata/state/table-export.ts";
import { EncodingPriority } from "../../../../src/services/export/formats/encoding-priority.ts";
import { type OpenFileBuilder, openLocalBuilder } from "../../../../src/services/export/formats/file-builder.ts";
import { FileMemory, LARGE_INPUT_BYTES } from "../../../../src/services/export/formats/file-memory.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { addRow, newRowSet } from "../../../../src/services/export/formats/row-set.ts";
import { type InputFile, type RewriteOptions, rewriteFiles } from "../../../../src/services/export/iceberg/file-rewrite.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { dataFileKey } from "../../../../src/services/export/iceberg/table-paths.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { readParquetColumns } from "../../../support/parquet-columns.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { TestFileStore } from "../table-stage.ts";

const { signal } = new AbortController();
const SEQ = 2;
const OPTIONS = { columns: [], backfill: undefined, framedParts: [], lookUp: async () => new Map() };
const SMALL_FILES = { fileBytes: 64 * KIB, tableMergeBytes: 64 * KIB };

function prepare(budgets: Partial<MemoryBudgets> = {}) {
  const random = new SeededRandom(1);
  const store = new TestFileStore("fake:");
  const directory = new TableDirectory(store, "_iceberg/s/0-1");
  const fileMemory = new FileMemory({ ...LEAST_BUDGETS, ...budgets });
  const priority = new EncodingPriority(new ManualClock());
  const reads = spyOn(directory, "read");
  /** The number of reads before each row group was added. */
  const readCounts: number[] = [];
  const lastChunks: Uint8Array[] = [];
  const openBuilder: OpenFileBuilder = async (options, lookUp) => {
    const builder = await openLocalBuilder(options, lookUp);
    return {
      add: (page) => builder.add(page),
      addRowGroup(group, bytes) {
        readCounts.push(reads.mock.calls.length);
        return builder.addRowGroup(group, bytes);
      },
      async finish() {
        const end = await builder.finish();
        lastChunks.push(...end.chunks);
        return end;
      },
      close: () => builder.close(),
    };
  };
  return {
    random,
    store,
    fileMemory,
    reads,
    readCounts,
    lastChunks,
    /** Each body gets a row group of its own. */
    async write(bodies: readonly Uint8Array[]): Promise<InputFile> {
      const encoder = new ParquetEncoder({ contentType: "", segment: 0 }, true);
      const chunks = bodies.flatMap((body, offset) => [
        encoder.add({ offset, timestampMs: 0, key: null, headers: [], body }),
        encoder.flush(),
      ]);
      const bytes = Buffer.concat([...chunks, encoder.finish()]);
      const key = dataFileKey(directory.key, 0, "1-0", random);
      await store.create(key, bytes);
      return { url: directory.urlOf(key), day: 0, recordCount: bodies.length, sizeBytes: bytes.length };
    },
    rewrite: (inputs: readonly InputFile[], options: Partial<RewriteOptions> = {}) =>
      rewriteFiles({ random, openBuilder, priority, fileMemory, stopping: signal }, directory, inputs, { ...OPTIONS, ...options }),
    offsetsIn: (files: readonly InputFile[]) =>
      Promise.all(files.map(async ({ url }) => (await readParquetColumns(await directory.read(url))).get(SEQ))),
  };
}

/** It is too large to share a row group or a turn, and compresses to about 40 KiB. */
function largeBody(random: SeededRandom): Uint8Array {
  const body = new Uint8Array(LARGE_INPUT_BYTES);
  body.set(random.bytes(40 * KIB));
  return body;
}

test("small files are read 8 MiB at a time, and the output is freed once it is written", async () => {
  const { random, write, rewrite, readCounts, lastChunks } = prepare();
  const claiming = async (sizeMib: number) => ({ ...(await write([random.bytes(10_000)])), sizeBytes: sizeMib * MIB });
  const { outputs } = await rewrite(await Promise.all([7, 7, 3, 3, 1, 5].map(claiming)));
  expect(outputs).toMatchObject([{ recordCount: 6 }]);
  expect(readCounts).toEqual([1, 2, 5, 5, 5, 6]);
  expect(lastChunks.map(({ length }) => length)).toEqual([0]);
});

test("a large file is read one row group at a time, except for those whose rows are all left out", async () => {
  const { write, rewrite, reads, readCounts, offsetsIn } = prepare();
  const input = await write([0, 1, 2].map(() => crypto.getRandomValues(new Uint8Array(3 * MIB))));
  const omittedRows = newRowSet(3);
  addRow(omittedRows, 1);
  const { outputs } = await rewrite([input], { omittedRows });
  const sizes = reads.mock.calls.flatMap(([url, range]) => (url === input.url ? [range ? range.end - range.start : input.sizeBytes] : []));
  expect(sizes.map((size) => Math.round(size / MIB))).toEqual([0, 3, 3]);
  expect([readCounts, await offsetsIn(outputs)]).toEqual([[2, 3], [[0n, 2n]]]);
});

test("the output is cut into files at the budget", async () => {
  const { random, write, rewrite, offsetsIn } = prepare(SMALL_FILES);
  const { outputs } = await rewrite([await write([0, 1, 2].map(() => largeBody(random)))]);
  expect(await offsetsIn(outputs)).toEqual([[0n, 1n], [2n]]);
});

test("a failure deletes every output, and frees the turn", async () => {
  const { random, store, fileMemory, write, rewrite } = prepare({ fileBytes: KIB, tableMergeBytes: KIB });
  const input = await write([largeBody(random), largeBody(random)]);
  const create = store.createStreamed.bind(store);
  spyOn(store, "createStreamed").mockImplementation((...call) => {
    if (store.count(/merged/) === 1) store.fault = { keys: /merged/, when: "after" };
    return create(...call);
  });
  await expect(rewrite([input])).rejects.toThrow("the response was lost");
  expect([store.count(/merged/), fileMemory.newTurn().tryTake()]).toEqual([0, true]);
});

test("only a large row group waits while another file has the turn", async () => {
  const { random, fileMemory, write, rewrite, readCounts } = prepare();
  const [large, small] = [await write([largeBody(random)]), await write([random.bytes(100)])];
  const turn = fileMemory.newTurn();
  turn.tryTake();
  const waiting = rewrite([large]);
  await rewrite([small]);
  expect(readCounts).toHaveLength(1);
  turn.release();
  expect((await waiting).outputs).toMatchObject([{ recordCount: 1 }]);
});

test("a stored row that the node cannot hold is not decoded", async () => {
  const { write, rewrite, readCounts } = prepare({ rowBytesMax: MIB });
  const input = await write([new Uint8Array(7 * MIB)]);
  await expect(rewrite([input])).rejects.toThrow(`a row of ${input.url} takes 8 MiB with its typed columns`);
  expect(readCounts).toEqual([]);
});

test("a body counts twice if any typed column needs its text", async () => {
  const { write, rewrite } = prepare({ rowBytesMax: 1.5 * MIB });
  const input = await write([Buffer.from(JSON.stringify({ doc: "x".repeat(MIB), n: 1 }))]);
  expect((await rewrite([input])).outputs).toHaveLength(1);
  const columns = [{ id: FIRST_COLUMN_ID, name: "n", path: "n", type: "long" }] as const;
  await expect(rewrite([input], { columns })).rejects.toThrow("record 0 takes 3 MiB");
});

test("a row fails if new columns repeat more of it than the node can hold, and the error has the memory that it needs", async () => {
  const { write, rewrite } = prepare({ rowBytesMax: 2.5 * MIB });
  const input = await write([Buffer.from(JSON.stringify({ doc: "x".repeat(MIB), n: 1 }))]);
  const columnsOf = (...paths: string[]) =>
    paths.map((path, at) => ({ id: FIRST_COLUMN_ID + at, name: `c${at}`, path, type: "json" }) as const);
  expect((await rewrite([input], { columns: columnsOf("doc", "n", "n") })).outputs).toHaveLength(1);
  await expect(rewrite([input], { columns: columnsOf("doc", "doc") })).rejects.toThrow(
    "record 0 takes 4 MiB with its typed columns, which is too much for this node's memory; give the node at least 125 MiB",
  );
});
