import { expect, test } from "bun:test";
import { LocalDiskWal } from "../../../../src/engine/wal/stores/local.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { WalSource } from "../../../../src/node/ops/backup/capture/wal-source.ts";
import { OWNER, segmentBytes } from "../../../engine/wal/wal-fixtures.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

/** Writes segments 1 and 3. Segment 3 records that everything up to `durableNumber` was durable. */
async function writeSegments(path: string, durableNumber: number): Promise<LocalDiskWal> {
  const wal = await LocalDiskWal.open({ directory: new FsWalDirectory(path), random: systemRandom });
  await wal.begin(OWNER);
  await wal.create(OWNER, 1, segmentBytes(1, "one"));
  await wal.create(OWNER, 3, segmentBytes(3, "three", { durableNumber }));
  return wal;
}

test("a missing segment is corruption if a later one shows that it was durable, and otherwise ends the WAL", async () => {
  for (const [durableNumber, isLost] of [
    [1, false],
    [2, true],
  ] as const) {
    await using directory = await makeTemporaryFolder();
    const path = `${directory.path}/wal`;
    await (await writeSegments(path, durableNumber)).close();
    const source = await WalSource.open(path, OWNER, 0, systemRandom);
    expect(await source.read(1)).not.toBeNull();
    expect(await source.read(2)).toBeNull();
    const corruption = await source.corruptionAt(2);
    expect(corruption?.code ?? null).toBe(isLost ? "corrupt" : null);
    await source.close();
  }
});

test("isWrittenSince is true only for a segment that exists now and was not listed", async () => {
  await using directory = await makeTemporaryFolder();
  const path = `${directory.path}/wal`;
  const wal = await writeSegments(path, 2);
  const source = await WalSource.open(path, OWNER, 0, systemRandom);
  expect(await source.isWrittenSince(2)).toBe(false);
  await wal.create(OWNER, 2, segmentBytes(2, "two"));
  expect(await source.read(2)).toBeNull();
  expect([await source.isWrittenSince(1), await source.isWrittenSince(2), await source.isWrittenSince(4)]).toEqual([false, true, false]);
  await source.close();
  await wal.close();
});
