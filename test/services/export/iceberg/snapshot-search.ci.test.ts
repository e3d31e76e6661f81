/** That an erasure expires exactly the snapshots that hold its rows, and that no file keeps their bytes. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { FLOOR_VERSION } from "../../../../src/metadata/commands/floor.ts";
import { recreateVersion } from "../../../../src/services/export/iceberg/later-versions.ts";
import { encodeManifest } from "../../../../src/services/export/iceberg/manifest.ts";
import type { Snapshot } from "../../../../src/services/export/iceberg/table-metadata.ts";
import { keyOfUrl } from "../../../../src/services/export/iceberg/table-paths.ts";
import { tableSchemaOf } from "../../../../src/services/export/iceberg/table-schema.ts";
import { advanceUntil } from "../../../support/manual-clock.ts";
import { readParquetColumns } from "../../../support/parquet-columns.ts";
import { ERASED, type ErasureTestStage, findBytes, recordOf, startErasureStage } from "../erasure-stage.ts";

setDefaultTimeout(120_000);
const SEQ = 2;
const HOUR_MS = 3_600_000;

/** Each key gets a file, and so a snapshot. */
async function startWithFiles(keys: readonly string[], options?: Parameters<typeof startErasureStage>[0]): Promise<ErasureTestStage> {
  const stage = await startErasureStage(options);
  for (const key of keys) await stage.addFile(recordOf(key, 0));
  return stage;
}

async function snapshotsOf(stage: ErasureTestStage): Promise<readonly Snapshot[]> {
  const { directory, pointer } = stage.table();
  return (await directory.readVersion(pointer.version)).snapshots;
}

/** Reads every snapshot, and returns the offsets in each that has rows. */
async function historyOf(stage: ErasureTestStage): Promise<string[]> {
  const { directory } = stage.table();
  const history: string[] = [];
  for (const snapshot of await snapshotsOf(stage)) {
    const offsets: unknown[] = [];
    for (const manifest of await directory.readManifests(snapshot)) {
      for (const { status, file } of await directory.readEntries(manifest)) {
        if (status !== "deleted") offsets.push(...((await readParquetColumns(await directory.read(file.url))).get(SEQ) ?? []));
      }
    }
    if (offsets.length > 0) history.push(offsets.sort().join());
  }
  return history;
}

async function merge(stage: ErasureTestStage): Promise<void> {
  await stage.skip(HOUR_MS);
  await advanceUntil(stage.clock, () => stage.core.tableCommitter.stats.mergedFileCount > 0, { stepMs: 1000 });
}

test("erasing a key that has no row changes no snapshot, also of files that a merge has replaced", async () => {
  using stage = await startWithFiles(["bob", "carol"]);
  await merge(stage);
  const before = await snapshotsOf(stage);
  await stage.erase();
  await stage.reach("done");
  expect([await snapshotsOf(stage), await historyOf(stage)]).toEqual([before, ["0", "0,1", "0,1"]]);
});

test("an idle table gets an empty append soon after an erasure, for streaming reads to move on to", async () => {
  using stage = await startWithFiles([ERASED]);
  await stage.erase();
  await stage.skip(HOUR_MS / 4);
  await stage.skip(HOUR_MS);
  const summaries = (await snapshotsOf(stage)).map(({ summary }) => summary);
  expect(summaries.slice(-2)).toMatchObject([{ operation: "overwrite" }, { operation: "append", "added-records": "0" }]);
});

test("the snapshots from before a row and from its removal on stay, and only the later ones are found by time", async () => {
  using stage = await startWithFiles(["bob", ERASED, "carol"]);
  const last = (await snapshotsOf(stage)).at(-1);
  await stage.erase();
  await stage.reach("done");
  expect([await historyOf(stage), await findBytes(stage.store)]).toEqual([["0", "0,2"], []]);
  const removal = (await snapshotsOf(stage)).at(-1);
  expect(removal?.["parent-snapshot-id"]).toBe(last?.["snapshot-id"] ?? 0);
  const { directory, pointer } = stage.table();
  const metadata = JSON.parse(Buffer.from(await directory.readMetadataFile(pointer.version)).toString());
  expect(metadata["snapshot-log"]).toMatchObject([{ "snapshot-id": removal?.["snapshot-id"] }]);
});

test("a file that only the snapshots before the gap have is deleted when they expire", async () => {
  using stage = await startWithFiles(["bob", ERASED]);
  await merge(stage);
  await stage.erase();
  await stage.reach("done");
  expect([await historyOf(stage), stage.store.count(/\.parquet$/)]).toEqual([["0", "0"], 2]);
  await stage.skip(7 * HOUR_MS);
  expect([await stage.column(SEQ), stage.store.count(/\.parquet$/)]).toEqual([[0n], 1]);
});

test("a row that has expired is erased from the snapshots that still have it", async () => {
  using stage = await startWithFiles([ERASED]);
  await stage.skip(25 * HOUR_MS);
  await stage.addFile(recordOf("bob", 1));
  await stage.setRetentionDays(1);
  await stage.clock.advance(5000);
  expect(await historyOf(stage)).toEqual(["0", "0,1", "1"]);
  await stage.erase();
  expect([await historyOf(stage), await findBytes(stage.store)]).toEqual([["1"], []]);
});

test("a snapshot expires if it has the bounds of an erased row in the entry of a deleted file, as earlier releases write it", async () => {
  using stage = await startWithFiles([ERASED]);
  const { directory, columns } = stage.table();
  const [key = ""] = [...stage.store.keys].filter((each) => each.endsWith(".parquet"));
  const file = await directory.describeDataFile(key);
  await stage.setRetentionDays(1);
  await stage.skip(25 * HOUR_MS);
  const [removal] = (await snapshotsOf(stage)).slice(-1);
  const [manifest] = await directory.readManifests(removal);
  const entry = { status: "deleted", snapshotId: 1, sequenceNumber: 1, file } as const;
  await stage.store.replace(keyOfUrl(directory.key, manifest?.url ?? ""), encodeManifest([entry], tableSchemaOf(columns)));
  await stage.erase();
  expect(await snapshotsOf(stage)).toMatchObject([{ "parent-snapshot-id": removal?.["snapshot-id"] }]);
  expect(await findBytes(stage.store)).toEqual([]);
});

test("an earlier snapshot that cannot be searched expires", async () => {
  using stage = await startWithFiles(["bob", "carol"]);
  const [, secondKey = ""] = [...stage.store.keys].filter((key) => key.endsWith(".parquet"));
  await merge(stage);
  await stage.store.replace(secondKey, Buffer.from(ERASED));
  await stage.erase();
  expect([await historyOf(stage), await findBytes(stage.store)]).toEqual([["0", "0,1"], []]);
});

test("a new committer does not take the snapshots with the rows for clean", async () => {
  using stage = await startWithFiles(["bob", ERASED]);
  stage.store.fault = { keys: new RegExp(`/v${stage.table().pointer.version + 2}\\.metadata`), when: "before" };
  await stage.startErasure();
  await advanceUntil(stage.clock, () => stage.table().pointer.error !== null);
  await stage.restart(() => {
    stage.store.fault = null;
  });
  await stage.reach("payloads");
  expect([await historyOf(stage), await findBytes(stage.store)]).toEqual([["0", "0"], []]);
});

test("a version whose snapshot an erasure has expired is not made again from an earlier one", async () => {
  using stage = await startWithFiles(["bob", ERASED]);
  const { directory, columns, pointer } = stage.table();
  await stage.erase();
  await directory.delete([directory.metadataUrl(pointer.version)]);
  await recreateVersion(directory, pointer.version, stage.table().pointer.version, columns);
  expect(await directory.hasVersion(pointer.version)).toBe(false);
});

test("while an older node may delete the unlisted files, only a new snapshot stays", async () => {
  using stage = await startWithFiles(["bob", "carol"], { commandVersion: FLOOR_VERSION });
  await stage.erase();
  expect(await historyOf(stage)).toEqual(["0,1"]);
});
