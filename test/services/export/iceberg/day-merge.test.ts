/** The memory that a merge holds. `table-committer.ci.test.ts` and `upkeep.test.ts` check its results. */
import { expect, spyOn, test } from "bun:test";
import { MIB } from "../../../../src/lib/units.ts";
import { EncodingPriority } from "../../../../src/services/export/formats/encoding-priority.ts";
import { type OpenFileBuilder, openLocalBuilder } from "../../../../src/services/export/formats/file-builder.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { mergeFiles } from "../../../../src/services/export/iceberg/day-merge.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { dataFileKey } from "../../../../src/services/export/iceberg/table-paths.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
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
      addMoreRows: () => builder.addMoreRows(),
      async finish() {
        const end = await builder.finish();
        chunks.push(...end.chunks);
        return end;
      },
      close: () => builder.close(),
    };
  };
  const priority = new EncodingPriority(new ManualClock());
  const merge = () =>
    mergeFiles({ random, openBuilder, priority, stopping: signal }, directory, { day: 0, inputs, completedAtMs: null }, OPTIONS);
  return { merge, readCounts, chunks };
}

test("a merge reads 8 MiB at a time, and frees its output once that is written", async () => {
  const { merge, readCounts, chunks } = await prepare([7, 7, 3, 3, 1, 5]);
  expect((await merge()).outputs[0]).toMatchObject({ recordCount: 6 });
  expect(readCounts).toEqual([1, 2, 5, 5, 5, 6]);
  expect(chunks.map(({ length }) => length)).toEqual([0]);
});
