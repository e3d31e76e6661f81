/** The memory that a merge holds. `table-committer.test.ts` and `upkeep.test.ts` check its results. */
import { expect, spyOn, test } from "bun:test";
import { Semaphore } from "../../../../src/lib/async/semaphore.ts";
import { MIB } from "../../../../src/lib/limits.ts";
import { type OpenFileBuilder, openLocalBuilder } from "../../../../src/services/export/formats/file-builder.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { mergeFiles } from "../../../../src/services/export/iceberg/day-merge.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { dataFileKey } from "../../../../src/services/export/iceberg/table-paths.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { TestFileStore } from "../table-stage.ts";

const { signal } = new AbortController();
const OPTIONS = { columns: [], backfill: undefined, framedParts: [], lookUp: async () => new Map() };

/** The files have one random record each, and the plan claims these sizes for them. */
async function prepare(sizesMib: readonly number[]) {
  const random = new SeededRandom(1);
  const directory = new TableDirectory(new TestFileStore("fake:"), "_iceberg/s/0-1");
  const inputs = await Promise.all(
    sizesMib.map(async (sizeMib, offset) => {
      const encoder = new ParquetEncoder({ contentType: "", segment: 0 }, true);
      encoder.add({ offset, timestampMs: 0, key: null, headers: [], body: random.bytes(10_000) });
      const key = dataFileKey(directory.key, 0, String(offset), random);
      await directory.store.create(key, encoder.finish());
      return { url: directory.urlOf(key), day: 0, recordCount: 1, sizeBytes: sizeMib * MIB };
    }),
  );
  const reads = spyOn(directory, "read");
  const readCounts: number[] = [];
  const chunks: Uint8Array[] = [];
  const openBuilder: OpenFileBuilder = async (options, lookUp) => {
    const builder = await openLocalBuilder(options, lookUp);
    return {
      add: (page) => builder.add(page),
      addFile(file) {
        readCounts.push(reads.mock.calls.length);
        return builder.addFile(file);
      },
      async finish() {
        const end = await builder.finish();
        chunks.push(...end.chunks);
        return end;
      },
      close: () => builder.close(),
    };
  };
  const largeFile = new Semaphore(1);
  const merge = () =>
    mergeFiles({ random, openBuilder, largeFile, stopping: signal }, directory, { day: 0, inputs, completedAtMs: null }, OPTIONS);
  return { merge, largeFile, reads, readCounts, chunks };
}

test("a merge reads 8 MiB at a time, and frees its output once that is written", async () => {
  const { merge, readCounts, chunks } = await prepare([7, 7, 3, 3, 1, 5]);
  expect((await merge()).outputs[0]).toMatchObject({ recordCount: 6 });
  expect(readCounts).toEqual([1, 2, 5, 5, 5, 6]);
  expect(chunks.map(({ length }) => length)).toEqual([0]);
});

test("a large merge waits for the node's other large file, and a small one does not", async () => {
  const [large, small] = [await prepare([5, 5]), await prepare([1, 1])];
  for (const { largeFile } of [large, small]) await largeFile.acquire(signal);
  const merging = large.merge();
  await small.merge();
  expect(large.reads).not.toHaveBeenCalled();
  large.largeFile.release();
  expect((await merging).outputs[0]).toMatchObject({ recordCount: 2 });
  expect(await large.largeFile.acquire(signal)).toBe(true);
});

test("a large merge that fails lets the next large file start", async () => {
  const { merge, largeFile, reads } = await prepare([5, 5]);
  reads.mockRejectedValueOnce(new Error("access denied"));
  await expect(merge()).rejects.toThrow("access denied");
  expect(await largeFile.acquire(signal)).toBe(true);
});
